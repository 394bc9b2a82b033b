// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/hostroutes"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/netconf"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/ipam"
	"picot.dev/picot/k8s/router"
)

// A pod keeps the routes that it got at its start, because a change would move its open connections. This file reports
// the routes that a new pod would get instead. route_tables.go compares the two.

// netAdminKey is an annotation of a stripped Pod, which has no containers. It is "true" if mayEditRoutes is.
const netAdminKey = "a container may edit the routes"

// maxListed is the number of destinations that a finding names.
const maxListed = 3

// mayEditRoutes reports whether a container of a whole or a stripped Pod has CAP_NET_ADMIN. It ignores picot router,
// which edits no routes.
func mayEditRoutes(pod *corev1.Pod) bool {
	var all []*corev1.SecurityContext
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		if !wellknown.RunsRouter(c.Command, c.Args) {
			all = append(all, c.SecurityContext)
		}
	}
	for _, c := range pod.Spec.EphemeralContainers {
		all = append(all, c.SecurityContext)
	}
	if len(pod.Spec.Containers) == 0 {
		return pod.Annotations[netAdminKey] == "true"
	}
	grants := func(c corev1.Capability) bool {
		name := strings.TrimPrefix(strings.ToUpper(string(c)), "CAP_")
		return name == "NET_ADMIN" || name == "ALL"
	}
	return slices.ContainsFunc(all, func(s *corev1.SecurityContext) bool {
		if s == nil {
			return false
		}
		return (s.Privileged != nil && *s.Privileged) || (s.Capabilities != nil && slices.ContainsFunc(s.Capabilities.Add, grants))
	})
}

// routedPod holds all that decides which routes a pod lacks, except its Networks. It is immutable.
type routedPod struct {
	interfaces []*records.Record // each has Routes
	defaults   defaults
}

// routedPodOf returns the interfaces of a pod whose routes are known.
func (c *checker) routedPodOf(ctx context.Context, pod *corev1.Pod, has []attached) (p routedPod) {
	for _, a := range has {
		r := a.Record
		if r.Routes == nil {
			r = c.assumeCurrentRoutes(ctx, pod, r)
		}
		if r != nil && !r.Lost() && !cniapi.IsVLAN(r.Interface) {
			p.interfaces = append(p.interfaces, r)
		}
	}
	// A router with one interface needs no new routes, because it sends all replies there.
	isRouter := pod.Annotations[wellknown.RouterAnnotation] == "true"
	if len(p.interfaces) == 0 || (isRouter && len(p.interfaces) == 1) || mayEditRoutes(pod) {
		return routedPod{}
	}
	primary := request.PrimaryAddresses(pod)
	isPrimary := slices.ContainsFunc(p.interfaces, func(r *records.Record) bool { return r.Interface == router.ClusterInterface })
	others := len(p.interfaces)
	if isPrimary {
		others--
	}
	p.defaults = defaults{
		none4:   isPrimary || (len(primary) > 0 && !slices.ContainsFunc(primary, netip.Addr.Is4)),
		none6:   isPrimary || (len(primary) > 0 && !slices.ContainsFunc(primary, netip.Addr.Is6)),
		unknown: len(multus.Definitions(pod.Namespace, pod.Annotations[multusNetworksKey])) > others,
	}
	return p
}

// assumeCurrentRoutes completes a record that has no Routes. It assumes that the interface has all that its Network
// offers now, so only later changes are reported. It returns nil if it cannot store that.
func (c *checker) assumeCurrentRoutes(ctx context.Context, pod *corev1.Pod, r *records.Record) *records.Record {
	spec := &r.Endpoint.Spec
	n, hasNetwork := c.o.Source.Network(string(spec.Network))
	e, hasEndpoint := c.o.Source.Endpoint(r.Key())
	if !hasNetwork || !hasEndpoint {
		return nil
	}
	if isForGuest(r) {
		return c.o.Records.SetRoutes(r, &records.Routes{})
	}
	a := &cniapi.Attachment{Assigned: c.mayUseIPAMPlugin(ctx, pod, r), NetworkRoutes: request.NetworkRoutes(&n, spec)}
	if !a.Assigned {
		a.Gateways = hostroutes.Gateways(&n)
		a.Prefixes = n.Prefixes
	}
	byMultus := multus.RequestFor(pod.Annotations, r.Interface).DefaultRoute != nil
	for _, ip := range e.Addresses {
		bits := ip.BitLen()
		if p := n.PrefixOf(ip); p.IsValid() {
			bits = p.Bits()
		}
		a.Addresses = append(a.Addresses, netip.PrefixFrom(ip, bits))
		if byMultus {
			a.Routes = append(a.Routes, cniapi.Route{Dst: netip.PrefixFrom(ip, 0).Masked()})
		}
	}
	for _, x := range e.Guest.Routes {
		a.Routes = append(a.Routes, cniapi.Route{Dst: x.To, GW: x.Via})
	}
	return c.o.Records.SetRoutes(r, records.RoutesOf(a))
}

// mayUseIPAMPlugin reports whether an IPAM plugin may have assigned the addresses of an interface. That is so unless the
// interface comes from picot's own annotation, or from a definition that has none.
func (c *checker) mayUseIPAMPlugin(ctx context.Context, pod *corev1.Pod, r *records.Record) bool {
	if !attachedByMultus(pod) && cniapi.AsksForNetworks(pod.Annotations) {
		return false
	}
	namespace, name, found := strings.Cut(attachedDefinition(pod, r.Endpoint.Name), "/")
	if !found {
		return true
	}
	d := c.definitionOf(ctx, types.NamespacedName{Namespace: namespace, Name: name}).stored
	if d == nil {
		return true
	}
	call, _ := d.Invocation(&multus.Selection{}) // without a call, Parse fails
	config, err := netconf.Parse(call.Config)
	return err != nil || len(config.IPAM) > 0
}

// routeCheck is the result of comparing a pod's routes. That takes milliseconds if a Network has thousands, so it is
// repeated only after a change.
type routeCheck struct {
	pod         routedPod
	generations []int64 // of each interface's Network
	defects     []defect
}

// checkRoutes compares the routes of a pod's interfaces with those that a new pod would get.
func (c *checker) checkRoutes(ctx context.Context, pod *corev1.Pod, has []attached) *routeCheck {
	now := &routeCheck{pod: c.routedPodOf(ctx, pod, has)}
	networks := c.interfaceNetworks(&now.pod)
	for _, n := range networks {
		now.generations = append(now.generations, n.Generation)
	}
	if last := c.routeCheckOf(pod.UID); last != nil && last.pod.defaults == now.pod.defaults &&
		slices.Equal(last.pod.interfaces, now.pod.interfaces) && slices.Equal(last.generations, now.generations) {
		return last
	}
	tables := now.pod.tables(networks)
	for i := range tables {
		now.defects = append(now.defects, absentFamilies(&tables[i])...)
		var missing []string
		for _, to := range tables.missing(i) {
			missing = append(missing, to.String())
		}
		if len(missing) > 0 {
			now.defects = append(now.defects, defect{Cause: tables[i].lacks(finding.Names(missing, maxListed)), Remedy: recreatePod})
		}
	}
	return now
}

// interfaceNetworks returns the Network of each interface, or the zero value if it is not in effect.
func (s *Checker) interfaceNetworks(p *routedPod) []model.Network {
	networks := make([]model.Network, len(p.interfaces))
	for i, r := range p.interfaces {
		networks[i], _ = s.o.Source.Network(string(r.Endpoint.Spec.Network))
	}
	return networks
}

// absentFamilies returns a defect if a new pod would get an address in a family in which the interface has none. That
// is only a note unless the Network has routes in that family, because Networks become dual-stack pod by pod.
func absentFamilies(t *routeTable) []defect {
	given := t.record.Routes
	i := slices.IndexFunc(t.network.Prefixes, func(p netip.Prefix) bool {
		return !slices.ContainsFunc(given.Addresses, func(a netip.Prefix) bool { return a.Addr().Is4() == p.Addr().Is4() })
	})
	if i < 0 || given.Assigned || len(given.Addresses) == 0 {
		return nil
	}
	prefix := t.network.Prefixes[i]
	if t.advertised(prefix) || !ipam.PoolOf(t.network).ChoosesFamily(prefix.Addr()) {
		return nil
	}
	return []defect{{
		Cause: fmt.Sprintf("interface %s has no address in the family of %s, so it lacks the routes that Network %s gives a new pod there",
			t.record.Interface, prefix, t.network.Name),
		Remedy: recreatePod, minor: !hostroutes.HasRoutes(t.network, prefix.Addr()),
	}}
}

// lacks returns the cause of a defect about the routes to the named destinations.
func (t *routeTable) lacks(destinations string) string {
	return fmt.Sprintf("interface %s lacks the route to %s that Network %s gives a new pod", t.record.Interface, destinations, t.network.Name)
}

func (s *Checker) routeCheckOf(pod types.UID) *routeCheck {
	if all := s.routeChecks.Load(); all != nil {
		return (*all)[pod]
	}
	return nil
}

// MissingRoute returns a fault if the pod of a local endpoint lacks the route by which a new pod would send to an
// address, or has not asked for the default route that leads there. Any goroutine may call it.
func (s *Checker) MissingRoute(endpoint model.EndpointKey, to netip.Addr) (fault finding.Detail, found bool) {
	all := s.routeChecks.Load()
	if all == nil {
		return fault, false
	}
	for _, check := range *all {
		i := slices.IndexFunc(check.pod.interfaces, func(r *records.Record) bool { return r.Key() == endpoint })
		if i < 0 {
			continue
		}
		tables := check.pod.tables(s.interfaceNetworks(&check.pod))
		if route, missing := tables.missingFor(i, to); missing {
			return finding.Detail{
				Cause:  fmt.Sprintf("pod %s has the finding %s, because %s", tables[i].record.PodKey(), finding.RouteMissing, tables[i].lacks(route.String())),
				Remedy: recreatePod,
			}, true
		}
		if t := &tables[i]; t.needsDefaultRoute(to) {
			return finding.Detail{
				Cause: fmt.Sprintf("pod %s has no route to %s on %s, because it has not asked for the default route of Network %s",
					t.record.PodKey(), to, t.record.Interface, t.network.Name),
				Remedy: `add "default-route": [] to the pod's request for that Network, and recreate the pod`,
			}, true
		}
	}
	return fault, false
}
