// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"cmp"
	"slices"
	"time"

	"picot.dev/picot/fastpath/icmperr"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/mtu"
)

// pathMTU is an MTU that the underlay reported, with its expiry time. RFC 8201 section 4 asks senders to
// retry larger sizes, but not sooner than after 5 minutes.
type pathMTU struct {
	mtu   int
	until time.Time
}

const pathMTUFor = 10 * time.Minute

// askKernelEvery is the shortest interval at which reports of too long UDP packets make the agent ask the
// kernel for the MTU of the route to a node. The periodic refresh notices when that MTU rises again.
const askKernelEvery = time.Second

// onPathMTU lowers the path MTU to a node after the data path received a Packet Too Big message. For the UDP
// transport the kernel knows the new MTU, so onPathMTU only schedules a lookup.
func (n *nodes) onPathMTU(now time.Time, s *table.Snapshot, r walk.PathMTU) {
	if int(r.Node) >= len(s.Nodes) || !s.Nodes[r.Node].Known {
		return
	}
	name := s.Nodes[r.Node].Name
	if r.UDP {
		if next := n.askedMTU[name].Add(askKernelEvery); now.Before(next) {
			n.scheduleLookup(next)
		} else {
			n.askedMTU[name], n.changed[name] = now, true
		}
		return
	}
	old := n.pathMTUs[name]
	if now.Before(old.until) && old.mtu <= r.MTU {
		return
	}
	n.pathMTUs[name] = pathMTU{mtu: r.MTU, until: now.Add(pathMTUFor)}
	n.log.Info("path MTU lowered", "node", name, "mtu", r.MTU, "for", pathMTUFor.String())
	n.changed[name] = true
}

// reportedMTU returns the MTU that a router has reported for the native next hops to a node, or 0. If any network
// has an IPv6 prefix, it raises the value so that an inner packet of 1280 bytes, the minimum IPv6 MTU, always
// fits. Not even a forged Packet Too Big message can then block such packets.
func (n *nodes) reportedMTU(now time.Time, name string, hops []table.NextHop) int {
	p := n.pathMTUs[name]
	if !now.Before(p.until) {
		return 0
	}
	n.scheduleLookup(p.until)
	if n.with6 && len(hops) > 0 {
		return max(p.mtu, icmperr.MinMTU6+hops[0].Encap.Overhead())
	}
	return p.mtu
}

// Limit returns the limit that the narrowest next hop of the path sets. It ignores PathMTU, which anyone can
// forge. The probes find a router that really drops long packets.
func (p Path) Limit() (narrowest mtu.Limit) {
	outer := 0
	if p.Transport == model.UDP {
		outer = model.UDPOverhead(p.UDP.Addr())
	}
	for _, h := range p.NextHops {
		narrowest = narrowest.Narrower(mtu.Limit{MTU: h.MTU + outer, Overhead: h.Encap.Overhead() + outer})
	}
	return narrowest
}

// narrowest returns the narrowest limit among this node's paths and the MTUs that all nodes have published. The
// latter make every agent and the controller advise the same MTU.
func (n *nodes) narrowest() mtu.Limit {
	all := n.tables.State().Nodes
	limit := mtu.Published(func(yield func(*model.Node) bool) {
		var node model.Node
		for _, node = range all {
			if !yield(&node) {
				return
			}
		}
	})
	for name, p := range n.paths {
		if l := p.Limit(); !all[name].Dead {
			l.Where = "the path to node " + name
			limit = limit.Narrower(l)
		}
	}
	return limit
}

// localNetworks returns the networks that have a port on this node, with the MTUs of their ports.
func (m *Manager) localNetworks() map[*model.Network][]mtu.Workload {
	all, s := map[*model.Network][]mtu.Workload{}, m.tables.Last()
	for p := range m.ports.Attached() {
		if i, ok := s.NetworkByID(p.Network); ok {
			n := &s.Networks[i].Network
			all[n] = append(all[n], mtu.Workload{Endpoint: p.Endpoint, MTU: p.MTU})
		}
	}
	return all
}

// mtuFindings applies the MTU rule to each network that has a port on this node.
func (m *Manager) mtuFindings() (list finding.List) {
	for n, workloads := range m.localNetworks() {
		// The MTU of an external port is that of a device of the node, and says nothing about the outside hosts.
		workloads = slices.DeleteFunc(workloads, func(w mtu.Workload) bool { return w.Endpoint.IsExternal() })
		if f, found := m.nodes.limit.Check(n, workloads...); found {
			list = append(list, f)
		}
	}
	return list
}

// PacketSizes returns the size of the longest IP packet that the paths should carry for this node's ports, and the
// smallest MTU that their networks may have. Both are 0 if there are no ports. Sizes that are already reported as
// too large do not count.
func (m *Manager) PacketSizes() (longest, minimum int) {
	for n, workloads := range m.localNetworks() {
		minimum = max(minimum, n.MinMTU())
		for _, w := range workloads {
			longest = max(longest, min(w.MTU, cmp.Or(n.MTU, w.MTU)))
		}
	}
	if !m.nodes.limit.Fits(longest) {
		longest = max(0, m.nodes.limit.MaxPacket())
	}
	return longest, minimum
}
