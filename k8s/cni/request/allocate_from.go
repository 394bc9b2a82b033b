// SPDX-License-Identifier: Apache-2.0

package request

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/resolve"
)

// This file has the rules of the annotation picot.dev/allocate-from. Its prefixes limit the allocator's choice, and its
// addresses become the requests of a StatefulSet's replicas. A guest keeps its addresses in a live migration, so no rule
// applies to a migration's target.

// maxAllocateFrom is the maximum length of the annotation in bytes. It is below maxValue, so that a value that
// TrimAnnotations has cut stays invalid.
const maxAllocateFrom = 4000

// allocation holds the annotation's entries for one IP family of one Network. At most one of its lists has any.
type allocation struct {
	prefixes []netip.Prefix
	listed   []netip.Addr // one address for each replica
}

// first returns an address of the allocation's family. The allocation must have an entry.
func (x *allocation) first() netip.Addr {
	if len(x.listed) > 0 {
		return x.listed[0]
	}
	return x.prefixes[0].Addr()
}

func (x *allocation) inFamily(ip netip.Addr) bool { return ip.Is4() == x.first().Is4() }

// inPrefixes reports whether one of the allocation's prefixes contains an address of an endpoint.
func (x *allocation) inPrefixes(text v1alpha1.IPAddress) bool {
	ip, _ := netip.ParseAddr(string(text)) // an invalid address is in no prefix
	return slices.ContainsFunc(x.prefixes, func(p netip.Prefix) bool { return p.Contains(ip) })
}

func refuseAllocateFrom(pod *metav1.ObjectMeta, format string, args ...any) *Refusal {
	return refuseAnnotation(pod, wellknown.AllocateFromAnnotation, format, args...)
}

// parseAllocateFrom returns the names of all Networks in a pod's annotation, and an allocation for each IP family that
// has entries for the given Network.
func parseAllocateFrom(pod *metav1.ObjectMeta, network string) (names []string, all []*allocation, err error) {
	text := pod.Annotations[wellknown.AllocateFromAnnotation]
	if len(text) > maxAllocateFrom {
		return nil, nil, refuseAllocateFrom(pod, "it is longer than %d bytes", maxAllocateFrom).Advise("list fewer entries")
	}
	if strings.TrimSpace(text) == "" {
		return nil, nil, nil
	}
	for part := range strings.SplitSeq(text, ",") {
		name, entry, err := parseAllocation(pod, strings.TrimSpace(part))
		if err != nil {
			return nil, nil, err
		}
		names = append(names, name)
		if name != network {
			continue
		}
		i := slices.IndexFunc(all, func(x *allocation) bool { return x.inFamily(entry.first()) })
		if i < 0 {
			all = append(all, entry)
			continue
		}
		x := all[i]
		if (len(x.listed) > 0) != (len(entry.listed) > 0) {
			return nil, nil, refuseAllocateFrom(pod, "Network %s has both prefixes and addresses of one IP family", network).
				Advise("list either prefixes, or one address for each replica")
		}
		if slices.Contains(x.listed, entry.first()) {
			return nil, nil, refuseAllocateFrom(pod, "%s is listed twice", entry.first()).Advise("give each replica its own address")
		}
		x.prefixes = append(x.prefixes, entry.prefixes...)
		x.listed = append(x.listed, entry.listed...)
	}
	return names, all, nil
}

// parseAllocation parses one entry of the annotation.
func parseAllocation(pod *metav1.ObjectMeta, entry string) (network string, _ *allocation, _ error) {
	network, value, _ := strings.Cut(entry, "=")
	if ip, err := netip.ParseAddr(value); err == nil && ip.Zone() == "" {
		return network, &allocation{listed: []netip.Addr{ip}}, nil
	}
	p, err := netip.ParsePrefix(value)
	if err != nil {
		return "", nil, refuseAllocateFrom(pod, "invalid entry %.80q", entry).
			Advise(`write NETWORK=PREFIX like "red=10.0.2.0/24", or for a StatefulSet "red=10.0.2.11, red=10.0.2.12"`)
	}
	if p != p.Masked() {
		return "", nil, refuseAllocateFrom(pod, "prefix %s has host bits", p).
			Advise("write %s, or %s without a length for a replica of a StatefulSet", p.Masked(), p.Addr())
	}
	return network, &allocation{prefixes: []netip.Prefix{p}}, nil
}

// prefixesIn returns the prefixes that a pod's annotation has for a Network.
func prefixesIn(pod *metav1.ObjectMeta, network string) (list []netip.Prefix) {
	_, all, _ := parseAllocateFrom(pod, network) // Admit refuses an invalid annotation
	for _, x := range all {
		list = append(list, x.prefixes...)
	}
	return list
}

// allocations returns the allocations that decide about an attachment's addresses. It leaves out an IP family in
// which the pod asks for an address, or for a next hop.
func (in *Input) allocations(n *model.Network, res *Reservation, a *cniapi.Attachment) ([]*allocation, error) {
	if res.Migrates(n.Name) {
		return nil, nil
	}
	names, all, err := parseAllocateFrom(in.Pod, n.Name)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if _, ok := in.Networks.Network(name); !ok {
			return nil, refuseAllocateFrom(in.Pod, "Network %.80q does not exist", name).Advise(nameANetwork, n.Name)
		}
	}
	switch {
	case len(all) == 0:
		return nil, nil
	case a.Assigned:
		return nil, refuseAllocateFrom(in.Pod, "an IPAM plugin assigns the addresses in Network %s", n.Name).
			Advise("remove the annotation, or ipam from the network configuration")
	case n.AnySubnet():
		return nil, refuseAllocateFrom(in.Pod, "Network %s has no prefixes, so picot allocates no addresses there", n.Name).
			Advise("remove the annotation, or ask an administrator for spec.prefixes")
	}
	for _, p := range prefixesIn(in.Pod, n.Name) {
		if !slices.ContainsFunc(n.Prefixes, func(x netip.Prefix) bool { return x.Bits() <= p.Bits() && x.Contains(p.Addr()) }) {
			return nil, refuseAllocateFrom(in.Pod, "%s is not inside a prefix of Network %s", p, n.Name).Advise("choose one of %v, or a part of one", n.Prefixes)
		}
	}
	routes, err := NextHopRoutes(in.Pod, n.Name, in.Networks.Network)
	asked := Addrs(a.Addresses)
	for _, r := range routes {
		asked = append(asked, r.Via...)
	}
	return slices.DeleteFunc(all, func(x *allocation) bool { return slices.ContainsFunc(asked, x.inFamily) }), err
}

// addListed adds the addresses that the annotation lists for a StatefulSet's pod to those that the pod asks for. res may
// be nil.
func (in *Input) addListed(res *Reservation, a *cniapi.Attachment) error {
	n, _ := in.Networks.Network(a.Network)
	all, err := in.allocations(&n, res, a)
	if err != nil {
		return err
	}
	for _, x := range all {
		if len(x.listed) == 0 {
			continue
		}
		index, err := strconv.Atoi(in.Pod.Labels[appsv1.PodIndexLabel])
		if err != nil || index < 0 {
			return refuseAllocateFrom(in.Pod, "addresses without a length are for the replicas of a StatefulSet, and the pod has no number in the label %s", appsv1.PodIndexLabel).
				Advise("write a prefix, such as %s=%s/%d", n.Name, x.first(), x.first().BitLen())
		}
		if index >= len(x.listed) {
			return refuseAllocateFrom(in.Pod, "the list for Network %s has %s, so none is left for the replica with the index %d", n.Name, x.count(), index).
				Advise("add an address for each replica, counted from index 0, or scale the StatefulSet down")
		}
		ip := x.listed[index]
		if !n.Assignable(ip) {
			return refuseAllocateFrom(in.Pod, "%s is outside the prefixes of Network %s", ip, n.Name).Advise("choose an address in %v", n.Prefixes)
		}
		if p := resolve.AddressProblem(model.Ref{}, "", ip, &n); p != nil {
			return refuseAllocateFrom(in.Pod, "%s", p.Cause).Advise("%s", p.Remedy)
		}
		a.Addresses = append(a.Addresses, netip.PrefixFrom(ip, n.PrefixOf(ip).Bits()))
	}
	return nil
}

// count returns the number of listed addresses as a text, such as "3 IPv4 entries".
func (x *allocation) count() string {
	family, noun := " IPv6 ", "entries"
	if x.first().Is4() {
		family = " IPv4 "
	}
	if len(x.listed) == 1 {
		noun = "entry"
	}
	return strconv.Itoa(len(x.listed)) + family + noun
}

// checkAllocateFrom returns an error if the annotation is invalid, or if an attachment cannot get an address in its
// prefixes. A workload may always keep an address of its reservation that lies in them. res may be nil.
func (in *Input) checkAllocateFrom(n *model.Network, res *Reservation, a *cniapi.Attachment) error {
	all, err := in.allocations(n, res, a)
	if err != nil {
		return err
	}
	// Anyone in the namespace can write a reservation without an owner, so it gives no right.
	hinted := res != nil && res.User == nil && res.Stored != nil && res.Stored.IsHint()
	for _, x := range all {
		if len(x.prefixes) == 0 || (!hinted && slices.ContainsFunc(res.held().Addresses, x.inPrefixes)) {
			continue
		}
		// A prefix can be a single address.
		if n.RightsOf(in.Pod.Namespace, in.Pod.Labels).ChooseAddress == model.ChooseNone {
			return temporary(refuseAllocateFrom(in.Pod, "Network %s does not let this pod choose its addresses", n.Name).
				Advise("remove the annotation, or ask an administrator for chooseAddress in the Network's spec.grants"))
		}
		if err := in.pool(n, a).CheckWithin(x.prefixes[0]); err != nil {
			return temporary(err)
		}
		// The pod would share that endpoint's addresses. The server first removes an endpoint with the pod's own name.
		if res != nil && res.User != nil && res.User.Name != a.Endpoint {
			return temporary(refuseAllocateFrom(in.Pod, "NetworkEndpoint %s of an earlier pod has this MAC but no address in these prefixes", res.User.Name).
				Advise("end that pod"))
		}
	}
	return nil
}
