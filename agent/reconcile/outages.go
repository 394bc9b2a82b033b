// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
)

// An outage is a state in which everything is programmed correctly but traffic still does not flow. Each
// outage is reported as one line with a remedy, in the status, the health endpoints, the metrics and picot
// doctor. Only an outage that disconnects the whole node makes the agent unready.

// remoteNodes summarizes the other nodes in the published tables. It is recomputed only when the tables have
// a new list of nodes.
type remoteNodes struct {
	// nodes is the list of nodes in the published tables. The other fields of this struct are computed from
	// it.
	nodes       []table.NodeView
	peers       int      // the number of other nodes that are alive
	unreachable []string // the names of the nodes that are alive but to which this node has no next hop
	unknown     []string // the names of the nodes that FDB entries refer to but that have no SRv6Node
	// overhead is the largest number of bytes that encapsulation adds to an IP packet for any node.
	overhead int
	// Of the nodes that this node sends UDP to, udpNode is the one with the narrowest path, or empty if there
	// is none. udpPacket is the size in bytes of the largest IP packet that a workload can send to it.
	udpNode   string
	udpPacket int
}

func (f *remoteNodes) update(self string, nodes []table.NodeView, udpUplink int) {
	if len(f.nodes) == len(nodes) && (len(nodes) == 0 || &f.nodes[0] == &nodes[0]) {
		return
	}
	*f = remoteNodes{nodes: nodes, overhead: srv6.BaseOverhead}
	for i := range nodes {
		n := &nodes[i]
		switch {
		case n.Name == "" || n.Name == self:
		case !n.Known:
			f.unknown = append(f.unknown, n.Name)
		case n.Alive:
			f.peers++
			if len(n.NextHops) == 0 {
				f.unreachable = append(f.unreachable, n.Name)
			}
			for _, h := range n.NextHops {
				f.overhead = max(f.overhead, h.Encap.Overhead())
				if size := h.MTU - h.Encap.Overhead(); int(h.Uplink) == udpUplink && (f.udpNode == "" || size < f.udpPacket) {
					f.udpNode, f.udpPacket = n.Name, size
				}
			}
		}
	}
}

// disconnected returns the reasons why this node reaches no other node, or nil if it reaches at least one.
func (r *Reconciler) disconnected() []string {
	down, working := r.downUplinks()
	if f := r.remotes(); working && len(f.unreachable) == f.peers {
		return r.unreachable(f)
	}
	if !working {
		return down
	}
	return nil
}

// outages returns a message for each partial outage, such as one failed uplink or one unreachable node. It
// omits faults that cut this node off from all others.
func (r *Reconciler) outages() []string {
	var texts []string
	f := r.remotes()
	if down, working := r.downUplinks(); working {
		texts = down
		for _, err := range r.nodes.badHops {
			texts = append(texts, err.Error())
		}
		if len(f.unreachable) < f.peers {
			texts = append(texts, r.unreachable(f)...)
		}
	}
	texts = append(texts, r.peers.problems()...)
	texts = append(texts, r.foreignAddress()...)
	for _, name := range f.unknown {
		texts = append(texts, fmt.Sprintf("node %s has no SRv6Node, and FDB entries lead there: create one with its locator", name))
	}
	texts = append(texts, r.mtuMismatches(f.overhead)...)
	texts = append(texts, oversizedPorts(r.ports.attached, f)...)
	for name, p := range r.ports.attached {
		if l := r.ports.links[name]; p.sockets && !p.needsUp && l.Index == p.link.Index && !l.Admin {
			texts = append(texts, fmt.Sprintf("port %s of NetworkEndpoint %s is set down: ip link set dev %s up", name, p.key, name))
		}
		if most := r.ports.maxMTU(p); most == fastpath.ChunkMTU && p.mtu > most {
			texts = append(texts, fmt.Sprintf("port %s of NetworkEndpoint %s has the MTU %d, and this kernel drops packets of more than %d bytes: "+
				"lower the MTU at both ends, or boot Linux 6.6 or later", name, p.key, p.mtu, most))
		}
	}
	return texts
}

// foreignAddress returns a message if no device of this node has an address of its SRv6Node. That is no fault
// if NAT forwards the address to this node, so it is reported only if UDP fails, or if the agent still
// publishes an earlier address.
func (r *Reconciler) foreignAddress() []string {
	self, s := r.Self(), &r.ups.survey
	if self == nil || len(self.Addresses) == 0 || !r.ups.udpOpen || len(s.addresses) == 0 || slices.ContainsFunc(self.Addresses, s.isLocal) {
		return nil
	}
	ignored := slices.ContainsFunc(self.UDPAddresses(0), func(a netip.AddrPort) bool { return s.isLocal(a.Addr()) })
	if !ignored && len(r.peers.problems()) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("no device of this node has the address %s of SRv6Node %s: correct spec.addresses, or the Node's annotation picot.dev/address",
		self.Addresses[0], self.Name)}
}

func (r *Reconciler) remotes() *remoteNodes {
	r.remote.update(r.config.NodeName, r.tables.last.Nodes, r.udp.number())
	return &r.remote
}

// downUplinks returns a message for each uplink that is down, and reports whether the node can send to other
// nodes: over an uplink that is up, or by UDP over another device that is up. An uplink that has failed to
// attach reports its own error.
func (r *Reconciler) downUplinks() (texts []string, working bool) {
	working = r.ups.udpOpen && r.ups.survey.pathUp
	for _, u := range r.ups.all {
		l, there := r.ports.links[u.name]
		switch {
		case u.idle != "" && (!there || len(r.ups.survey.peers.sample) == 0):
			working = true // an unattached uplink matters only if it leads to another node
		case u.idle == "" && (u.program == nil || l.Index != u.link.Index):
		case l.Up:
			working = true
		case !l.Admin:
			texts = append(texts, fmt.Sprintf("uplink %s is set down: ip link set dev %s up", u.name, u.name))
		default:
			texts = append(texts, fmt.Sprintf("uplink %s has no carrier: check its cable and the port at its other end", u.name))
		}
	}
	return texts, working
}

func (r *Reconciler) unreachable(f *remoteNodes) (texts []string) {
	for _, name := range f.unreachable {
		cause := r.nodes.logged["node "+name]
		if cause == "" {
			texts = append(texts, fmt.Sprintf("node %s: its route leads over no uplink: change the route, or add its device to --uplink", name))
			continue
		}
		remedy := "check the route to its locator, and that the next hop answers"
		switch node := r.tables.state.Nodes[name]; {
		case r.config.Transport == model.Native:
		case len(node.UDPAddresses(0)) == 0:
			remedy += "; or add spec.addresses to its SRv6Node, to use the UDP transport"
		default:
			remedy = "remove one of these causes, so that one transport works (docs/underlay.md)"
		}
		texts = append(texts, fmt.Sprintf("node %s is unreachable: %s: %s", name, cause, remedy))
	}
	return texts
}

// mtuMismatches returns a message for each network with a local port whose MTU, plus the outer headers,
// exceeds the MTU of an uplink.
func (r *Reconciler) mtuMismatches(overhead int) (texts []string) {
	least, uplink := 0, ""
	for _, u := range r.ups.all {
		if l, there := r.ports.links[u.name]; there && l.MTU > 0 && (least == 0 || l.MTU < least) {
			least, uplink = l.MTU, u.name
		}
	}
	if least == 0 {
		return nil
	}
	seen := map[table.NetworkID]bool{}
	for _, p := range r.ports.attached {
		if seen[p.entry.Network] {
			continue
		}
		seen[p.entry.Network] = true
		net, ok := r.tables.last.NetworkByID(p.entry.Network)
		if !ok {
			continue
		}
		if n := &r.tables.last.Networks[net]; n.MTU+overhead > least && n.MTU > 0 {
			texts = append(texts, fmt.Sprintf("Network %s: mtu %d and %d bytes of outer headers are more than the MTU of uplink %s, %d: "+
				"ip link set dev %s mtu %d, and the same in the underlay, or set mtu: %d in the Network",
				n.Name, n.MTU, overhead, uplink, least, uplink, n.MTU+overhead, least-overhead))
		}
	}
	return texts
}

// Problems returns a message for each fault that does not make the agent unready.
func (r *Reconciler) Problems() []string {
	all := append(r.locatorProblems(), r.externals.problems()...)
	all = append(all, r.tables.nextHopProblems()...)
	if err := r.udp.backoff.err; err != nil {
		all = append(all, err.Error())
	}
	for _, u := range r.ups.all {
		if u.stalled {
			all = append(all, u.stallProblem())
		}
	}
	if r.ups.overrideProblem != "" {
		all = append(all, r.ups.overrideProblem)
	}
	for _, err := range r.tables.failures {
		all = append(all, err.Error())
	}
	for _, text := range r.nodes.mtuProblems {
		all = append(all, text)
	}
	for name := range r.ports.missing {
		all = append(all, r.ports.missingError(name).Error())
	}
	for _, b := range r.ports.retry {
		if errors.Is(b.err, device.ErrWorkload) {
			all = append(all, b.err.Error())
		}
	}
	if r.ports.used >= r.config.MaxPorts {
		all = append(all, fmt.Sprintf("the node is full: all %d ports are in use, so no further pod gets an interface: raise --max-ports, or move pods to other nodes", r.config.MaxPorts))
	}
	return append(all, r.outages()...)
}

// These constants name the parts of the agent in the reports of NotReady.
const (
	PartUplinks   = "uplinks"
	PartPorts     = "ports"
	PartNodes     = "paths to other nodes"
	PartRoutes    = "routes"
	PartLeftovers = "leftovers"
	PartWorkers   = "workers"
)

// NotReady calls the function add once for each fault that makes the agent unready. It passes the name of the
// affected part of the agent, such as PartUplinks, and a message.
func (r *Reconciler) NotReady(add func(part, text string)) {
	for _, u := range r.ups.all {
		if u.backoff.err != nil {
			add(PartUplinks, u.backoff.err.Error())
		}
	}
	for name, b := range r.ports.retry {
		if errors.Is(b.err, device.ErrWorkload) {
			continue // an unsuitable device is the endpoint's fault, so the node stays ready
		}
		add(PartPorts, "port "+name+": "+b.err.Error())
	}
	for _, text := range r.disconnected() {
		add(PartNodes, text)
	}
	if err := r.nodes.failed; err != nil {
		add(PartRoutes, "routes: "+err.Error())
	}
	if r.sweepError != "" {
		add(PartLeftovers, "leftover pins: "+r.sweepError)
	}
	if !r.hungSince.IsZero() {
		add(PartWorkers, "workers: one still uses an old snapshot")
	}
}
