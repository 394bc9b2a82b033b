// SPDX-License-Identifier: Apache-2.0

package tables

import (
	"errors"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
)

// Replaced holds the values that a change of the desired state has replaced or deleted. It has only the kinds
// of objects whose previous value a manager needs.
type Replaced struct {
	FDB, Neighbors map[model.Key]*model.Binding
}

// Apply writes a change of the desired state into the table builder. It processes deletions first, so that an
// ID or address that moves from one object to another is free when the second object is added.
func (t *Tables) Apply(d model.Delta) Replaced {
	replaced := Replaced{FDB: map[model.Key]*model.Binding{}, Neighbors: map[model.Key]*model.Binding{}}
	for k, v := range d.Neighbors {
		old, ok := t.state.Neighbors[k]
		if ok {
			replaced.Neighbors[k] = old
		}
		if ok && v == nil {
			t.dropNeighbor(k)
		}
	}
	for k, v := range d.FDB {
		old, ok := t.state.FDB[k]
		if !ok {
			continue
		}
		replaced.FDB[k] = old
		if v == nil || v.Endpoint.EndpointKey != old.Endpoint.EndpointKey || v.Node != old.Node || v.Static != old.Static {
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
			t.builder.DeleteNode(name)
			delete(t.liveness, name)
			delete(t.pathMTUs, name)
			t.setFailure(nodeRef(name), nil)
		}
	}
	t.noteRules(&d)
	t.members.apply(&d, &t.state)
	t.countHosts(&d)
	t.state.Apply(d)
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
	t.updateLANRanges(&d)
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
	t.applyRules(&d)
	t.dirty = t.dirty || d.Len() > 0
	return replaced
}

func (t *Tables) setNetwork(n model.Network) {
	id := table.NetworkID(n.ID)
	old, had := t.ids[n.Name]
	n.Learning.Enabled = n.Learning.Enabled && t.config.Learns
	t.excludeNodes(&n)
	err := t.builder.SetNetwork(n)
	t.setFailure(NetworkRef(n.Name), err)
	if _, ok := errors.AsType[*table.NetworkConflictError](err); ok {
		return
	}
	t.ids[n.Name] = id
	t.changedRules[n.Name] = true
	if had && old == id {
		return
	}
	// The network is new or has a new ID, so add its policies, bindings and ports to the forwarding tables
	// under that ID.
	for _, p := range t.policies[n.Name] {
		t.setPolicy(n.Name, p)
	}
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
			t.SetPort(key, p)
		}
	}
}

// RefusesNetwork reports whether the tables have refused the latest version of a network. A conflict of only the
// gateway's MAC does not count, because the builder then sets the network and ignores the other FDB entry.
func (t *Tables) RefusesNetwork(name string) bool {
	err := t.failures[subject{object: NetworkRef(name)}]
	var conflict *table.NetworkConflictError
	return err != nil && (errors.As(err, &conflict) || !errors.Is(err, table.ErrConflict))
}

// dropNetwork removes a network and all its bindings from the tables. It is called when the network is
// deleted or gets a new ID. The bindings must be removed too, or they would block their MACs in the next
// network that gets the old ID. After a change of the ID, setNetwork adds the bindings again.
func (t *Tables) dropNetwork(name string, id table.NetworkID) {
	if m := t.members[name]; m != nil {
		for mac := range m.fdb {
			t.builder.DeleteFDB(id, mac)
		}
		for ip := range m.neighbors {
			t.builder.DeleteNeighbor(id, ip.Addr())
		}
	}
	for key := range t.policies[name] {
		t.builder.DeletePolicy(id, key)
	}
	t.dropRoster(name)
	t.builder.DeleteNetwork(id)
	delete(t.ids, name)
	t.setFailure(NetworkRef(name), nil)
}

func (t *Tables) setFDB(k model.Key, e *model.Binding) {
	local := e.Node == t.config.NodeName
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
	entry := table.FDBEntry{MAC: k.MAC, Segment: table.Segment(e.Segment), Static: e.Static}
	entry.Groups = e.Groups.Addresses()
	if e.Static {
		entry.Roles = e.Roles
		entry.AutoconfigureIPv6 = e.AutoconfigureIPv6
	}
	if local {
		p, attached := t.ports[e.Endpoint.EndpointKey]
		if !attached {
			// The MAC belongs to an endpoint of this node whose port is not attached, so the MAC is
			// unreachable. Remove its FDB entry from the tables, so that ARP and ND requests for its IP
			// addresses get no answer.
			t.builder.DeleteFDB(id, k.MAC)
			t.setFailure(fdbRef(k), nil)
			return
		}
		entry.Port = p.ID
	} else {
		entry.Node = e.Node
	}
	t.setFailure(fdbRef(k), t.builder.SetFDB(id, entry))
}

func (t *Tables) dropFDB(k model.Key, e *model.Binding) {
	delete(t.bound[e.Endpoint.EndpointKey], k)
	if len(t.bound[e.Endpoint.EndpointKey]) == 0 {
		delete(t.bound, e.Endpoint.EndpointKey)
	}
	if id, ok := t.ids[k.Network]; ok {
		t.builder.DeleteFDB(id, k.MAC)
	}
	t.setFailure(fdbRef(k), nil)
}

func (t *Tables) setNeighbor(k model.Key, n *model.Binding) {
	if id, ok := t.ids[k.Network]; ok {
		t.setFailure(neighborRef(k), t.builder.SetNeighbor(id, table.NeighborEntry{
			IP: k.IP.Addr(), MAC: n.MAC, Static: n.Static, Virtual: n.Virtual,
			Router: n.Router == model.RouterYes, RouterKnown: n.Router != model.RouterUnknown,
		}))
	}
}

func (t *Tables) dropNeighbor(k model.Key) {
	if id, ok := t.ids[k.Network]; ok {
		t.builder.DeleteNeighbor(id, k.IP.Addr())
	}
	t.setFailure(neighborRef(k), nil)
}
