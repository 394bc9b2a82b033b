// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/resolve"
)

// Pool is the set of addresses that may be allocated in one network. It is immutable.
type Pool struct {
	network  string
	uid      string
	prefixes []netip.Prefix
	// unusable holds the addresses that no endpoint may have: the gateway, network and broadcast addresses.
	unusable []span
	families [2]family
	// external is true if the network shares its prefixes with the hosts behind an external port.
	external bool
	nodes    []netip.Addr
	member   Member
	// nextHops holds the next hops of the network's routes, which only routers can get, on request.
	// The value is true if the address would otherwise be allocatable.
	nextHops map[netip.Addr]bool
	// withRouters holds the namespaces in which a grant gives any pods the role Router.
	withRouters []string
	nat         model.NAT
}

// family is the IPv4 or the IPv6 part of a Pool.
type family struct {
	name  string
	spans []span // spans are the ranges of addresses that may be allocated. They do not overlap.
	size  uint64
}

// PoolOf returns the Pool of a valid network, without the addresses of the given nodes.
func PoolOf(n *model.Network, nodes ...netip.Addr) *Pool {
	p := &Pool{
		network:  n.Name,
		prefixes: n.Prefixes,
		families: [2]family{{name: "IPv4"}, {name: "IPv6"}},
		external: n.External.Enabled(),
		nodes:    nodes,
		nat:      n.NAT,
	}
	ranges := n.Allocation.Ranges
	if len(ranges) == 0 && !p.external {
		ranges = p.prefixes
	}
	for _, ip := range n.Gateway.Addresses {
		p.unusable = append(p.unusable, span{ip, ip})
	}
	server := n.ServerLinkLocal4()
	for _, x := range p.prefixes {
		if x.Contains(server) {
			p.unusable = append(p.unusable, span{server, server})
		}
		s := spanOf(x)
		for _, a := range []netip.Addr{s.first, s.last} {
			if model.NonHostAddress(a, x) != "" {
				p.unusable = append(p.unusable, span{a, a})
			}
		}
	}
	exclude := slices.Clone(n.Allocation.Exclude)
	for _, a := range slices.Concat(nodes, n.NAT.Addresses) {
		exclude = append(exclude, netip.PrefixFrom(a, a.BitLen()))
	}
	p.fill(ranges, exclude)
	p.setNextHopsAside(n)
	return p
}

// validate returns the state of a Network that comes from the API server instead of a cache. It need not have an ID.
func validate(o *v1alpha1.Network) (*model.Network, error) {
	n, problems := resolve.ParseNetwork(o)
	for i := range problems {
		if !errors.Is(problems[i].Is, model.ErrNoID) {
			return nil, &problems[i]
		}
	}
	return &n, nil
}

// fill computes the allocatable IPv4 and IPv6 addresses of the pool: all addresses in ranges, minus the
// excluded and unusable ones.
func (p *Pool) fill(ranges, exclude []netip.Prefix) {
	out := slices.Concat(p.unusable, spansOf(exclude))
	for _, r := range ranges {
		if !slices.ContainsFunc(p.prefixes, func(x netip.Prefix) bool { return x.Bits() <= r.Bits() && x.Contains(r.Addr()) }) {
			// Ignore an allocation range that is no longer inside a prefix of the network.
			continue
		}
		f := p.family(r.Addr())
		f.add(spanOf(r).withoutAll(slices.Concat(out, f.spans)))
	}
}

// add appends ranges that overlap none of the family's.
func (f *family) add(spans []span) {
	for _, s := range spans {
		f.spans = append(f.spans, s)
		f.size += s.size()
	}
}

func (f *family) contains(a netip.Addr) bool {
	return slices.ContainsFunc(f.spans, func(s span) bool { return s.contains(a) })
}

func (p *Pool) family(a netip.Addr) *family { return &p.families[p.index(a)] }

// index returns the position of an address's family in p.families.
func (p *Pool) index(a netip.Addr) int {
	if a.Is4() {
		return 0
	}
	return 1
}

// ChoosesFamily reports whether a member that asks for no address gets one in the family of a.
func (p *Pool) ChoosesFamily(a netip.Addr) bool { return p.chooses(p.family(a)) }

// Allocates reports whether the address may be allocated to an endpoint that requests no specific address.
func (p *Pool) Allocates(a netip.Addr) bool { return p.family(a).contains(a) }

// Usable returns an error if no endpoint may have the address, not even on request. It accepts an address
// that is inside the network's prefixes but outside its allocation ranges.
func (p *Pool) Usable(a netip.Addr) error {
	if p.anySubnet() && (!packet.IPFromAddr(a).IsHost() || a.IsLinkLocalUnicast()) {
		return &model.Problem{Cause: fmt.Sprintf("%s is not a global unicast address", a),
			Remedy: "ask for an address of the subnet that the other hosts use"}
	}
	with, ok := p.prefix(a)
	if !ok {
		return &model.Problem{Cause: fmt.Sprintf("%s is outside the prefixes of network %s", a, p.network),
			Remedy: fmt.Sprintf("ask for an address inside %v", p.prefixes)}
	}
	if slices.Contains(p.unusable, span{a, a}) {
		remedy := "ask for another one"
		if with == with.Masked() {
			remedy += fmt.Sprintf(", or for any address of that subnet with the annotation %s: %s=%s", wellknown.AllocateFromAnnotation, p.network, with)
		}
		return &model.Problem{Cause: fmt.Sprintf("%s is the gateway's, the network's or the broadcast address in network %s", a, p.network),
			Remedy: remedy}
	}
	return nil
}

// grants returns an error if an endpoint of the namespace may not ask for the address, because it is the next hop
// of a route or because a physical host or a guest may have it.
func (p *Pool) grants(a netip.Addr, namespace string) error {
	if p.nat.Withholds(a, namespace) {
		return &model.Problem{Cause: fmt.Sprintf("%s is for a router in spec.nat of network %s", a, p.network),
			Remedy: "ask for another address"}
	}
	inRange, nextHop := p.nextHops[a]
	if nextHop && !p.hasRouters(namespace) {
		return &model.Problem{Cause: fmt.Sprintf("%s is the next hop of a route of network %s", a, p.network),
			Remedy: fmt.Sprintf("ask for another address, or ask an administrator to give Namespace %s the role Router in the Network's spec.grants", namespace)}
	}
	if slices.Contains(p.nodes, a) {
		return &model.Problem{Cause: fmt.Sprintf("%s is the address of a node", a),
			Remedy: "ask for another one"}
	}
	if p.external && !p.member.AnyAddress && !inRange && !p.Allocates(a) {
		return &model.Problem{Cause: fmt.Sprintf("%s is left to the hosts behind the external port of network %s", a, p.network),
			Remedy: "ask for an address that is in the Network's spec.allocation.ranges and not excluded, or ask an administrator for portSecurity: MAC"}
	}
	if p.anySubnet() && !p.external && !p.member.AnyAddress {
		return &model.Problem{Cause: fmt.Sprintf("%s may belong to a guest, because network %s has no prefixes", a, p.network),
			Remedy: "ask an administrator for spec.prefixes, or for portSecurity: MAC"}
	}
	return nil
}

// anySubnet is like [model.Network.AnySubnet].
func (p *Pool) anySubnet() bool { return len(p.prefixes) == 0 }

// prefix returns the address together with the length of the network's longest prefix that contains it.
// In a network that takes any subnet, the length is that of a single address.
func (p *Pool) prefix(a netip.Addr) (with netip.Prefix, ok bool) {
	if p.anySubnet() {
		return netip.PrefixFrom(a, a.BitLen()), true
	}
	for _, x := range p.prefixes {
		if x.Contains(a) && (!ok || x.Bits() > with.Bits()) {
			with, ok = netip.PrefixFrom(a, x.Bits()), true
		}
	}
	return with, ok
}

// at returns the allocatable address with index i, counting through all ranges of the IP family. i must be
// below f.size.
func (f *family) at(i uint64) netip.Addr {
	for _, s := range f.spans {
		if n := s.size(); i >= n {
			i -= n
			continue
		}
		return s.at(i)
	}
	return netip.Addr{}
}

// candidate returns the address that the allocator tries to reserve for an endpoint in its nth attempt. The
// address is chosen by a hash of name and n, so the choice is repeatable and spread evenly over the
// allocatable addresses.
func (f *family) candidate(name string, n uint64) netip.Addr {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64([]byte(name), n))
	return f.at(binary.BigEndian.Uint64(sum[:8]) % f.size)
}

// Grants reports whether the workloads of a namespace may ask for an address.
func (p *Pool) Grants(a netip.Addr, namespace string) bool {
	return p.Usable(a) == nil && p.grants(a, namespace) == nil
}

// Check returns an error if an endpoint of the namespace may not have a wanted address. The endpoint keeps the
// addresses that it has when the network gets an external port or a route.
func (p *Pool) Check(wanted, has []netip.Addr, namespace string) error {
	for _, ip := range wanted {
		err := p.Usable(ip)
		if err == nil && !slices.Contains(has, ip) {
			err = p.grants(ip, namespace)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
