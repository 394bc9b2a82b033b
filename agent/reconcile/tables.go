// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// tables compiles the desired state, the attached ports and the paths to other nodes into a table.Builder.
type tables struct {
	*table.Builder
	self  string
	state model.State

	ids   map[string]table.NetworkID // the ID that each network has in the forwarding tables, by network name
	ports map[model.EndpointKey]table.Port
	hops  map[string]nodePath
	stale map[string]liveness // for each other node whose Lease is stale, whether the node still answers probes
	// transports holds the transport that is chosen for each node.
	transports map[string]*nodeTransport
	// pathsChanged is true if a node with two transports got a new path since the last call of Choose.
	pathsChanged bool
	// bound indexes the keys of the FDB entries by local endpoint, so that adding or removing a port visits
	// only the entries of that port.
	bound   map[model.EndpointKey]map[model.Key]bool
	members members
	// nextHops holds the next hops of each network that has routes.
	nextHops map[string]*networkHops
	with6    int // the number of networks that have an IPv6 prefix

	learningEnabled bool // true if the agent learns bindings from traffic, which it does not with --manifests
	function        uint16
	hashKey         packet.HashKey
	dirty           bool
	failures        map[string]error // the error for each object that could not be added to the forwarding tables, by object name
	last            *table.Snapshot  // the snapshot of the forwarding tables that was last given to the workers
}

// nodePath holds the ways by which packets can reach another node.
type nodePath struct {
	hops    []table.NextHop // the next hops for native SRv6
	pathMTU int             // the MTU that a router reported for the native next hops, or 0
	udp     []table.NextHop // the next hop for the UDP transport; it has at most one element
	udpTo   netip.AddrPort  // the other node's address for the UDP transport
	// noNative and noUDP tell the user why a transport has no next hop to the node.
	noNative, noUDP string
}

func newTables(self string, function uint16, key packet.HashKey) *tables {
	b := table.NewBuilder()
	return &tables{
		Builder: b, last: b.Snapshot(), self: self, state: model.NewState(), function: function, hashKey: key,
		ids: map[string]table.NetworkID{}, ports: map[model.EndpointKey]table.Port{}, hops: map[string]nodePath{},
		bound: map[model.EndpointKey]map[model.Key]bool{}, members: members{}, failures: map[string]error{},
		nextHops: map[string]*networkHops{}, stale: map[string]liveness{}, transports: map[string]*nodeTransport{},
	}
}

// setFailure records the error of compiling an object, or clears it if err is nil. It also marks the tables
// as dirty.
func (t *tables) setFailure(object string, err error) {
	t.dirty = true
	if err == nil {
		delete(t.failures, object)
		return
	}
	t.failures[object] = fmt.Errorf("%s: %w", object, err)
}

// apply writes a change of the desired state into the table builder. It processes deletions first, so that an
// ID or address that moves from one object to another is free when the second object is added.
func (t *tables) apply(d model.Delta) {
	for k, v := range d.Neighbors {
		if _, ok := t.state.Neighbors[k]; ok && v == nil {
			t.dropNeighbor(k)
		}
	}
	for k, v := range d.FDB {
		if old, ok := t.state.FDB[k]; ok && (v == nil || v.Endpoint.EndpointKey != old.Endpoint.EndpointKey || v.Node != old.Node || v.Static != old.Static) {
			t.dropFDB(k, old)
		}
	}
	for name, v := range d.Networks {
		if id, ok := t.ids[name]; ok && (v == nil || table.NetworkID(v.ID) != id) {
			t.dropNetwork(name, id)
		}
	}
	for name, v := range d.Nodes {
		if v == nil {
			t.DeleteNode(name)
			delete(t.transports, name)
			t.setFailure("SRv6Node "+name, nil)
		}
	}
	t.members.apply(&d, &t.state)
	for name, v := range d.Networks {
		if old, ok := t.state.Networks[name]; ok && old.Has6() {
			t.with6--
		}
		if v != nil && v.Has6() {
			t.with6++
		}
	}
	t.state.Apply(d)
	s := t.state.Secrets
	t.SetSecrets([2]uint64{uint64(s.Current), uint64(cmp.Or(s.Next, s.Previous))})
	for _, v := range d.Networks {
		if v != nil {
			t.setNetwork(*v)
		}
	}
	for name, v := range d.Nodes {
		if v != nil {
			t.setNode(name)
		}
	}
	for k, v := range d.FDB {
		if v != nil {
			t.setFDB(k, v)
		}
	}
	for k, v := range d.Neighbors {
		if v != nil {
			t.setNeighbor(k, v)
		}
	}
	t.applyNextHops(&d)
	t.dirty = t.dirty || d.Len() > 0
}

func (t *tables) setNetwork(n model.Network) {
	id := table.NetworkID(n.ID)
	old, had := t.ids[n.Name]
	n.Learning.Enabled = n.Learning.Enabled && t.learningEnabled
	err := t.SetNetwork(n)
	t.setFailure("Network "+n.Name, err)
	var conflict *table.NetworkConflictError
	if errors.As(err, &conflict) {
		return
	}
	t.ids[n.Name] = id
	if had && old == id {
		return
	}
	// The network is new or has a new ID, so add its bindings and ports to the forwarding tables under that
	// ID.
	m := t.members[n.Name]
	if m == nil {
		return
	}
	for mac, e := range m.fdb {
		t.setFDB(model.MACKey(n.Name, mac), e)
	}
	for ip, nb := range m.neighbors {
		t.setNeighbor(model.IPKey(n.Name, ip), nb)
	}
	for key := range m.endpoints {
		if p, attached := t.ports[key]; attached {
			t.portUp(key, p)
		}
	}
}

// dropNetwork removes a network and all its bindings from the tables. It is called when the network is
// deleted or gets a new ID. The bindings must be removed too, or they would block their MACs in the next
// network that gets the old ID. After a change of the ID, setNetwork adds the bindings again.
func (t *tables) dropNetwork(name string, id table.NetworkID) {
	if m := t.members[name]; m != nil {
		for mac := range m.fdb {
			t.DeleteFDB(id, mac)
		}
		for ip := range m.neighbors {
			t.DeleteNeighbor(id, ip.Addr())
		}
	}
	t.DeleteNetwork(id)
	delete(t.ids, name)
	t.setFailure("Network "+name, nil)
}

// setNode programs a node from its SRv6Node and its current path.
func (t *tables) setNode(name string) {
	n, ok := t.state.Nodes[name]
	if !ok {
		return
	}
	l, err := srv6.LocatorFrom(n.Locator)
	if err != nil {
		t.setFailure("SRv6Node "+name, err)
		return
	}
	if name == t.self {
		t.SetSelf(l, t.function, t.hashKey)
	}
	r := t.hops[name]
	node := table.Node{Name: name, Locator: l, NextHops: r.hops, PathMTU: r.pathMTU, UDP: r.udpTo, Alive: t.alive(name), Unreachable: t.transport(name).unreachable,
		Used: &t.transport(name).used}
	if t.usesUDP(name) {
		node.NextHops, node.PathMTU = r.udp, 0
	}
	t.setFailure("SRv6Node "+name, t.SetNode(node))
}

// setPath records a new path to a node and programs it.
func (t *tables) setPath(name string, r nodePath) {
	t.hops[name] = r
	t.pathsChanged = t.pathsChanged || len(r.hops) > 0 && len(r.udp) > 0
	t.setNode(name)
}

func (t *tables) setFDB(k model.Key, e *model.Binding) {
	local := e.Node == t.self && !e.Endpoint.IsExternal()
	if local {
		if t.bound[e.Endpoint.EndpointKey] == nil {
			t.bound[e.Endpoint.EndpointKey] = map[model.Key]bool{}
		}
		t.bound[e.Endpoint.EndpointKey][k] = true
	}
	id, ok := t.ids[k.Network]
	if !ok {
		return
	}
	entry := table.FDBEntry{MAC: k.MAC, Segment: table.Segment(e.Segment), Static: e.Static, Frozen: e.FrozenUntil != 0}
	if e.Static {
		entry.Roles, entry.AutoconfigureIPv6 = e.Roles, e.AutoconfigureIPv6
	}
	if entry.External = e.Endpoint.IsExternal(); local {
		p, attached := t.ports[e.Endpoint.EndpointKey]
		if !attached {
			// The MAC belongs to an endpoint of this node whose port is not attached, so the MAC is
			// unreachable. Remove its FDB entry from the tables, so that ARP and ND requests for its IP
			// addresses get no answer.
			t.DeleteFDB(id, k.MAC)
			t.setFailure("FDBEntry "+k.Name(), nil)
			return
		}
		entry.Port = p.ID
	} else {
		entry.Node = e.Node
	}
	t.setFailure("FDBEntry "+k.Name(), t.SetFDB(id, entry))
}

func (t *tables) dropFDB(k model.Key, e *model.Binding) {
	delete(t.bound[e.Endpoint.EndpointKey], k)
	if len(t.bound[e.Endpoint.EndpointKey]) == 0 {
		delete(t.bound, e.Endpoint.EndpointKey)
	}
	if id, ok := t.ids[k.Network]; ok {
		t.DeleteFDB(id, k.MAC)
	}
	t.setFailure("FDBEntry "+k.Name(), nil)
}

func (t *tables) setNeighbor(k model.Key, n *model.Binding) {
	if id, ok := t.ids[k.Network]; ok {
		t.setFailure("Neighbor "+k.Name(), t.SetNeighbor(id, table.NeighborEntry{
			IP: k.IP.Addr(), MAC: n.MAC, Static: n.Static,
			Router: n.Router == model.RouterYes, RouterKnown: n.Router != model.RouterUnknown,
		}))
	}
}

func (t *tables) dropNeighbor(k model.Key) {
	if id, ok := t.ids[k.Network]; ok {
		t.DeleteNeighbor(id, k.IP.Addr())
	}
	t.setFailure("Neighbor "+k.Name(), nil)
}

// portUp adds an attached port to the forwarding tables. It also adds the FDB entries that refer to the
// port's endpoint.
func (t *tables) portUp(key model.EndpointKey, p table.Port) {
	t.ports[key] = p
	if id, ok := t.ids[t.state.Endpoints[key].Network]; ok {
		p.Network = id
	}
	err := t.SetPort(p)
	t.setFailure("port of NetworkEndpoint "+key.String(), err)
	for k := range t.bound[key] {
		if e := t.state.FDB[k]; e != nil {
			t.setFDB(k, e)
		}
	}
}

// portDown removes a port and the FDB entries that refer to it from the tables.
func (t *tables) portDown(key model.EndpointKey) {
	p, ok := t.ports[key]
	if !ok {
		return
	}
	delete(t.ports, key)
	for k := range t.bound[key] {
		if e := t.state.FDB[k]; e != nil {
			t.setFDB(k, e)
		}
	}
	t.DeletePort(p.ID)
	t.setFailure("port of NetworkEndpoint "+key.String(), nil)
}
