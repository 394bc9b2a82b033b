// SPDX-License-Identifier: Apache-2.0

package rules

import (
	"slices"

	"picot.dev/picot/internal/model"
)

// maxFilterSize limits a filter to about 2 MiB, in the unit of hosts.size. A rule needs its peers once for each
// of its ports, so a tenant could otherwise fill the agent's memory with a few small policies.
const maxFilterSize = 1 << 17

// filter holds all rules of one port in one direction.
//
// The ends of the rules' port ranges cut the services into intervals, which are the leaves of a segment tree. A
// range adds its peers to the few nodes that cover it, and a rule without ports to the root. A lookup finds the
// leaf and visits its ancestors, so overlapping ranges cost neither quadratic memory nor linear time.
type filter struct {
	starts   []Service // the first service of each interval, in ascending order and from 0
	leaves   []*node   // for each interval, the lowest node that has peers, or nil
	named    map[portName]*hosts
	anyPort  hosts // the peers of all rules, except those that are only in named
	tooLarge bool  // true if the rules exceed maxFilterSize; the filter then allows nothing
}

type node struct {
	hosts
	next *node // the nearest ancestor that has peers
}

// portName is a named port of the destination, in an egress rule.
type portName struct {
	name     string
	protocol uint8
}

// serviceRange allows the services from first to end, without end.
type serviceRange struct {
	first, end Service
	peers      *hosts
}

// filterBuilder collects the rules of a filter.
type filterBuilder struct {
	filter
	ranges   []serviceRange
	allPorts []*hosts
	size     int
}

// compileFilter compiles rules for a port whose own named ports are given.
func compileFilter(list []rule, d Direction, own []model.NamedPort) filter {
	var b filterBuilder
	for i := 0; i < len(list) && b.size <= maxFilterSize; i++ {
		b.addRule(&list[i], d, own)
	}
	b.buildTree()
	if b.size > maxFilterSize {
		return filter{tooLarge: true}
	}
	b.anyPort.normalize()
	for _, h := range b.named {
		h.normalize()
	}
	return b.filter
}

// add adds peers to a set, unless the filter is too large.
func (b *filterBuilder) add(to, peers *hosts) {
	b.size += peers.size()
	if b.size <= maxFilterSize {
		to.add(peers)
	}
}

func (b *filterBuilder) addRule(r *rule, d Direction, own []model.NamedPort) {
	ranges := len(b.ranges)
	allow := func(protocol uint8, first, last uint16) {
		b.ranges = append(b.ranges, serviceRange{PortService(protocol, first), PortService(protocol, last) + 1, &r.peers})
		b.size++
	}
	for _, p := range r.ports {
		switch {
		case p.Name == "":
			allow(p.Protocol, p.First, p.Last)
		case d == Ingress:
			for _, o := range own {
				if o.Name == p.Name && o.Protocol == p.Protocol {
					allow(o.Protocol, o.Port, o.Port)
				}
			}
		default:
			b.add(b.hostsOf(portName{p.Name, p.Protocol}), &r.peers)
		}
	}
	if len(r.ports) == 0 {
		b.allPorts = append(b.allPorts, &r.peers)
	}
	if len(r.ports) == 0 || len(b.ranges) > ranges {
		b.add(&b.anyPort, &r.peers)
	}
}

func (b *filterBuilder) hostsOf(name portName) *hosts {
	if b.named == nil {
		b.named = map[portName]*hosts{}
	}
	if b.named[name] == nil {
		b.named[name] = &hosts{}
	}
	return b.named[name]
}

func (b *filterBuilder) buildTree() {
	starts := []Service{0}
	for _, r := range b.ranges {
		starts = append(starts, r.first, r.end)
	}
	slices.Sort(starts)
	b.starts = slices.Clone(slices.Compact(starts))
	// Node i has the children 2i and 2i+1. The root is node 1, and the leaves begin at n.
	n := len(b.starts)
	tree := make([]*node, 2*n)
	add := func(i int, peers *hosts) {
		if tree[i] == nil {
			tree[i] = &node{}
		}
		b.add(&tree[i].hosts, peers)
	}
	for _, peers := range b.allPorts {
		add(1, peers)
	}
	for _, r := range b.ranges {
		first, _ := slices.BinarySearch(b.starts, r.first)
		end, _ := slices.BinarySearch(b.starts, r.end)
		for first, end = first+n, end+n; first < end; first, end = (first+1)/2, end/2 {
			if first%2 == 1 {
				add(first, r.peers)
			}
			if end%2 == 1 {
				add(end-1, r.peers)
			}
		}
	}
	for i := 1; i < len(tree); i++ {
		if tree[i] == nil {
			tree[i] = tree[i/2]
			continue
		}
		tree[i].normalize()
		tree[i].next = tree[i/2]
	}
	b.leaves = tree[n:]
}

func (f *filter) match(peer *Peer, q *Query) (v Verdict) {
	if q.Service == AnyPort {
		v = f.anyPort.match(peer, q)
	} else if len(f.leaves) > 0 {
		at := 0
		for n := len(f.starts); n > 1; n -= n / 2 {
			if mid := at + n/2; f.starts[mid] <= q.Service {
				at = mid
			}
		}
		for n := f.leaves[at]; n != nil && v != Allowed; n = n.next {
			v = max(v, n.match(peer, q))
		}
	}
	if v == Allowed || f.named == nil || peer == nil {
		return v
	}
	for i := range peer.ports {
		if p := &peer.ports[i]; q.Service == AnyPort || q.Service == PortService(p.Protocol, p.Port) {
			if h := f.named[portName{p.Name, p.Protocol}]; h != nil {
				v = max(v, h.match(peer, q))
			}
		}
	}
	return v
}
