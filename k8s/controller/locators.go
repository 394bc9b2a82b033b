// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"cmp"
	"errors"
	"fmt"
	"hash/fnv"
	"log/slog"
	"maps"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/clusterwide"
	"picot.dev/picot/k8s/resolve"
	"picot.dev/picot/k8s/writer"
)

// Locators configures how the controller chooses the locator for the SRv6Node of each Node. The annotation
// wellknown.LocatorAnnotation on a Node takes precedence.
type Locators struct {
	// Pool is a prefix from which each Node gets a /64.
	Pool netip.Prefix
	// PodCIDR selects the last /64 of each Node's IPv6 pod CIDR, instead of a /64 from Pool.
	PodCIDR bool
	// Covers checks whether a proposed locator contains an address that this node must be able to reach. It
	// returns a description of that address, or "". Covers may be nil.
	Covers func(netip.Prefix) string
}

// nodeSpec has the fields of an SRv6Node that the locator allocator reads.
type nodeSpec struct {
	managed    bool // true if the controller, not an operator, created the SRv6Node
	locator    netip.Prefix
	age        resolve.Age
	attachment attachment

	accepted netip.Prefix // the locator that the controller has accepted, from the SRv6Node's status.locator
	refused  bool         // true if the SRv6Node has the condition Accepted=False
}

func specOf(o *v1alpha1.SRv6Node) nodeSpec {
	l, _ := netip.ParsePrefix(o.Spec.Locator)
	accepted, _ := netip.ParsePrefix(o.Status.Locator)
	return nodeSpec{managed: o.Labels[wellknown.ManagedByLabel] == wellknown.ManagedByPicot, locator: l, attachment: attachmentOf(&o.Spec),
		age:      resolve.AgeOf(&o.ObjectMeta),
		accepted: accepted, refused: meta.IsStatusConditionFalse(o.Status.Conditions, v1alpha1.ConditionAccepted)}
}

// host has the fields of a Kubernetes Node from which its SRv6Node is derived.
type host struct {
	locator    string     // the value of the Node's locator annotation
	annotated  attachment // the values of the Node's other annotations, not yet validated
	podCIDR    netip.Prefix
	addresses  string // the Node's primary address of each family, separated by commas
	hasKubelet bool   // true if a kubelet has registered the Node
	otherOS    bool   // true if the Node does not run Linux
}

// allocator decides the spec of each SRv6Node. Hold nodes.mu while calling its methods.
type allocator struct {
	o     Locators
	log   *slog.Logger
	hosts map[string]host
	// absent holds the Nodes without picot, which get no SRv6Node.
	absent map[string]absence
	// chosen holds the locators of new SRv6Nodes that the watch has not reported yet, so that no other node
	// gets one of these locators meanwhile.
	chosen map[string]netip.Prefix
	// retired holds the locators of deleted Nodes, the oldest first. hasLease reports whether a node may have a Lease.
	retired  []retiredLocator
	hasLease func(node string) bool
	// unplaced holds the finding of each Node that has no SRv6Node because it gets no locator.
	unplaced map[string]finding.Finding
	logged   map[string]string // for each Node, the last error that was logged about its SRv6Node

	addresses map[string][]netip.Addr // all IPv6 addresses of each Node
	// services checks whether a prefix overlaps a Kubernetes Service address
	// range. It returns a description of that range, or "" if there is no overlap.
	services func(netip.Prefix) string
}

func newAllocator(o Locators, log *slog.Logger) *allocator {
	return &allocator{o: o, log: log, hosts: map[string]host{}, absent: map[string]absence{}, chosen: map[string]netip.Prefix{}, logged: map[string]string{},
		unplaced: map[string]finding.Finding{}, addresses: map[string][]netip.Addr{}, services: func(netip.Prefix) string { return "" },
		hasLease: func(string) bool { return false }}
}

// setHost stores a Node and reports whether its SRv6Node may have to change.
func (p *allocator) setHost(o *corev1.Node, gone bool) bool {
	if gone {
		p.forget(o.Name)
		return false
	}
	h := host{locator: o.Annotations[wellknown.LocatorAnnotation], addresses: primaryAddresses(o), annotated: attachment{
		addresses: o.Annotations[wellknown.AddressAnnotation], uplink: o.Annotations[wellknown.UplinkAnnotation], nextHop: o.Annotations[wellknown.NextHopAnnotation]}}
	h.hasKubelet = o.Status.NodeInfo.KubeletVersion != ""
	h.otherOS = cmp.Or(o.Status.NodeInfo.OperatingSystem, "linux") != "linux"
	for _, s := range o.Spec.PodCIDRs {
		if x, err := netip.ParsePrefix(s); err == nil && x.Addr().Is6() {
			h.podCIDR = x
		}
	}
	texts := append(items(h.annotated.addresses), h.annotated.nextHop)
	for _, a := range o.Status.Addresses {
		texts = append(texts, a.Address)
	}
	var all []netip.Addr
	for _, text := range texts {
		if ip, err := netip.ParseAddr(text); err == nil && ip.Is6() {
			all = append(all, ip)
		}
	}
	p.addresses[o.Name] = all
	old, had := p.hosts[o.Name]
	p.hosts[o.Name] = h
	return !had || old != h
}

func (p *allocator) forget(name string) {
	delete(p.hosts, name)
	delete(p.absent, name)
	delete(p.chosen, name)
	delete(p.logged, name)
	delete(p.unplaced, name)
	delete(p.addresses, name)
}

// due returns the Nodes whose SRv6Node must be checked again, because it is missing or its locator is not
// accepted.
func (p *allocator) due(stored map[string]srv6Node) []string {
	names := p.missing(stored)
	for name, x := range stored {
		if x.refused || x.accepted != x.locator {
			names = append(names, name)
		}
	}
	return names
}

// missing returns the Nodes that should have an SRv6Node but have none.
func (p *allocator) missing(stored map[string]srv6Node) (names []string) {
	for name, h := range p.hosts {
		_, absent := p.absent[name]
		_, has := stored[name]
		if has || absent {
			continue
		}
		if p.o.PodCIDR || p.o.Pool.IsValid() || h.locator != "" || p.formerLocator(name).IsValid() {
			names = append(names, name)
		}
	}
	return names
}

// decide returns the API request that creates a Node's SRv6Node, or that corrects the SRv6Node's spec. It
// never changes an SRv6Node that an operator created.
func (p *allocator) decide(name string, stored map[string]srv6Node) writer.Op {
	h, exists := p.hosts[name]
	x, has := stored[name]
	delete(p.unplaced, name)
	if has {
		delete(p.chosen, name)
	}
	if has && exists {
		p.unretire(name)
	}
	_, absent := p.absent[name]
	unmanaged := has && !x.managed
	if !exists || (absent && !has) || unmanaged {
		delete(p.logged, name)
		return writer.Op{}
	}
	attached, annotationErr := h.attachment(x.attachment)
	if !has && h.hasKubelet && attached == (attachment{}) && annotationErr == nil {
		// A cloud provider adds the Node's addresses shortly after the kubelet has registered it. Without
		// them, the other agents would report that they cannot reach the node.
		return writer.Op{}
	}
	locator, err := p.locator(name, &h, stored)
	p.setProblem(name, cmp.Or(err, annotationErr))
	if why, ok := errors.AsType[model.Fault](err); ok && !has && !locator.IsValid() {
		p.unplaced[name] = finding.Finding{
			Code: finding.NoLocator, Object: finding.Node(name), Severity: finding.Problem, Fault: why,
		}
	}
	if !locator.IsValid() || (has && x.locator == locator && x.attachment == attached) {
		return writer.Op{}
	}
	op := writer.Op{Resource: client.Resource{Name: v1alpha1.ResourceSRv6Nodes}, Name: name}
	if !has {
		p.chosen[name] = locator
		op.Verb, op.Object = writer.Create, &v1alpha1.SRv6Node{
			APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindSRv6Node,
			Name: name, Labels: map[string]string{wellknown.ManagedByLabel: wellknown.ManagedByPicot},
			Spec: attached.spec(locator)}
		return op
	}
	op.Verb = writer.Patch
	op.Object = &v1alpha1.SRv6Node{}
	op.Patch = client.MergePatch(x.version, map[string]any{"spec": attached.patch(locator)})
	return op
}

func (n *nodes) findings() finding.List {
	n.mu.Lock()
	defer n.mu.Unlock()
	list := slices.Collect(maps.Values(n.allocator.unplaced))
	for _, x := range n.stored {
		list = append(list, findingsOf(x.problems)...)
	}
	return append(list, n.withoutNode()...)
}

// setProblem records why a Node's SRv6Node is not as configured, and logs the error if it is new. A nil
// error clears the record.
func (p *allocator) setProblem(name string, err error) {
	if err == nil {
		delete(p.logged, name)
	} else if p.logged[name] != err.Error() {
		p.logged[name] = err.Error()
		p.log.Error("cannot configure the SRv6Node of a Node", "node", name, "error", err)
	}
}

// locator returns the locator that a Node should have, or the zero Prefix if there is none. The
// first choice is the locator in the Node's annotation. The second is the current locator of its SRv6Node.
// The third is a locator that was already chosen while the SRv6Node is being created. The fourth is the one
// that the node had before its Node was deleted. Otherwise the method picks a new one.
//
// An invalid or conflicting annotation is ignored. The method then returns an error as well as a locator.
func (p *allocator) locator(name string, h *host, stored map[string]srv6Node) (l netip.Prefix, refused error) {
	if h.locator != "" {
		l, refused = p.annotated(name, h, stored)
		if refused == nil {
			return l, nil
		}
	}
	for _, l := range []netip.Prefix{stored[name].locator, stored[name].accepted, p.chosen[name], p.formerLocator(name)} {
		if isGlobal6(l.Addr()) && p.conflict(name, l, stored) == "" {
			return l, refused
		}
	}
	var err error
	switch {
	case p.o.PodCIDR:
		l, err = p.fromPodCIDR(name, h, stored)
	case p.o.Pool.IsValid():
		l, err = p.fromPool(name, stored)
	}
	return l, cmp.Or(refused, err)
}

// annotated returns the locator in a Node's annotation, or an error if it is invalid or conflicts.
func (p *allocator) annotated(name string, h *host, stored map[string]srv6Node) (netip.Prefix, error) {
	l, err := netip.ParsePrefix(h.locator)
	if err != nil || !isGlobalPrefix(l, 32, 64) {
		return netip.Prefix{}, model.Fault{
			Cause:  fmt.Sprintf("annotation %s has the value %.50q, which is not a global IPv6 prefix of 32 to 64 bits", wellknown.LocatorAnnotation, h.locator),
			Remedy: "correct it",
		}
	}
	if why := p.conflict(name, l, stored); why != "" {
		return netip.Prefix{}, model.Fault{
			Cause:  fmt.Sprintf("annotation %s: %s %s", wellknown.LocatorAnnotation, l, why),
			Remedy: "give a prefix that nothing else uses",
		}
	}
	return l, nil
}

// fromPodCIDR returns the last /64 of a Node's pod CIDR, because CNI plugins allocate pod addresses from the
// start of the range.
func (p *allocator) fromPodCIDR(name string, h *host, stored map[string]srv6Node) (netip.Prefix, error) {
	if !h.podCIDR.IsValid() || h.podCIDR.Bits() >= clusterwide.LocatorBits {
		return netip.Prefix{}, model.Fault{
			Cause:  fmt.Sprintf("the Node has no IPv6 pod CIDR shorter than /%d", clusterwide.LocatorBits),
			Remedy: "set --node-cidr-mask-size-ipv6 of kube-controller-manager, or give --locator-pool a prefix",
		}
	}
	l := subnet(h.podCIDR, 1<<min(clusterwide.LocatorBits-h.podCIDR.Bits(), 63)-1)
	if why := p.conflict(name, l, stored); why != "" {
		return netip.Prefix{}, model.Fault{
			Cause:  fmt.Sprintf("%s, of the Node's pod CIDR, %s", l, why),
			Remedy: "annotate the Node with " + wellknown.LocatorAnnotation,
		}
	}
	return l, nil
}

// fromPool returns a free /64 of --locator-pool as a node's locator. The search starts at a hash of the
// node's name, so a node that rejoins the cluster usually gets its previous locator.
func (p *allocator) fromPool(name string, stored map[string]srv6Node) (netip.Prefix, error) {
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(name))
	count := uint64(1) << min(clusterwide.LocatorBits-p.o.Pool.Bits(), 32)
	first := hash.Sum64() % count
	var lastResort netip.Prefix
	for i := range min(count, 1<<16) {
		l := subnet(p.o.Pool, (first+i)%count)
		if p.conflict(name, l, stored) != "" {
			continue
		}
		if !p.isRetired(l) {
			return l, nil
		}
		lastResort = l
	}
	if lastResort.IsValid() {
		return lastResort, nil
	}
	return netip.Prefix{}, model.Fault{
		Cause:  fmt.Sprintf("--locator-pool %s has no free /%d", p.o.Pool, clusterwide.LocatorBits),
		Remedy: "delete SRv6Nodes that are no longer needed, or give a shorter prefix",
	}
}

// subnet returns the nth /64 of a prefix.
func subnet(p netip.Prefix, n uint64) netip.Prefix {
	b := p.Masked().Addr().As16()
	for i := 7; i >= 0; i-- {
		b[i] |= byte(n)
		n >>= 8
	}
	return netip.PrefixFrom(netip.AddrFrom16(b), clusterwide.LocatorBits)
}

// isGlobalPrefix reports whether p is a global IPv6 prefix without host bits, with a length of minBits to maxBits.
func isGlobalPrefix(p netip.Prefix, minBits, maxBits int) bool {
	return isGlobal6(p.Addr()) && p.Bits() >= minBits && p.Bits() <= maxBits && p == p.Masked()
}
