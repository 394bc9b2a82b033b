// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/agent/trace"
	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
)

// maxNetworks is the number of networks that an error lists.
const maxNetworks = 10

// traceEndpoints holds the sender and the destination that kubectl picot trace has chosen.
type traceEndpoints struct {
	from v1alpha1.NetworkEndpoint
	to   string   // an IP address
	rows cli.Rows // the lines that report the choice to the user
	note string   // a warning about the choice, which rows has too
	// routedTo is the chosen receiver if it is in another network than the sender.
	routedTo *v1alpha1.NetworkEndpoint
}

// chooseEndpoints finds the endpoints of a trace for the command's two arguments. If the target is a Service and the request
// has no protocol or port, chooseEndpoints sets those of the Service in the request.
func (c *cluster) chooseEndpoints(ctx context.Context, source, target, network string, r *trace.Request) (*traceEndpoints, error) {
	if looksLikeAddress(source) {
		return nil, model.Fault{
			Cause:  fmt.Sprintf("the sender %s is an address", source),
			Remedy: "name its pod or endpoint, which kubectl get nep -A lists",
		}
	}
	sender, err := c.findWorkload(ctx, source)
	if err != nil {
		return nil, err
	}
	if looksLikeAddress(target) {
		x := &traceEndpoints{to: target}
		x.from, err = sender.endpointIn(network)
		x.rows.Add("from:", "%s", sender.describe(&x.from))
		return x, err
	}
	receiver, err := c.findWorkload(ctx, target)
	if err != nil {
		return nil, err
	}
	for i := range receiver.endpoints {
		c.addLearnedAddresses(ctx, &receiver.endpoints[i])
	}
	from, to, address, err := pair(sender, receiver, network, r.Src)
	if err != nil {
		from, to, address = c.routedPair(ctx, sender, receiver, network, r.Src)
	}
	if from == nil {
		return nil, err
	}
	x := &traceEndpoints{from: *from, to: address}
	if from.Spec.Network != to.Spec.Network {
		x.routedTo = to
	}
	x.rows.Add("from:", "%s", sender.describe(from))
	x.rows.Add("to:", "%s at %s%s", receiver.describe(to), address, receiver.choosePort(to, r))
	switch {
	case receiver.service == nil:
	case receiver.network == "":
		x.note = fmt.Sprintf("%s leads to eth0, around picot, so connections to its name do not take this path: "+
			"create a headless Service with the annotation picot.dev/network", receiver)
	case c.lacksRecord(ctx, receiver, address):
		x.note = fmt.Sprintf("DNS does not answer with %s for %s: check that the pod is ready and that picot-names runs", address, receiver)
	}
	if x.note != "" {
		x.rows.Add("note:", "%s", x.note)
	}
	return x, nil
}

// addLearnedAddresses gives an endpoint without addresses those that picot has learned from its guest. It adds none
// if the user may not read the Neighbors.
func (c *cluster) addLearnedAddresses(ctx context.Context, e *v1alpha1.NetworkEndpoint) {
	if len(e.Spec.Addresses) > 0 {
		return
	}
	list, err := c.api.Neighbors().List(ctx, metav1.ListOptions{LabelSelector: wellknown.NetworkLabel + "=" + string(e.Spec.Network)})
	if err != nil {
		return
	}
	for _, n := range list.Items {
		if n.Status == nil {
			continue
		}
		owner := n.Status.Endpoint
		address, _ := netip.ParseAddr(string(n.Spec.IP))
		if owner != nil && owner.Namespace == e.Namespace && owner.Name == e.Name && address.IsGlobalUnicast() {
			e.Spec.Addresses = append(e.Spec.Addresses, n.Spec.IP)
		}
	}
}

// looksLikeAddress reports whether an argument is meant as an IP address, even if it has a typo.
func looksLikeAddress(text string) bool {
	dotted := strings.Contains(text, ".") && strings.Trim(text, "0123456789./") == ""
	return dotted || strings.Contains(text, ":")
}

// in returns the workload's endpoints in a network. An empty name selects the Service's Network, or else all.
func (w *workload) in(network string) ([]v1alpha1.NetworkEndpoint, error) {
	network = cmp.Or(network, w.network)
	list := slices.DeleteFunc(slices.Clone(w.endpoints), func(e v1alpha1.NetworkEndpoint) bool {
		return network != "" && string(e.Spec.Network) != network
	})
	if len(list) == 0 {
		return nil, fmt.Errorf("%s is not in network %q: choose from %s with --network", w, network, finding.Names(networksOf(w.endpoints), maxNetworks))
	}
	return list, nil
}

// networksOf returns the sorted names of the endpoints' networks.
func networksOf(endpoints []v1alpha1.NetworkEndpoint) (all []string) {
	for _, e := range endpoints {
		all = appendUnique(all, string(e.Spec.Network))
	}
	slices.Sort(all)
	return all
}

// endpointIn returns the workload's first endpoint in a network. The name may be empty if there is only one.
func (w *workload) endpointIn(network string) (v1alpha1.NetworkEndpoint, error) {
	list, err := w.in(network)
	if err != nil {
		return v1alpha1.NetworkEndpoint{}, err
	}
	if networks := networksOf(list); len(networks) > 1 {
		return v1alpha1.NetworkEndpoint{}, model.Fault{
			Cause:  fmt.Sprintf("%s is in the networks %s", w, finding.Names(networks, maxNetworks)),
			Remedy: "choose one with --network",
		}
	}
	return list[0], nil
}

// pair chooses endpoints of two different pods in one network, and an address of the receiver. src is the
// value of --src.
func pair(sender, receiver *workload, network, src string) (from, to *v1alpha1.NetworkEndpoint, address string, err error) {
	receivers, err := receiver.in(network)
	if err != nil {
		return nil, nil, "", err
	}
	senders, err := sender.in(network)
	if err != nil {
		return nil, nil, "", err
	}
	err = model.Fault{
		Cause:  fmt.Sprintf("%s and %s have no network in common", sender, receiver),
		Remedy: "to connect them, add a router and routes; or give the receiver's address (kubectl get nep)",
	}
	for _, s := range senders {
		for _, r := range receivers {
			address = receiver.addressOf(&r, src)
			switch {
			case s.Spec.Network != r.Spec.Network:
			case holderOf(&s) == holderOf(&r):
				err = fmt.Errorf("both ends are %s: name another sender or receiver", holderOf(&s))
			case address == "":
				err = model.Fault{
					Cause:  fmt.Sprintf("%s has no suitable address in network %q", receiver, r.Spec.Network),
					Remedy: "give an address instead of its name",
				}
			default:
				return &s, &r, address, nil
			}
		}
	}
	return nil, nil, "", err
}

// routedPair is like pair for workloads in different networks. It chooses an address of the receiver to which the
// sender's Network has a route. from is nil if there is none.
func (c *cluster) routedPair(ctx context.Context, sender, receiver *workload, network, src string) (from, to *v1alpha1.NetworkEndpoint, address string) {
	// The caller has pair's error for a wrong name.
	senders, _ := sender.in(network)
	receivers, _ := receiver.in("")
	for _, s := range senders {
		n, err := c.api.Networks().Get(ctx, string(s.Spec.Network), metav1.GetOptions{})
		if err != nil {
			continue
		}
		for _, r := range receivers {
			address = receiver.addressOf(&r, src)
			if r.Spec.Network != s.Spec.Network && holderOf(&r) != holderOf(&s) && hasRoute(n, address) {
				return &s, &r, address
			}
		}
	}
	return nil, nil, ""
}

// hasRoute reports whether an address is outside a Network's prefixes, and in one of its routes.
func hasRoute(n *v1alpha1.Network, address string) bool {
	a, _ := netip.ParseAddr(address)
	contains := func(text v1alpha1.Prefix) bool {
		p, _ := netip.ParsePrefix(string(text))
		return p.Contains(a)
	}
	leadsThere := func(r v1alpha1.NetworkRoute) bool { return contains(r.To) }
	return !slices.ContainsFunc(n.Spec.Prefixes, contains) && slices.ContainsFunc(n.Spec.Routes, leadsThere)
}

// checkReached returns an error if a trace to a workload in another network ends elsewhere without a fault. That is no
// answer to the user's question, because networks may use the same addresses.
func (e *traceEndpoints) checkReached(j *journey) error {
	last := j.there[len(j.there)-1]
	if e.routedTo == nil || last.Verdict != "local" || len(j.causes()) > 0 {
		return nil
	}
	if last.Out.Endpoint == e.routedTo.Namespace+"/"+e.routedTo.Name || (last.Router != nil && last.Router.Verdict == status.RouterReceives) {
		return nil
	}
	return fmt.Errorf("the trace ends at %s, and does not reach %s", j.receiver, ownerOf(e.routedTo))
}

// holderOf names the pod of an endpoint, or the endpoint itself if it has no pod.
func holderOf(e *v1alpha1.NetworkEndpoint) string {
	if pod := podOf(e); pod != "" {
		return "pod " + e.Namespace + "/" + pod
	}
	return ownerOf(e)
}

// addressOf returns the first address of an endpoint that has the family of src and of the Service, or "".
func (w *workload) addressOf(e *v1alpha1.NetworkEndpoint, src string) string {
	source, _ := netip.ParseAddr(src)
	for _, text := range e.Spec.Addresses {
		a, _ := netip.ParseAddr(string(text))
		family := corev1.IPv6Protocol
		if a.Is4() {
			family = corev1.IPv4Protocol
		}
		published := w.network == "" || slices.Contains(w.service.Spec.IPFamilies, family)
		reachable := !source.IsValid() || source.Is4() == a.Is4()
		if published && reachable {
			return a.String()
		}
	}
	return ""
}

// describe names the pod of an endpoint, and the object through which it was found.
func (w *workload) describe(e *v1alpha1.NetworkEndpoint) string {
	switch {
	case w.kind.name == "Pod" || w.kind.isEndpoint():
		return ownerOf(e)
	case len(w.pods) == 1:
		return fmt.Sprintf("%s (the pod of %s %s)", ownerOf(e), w.kind.name, w.name)
	}
	return fmt.Sprintf("%s (one of %d pods of %s %s)", ownerOf(e), len(w.pods), w.kind.name, w.name)
}

// choosePort sets a Service's first port in a request that has none, because policies would judge a ping and not
// the Service's traffic. It returns a text that reports the choice, or "".
func (w *workload) choosePort(e *v1alpha1.NetworkEndpoint, r *trace.Request) string {
	if w.service == nil || r.Dport != "" {
		return ""
	}
	for _, p := range w.service.Spec.Ports {
		proto := strings.ToLower(string(p.Protocol))
		number := p.TargetPort.IntVal
		if i := slices.IndexFunc(e.Spec.Ports, func(n v1alpha1.NamedPort) bool { return n.Name == p.TargetPort.StrVal }); i >= 0 {
			number = e.Spec.Ports[i].Port
		}
		if number != 0 && (r.Proto == "" || strings.EqualFold(r.Proto, proto)) {
			r.Proto = proto
			r.Dport = fmt.Sprint(number)
			return fmt.Sprintf(", %s port %d", p.Protocol, number)
		}
	}
	return ""
}

// lacksRecord reports whether a Service's EndpointSlices lack the address as a ready one. It returns false if
// they cannot be read.
func (c *cluster) lacksRecord(ctx context.Context, w *workload, address string) bool {
	list, err := c.api.EndpointSlices(w.namespace).List(ctx, metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=" + w.name})
	if err != nil {
		return false
	}
	for _, slice := range list.Items {
		for _, e := range slice.Endpoints {
			ready := e.Conditions.Ready == nil || *e.Conditions.Ready
			if ready && slices.Contains(e.Addresses, address) {
				return false
			}
		}
	}
	return true
}
