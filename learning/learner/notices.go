// SPDX-License-Identifier: Apache-2.0

package learner

import (
	"math/rand/v2"

	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/learning"
)

// sendNotices sends the core's notices to other nodes, over the paths of the snapshot s. A notice that cannot be sent
// is dropped, because the core repeats it.
func sendNotices(e Workers, s *table.Snapshot, notices []learning.Notice) {
	if len(notices) == 0 {
		return
	}
	nodes := map[string]*table.NodeView{}
	networks := map[string]*table.NetworkView{}
	for i := range s.Nodes {
		nodes[s.Nodes[i].Name] = &s.Nodes[i]
	}
	// Nearly every notice is about a network with a port on this node, and the cluster may have thousands of others.
	for i := range s.Ports {
		v := s.Networks[s.Ports[i].Net]
		networks[v.Name] = v
	}
	for _, n := range notices {
		if _, known := networks[n.Network]; !known {
			networks[n.Network] = networkNamed(s, n.Network)
		}
		switch network := networks[n.Network]; {
		case network == nil:
		case n.Node == learning.AllNodes:
			for _, node := range nodes {
				sendNotice(e, network, node, n)
			}
		default:
			sendNotice(e, network, nodes[n.Node], n)
		}
	}
}

// networkNamed searches all networks for a name. It returns nil if none has it.
func networkNamed(s *table.Snapshot, name string) *table.NetworkView {
	for _, v := range s.Networks {
		if v.Name == name {
			return v
		}
	}
	return nil
}

// sendNotice sends n to a node, unless that is nil or has no path.
func sendNotice(e Workers, network *table.NetworkView, node *table.NodeView, n learning.Notice) {
	if node == nil || len(node.NextHops) == 0 {
		return
	}
	hop := &node.NextHops[rand.N(len(node.NextHops))]
	flow := rand.Uint64()
	frame := hop.Encap.Notice(flow, srv6.Notice{
		Kind: uint8(n.Kind), Network: network.ID, IP: n.IP, MAC: n.MAC, Tags: n.Tags, Sender: n.Sender, Trail: n.Trail,
	})
	_, _ = e.SendUplink(int(hop.Uplink), flow, frame)
}

// SendMove sends the notice of a live migration to all other nodes. It does not block.
func (l *Learner) SendMove(m model.Move) {
	l.mu.Lock()
	l.notices = append(l.notices, noticeOfMove(m))
	l.mu.Unlock()
	poke(l.requests)
}

// noticeOfMove returns the notice for m. Its fields take the place of the IP address (docs/reference/wire.md).
func noticeOfMove(m model.Move) learning.Notice {
	fields := packet.IP{Hi: m.Entry, Lo: uint64(m.Count)<<32 | uint64(m.Segment)}
	return learning.Notice{Kind: snoop.Moved, Node: learning.AllNodes, Network: m.Key.Network, MAC: m.Key.MAC, IP: fields}
}

// moveOf is the reverse of [noticeOfMove].
func moveOf(s snoop.Signal) model.Move {
	return model.Move{
		Key: model.MACKey(s.Network, s.MAC), Node: s.Node,
		Entry: s.IP.Hi, Count: int32(s.IP.Lo >> 32), Segment: uint32(s.IP.Lo) & uint32(table.MaxSegment),
	}
}

// signal passes a signal to the core. An agent that has started from its checkpoint forwards before the core has any
// bindings. Nobody can ask an owner then, so duplicate address detection is answered from the tables.
func (l *Learner) signal(s snoop.Signal) {
	if s.Kind == snoop.Moved {
		l.opts.Moved(moveOf(s))
		return
	}
	if s.Kind != snoop.Check || l.hosted[s.Network] {
		l.core.Signal(s, l.now)
		return
	}
	l.mu.Lock()
	if len(l.checks) < drainBatch {
		l.checks = append(l.checks, s)
	}
	l.mu.Unlock()
	poke(l.requests)
}
