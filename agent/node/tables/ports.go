// SPDX-License-Identifier: Apache-2.0

package tables

import (
	"iter"
	"maps"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
)

// NewPortID returns an unused port ID. The ID stays unused until ReservePort or SetPort gets it.
func (t *Tables) NewPortID() (table.PortID, error) { return t.builder.NewPortID() }

// ReservePort adds a port to which no FDB entry leads yet, so that no other port gets its index.
func (t *Tables) ReservePort(p table.Port) error {
	err := t.builder.SetPort(p)
	t.dirty = t.dirty || err == nil
	return err
}

// FreePort undoes ReservePort.
func (t *Tables) FreePort(id table.PortID) {
	t.builder.DeletePort(id)
	t.dirty = true
}

// SetPort adds an attached port to the forwarding tables. It also adds the FDB entries that refer to the
// port's endpoint.
func (t *Tables) SetPort(key model.EndpointKey, p table.Port) {
	// A port that outlives its endpoint keeps its policies.
	p.Member = t.ports[key].Member
	if e, ok := t.state.Endpoints[key]; ok {
		p.Member = memberOf(&e)
	}
	t.ports[key] = p
	if id, ok := t.ids[t.state.Endpoints[key].Network]; ok {
		p.Network = id
	}
	err := t.builder.SetPort(p)
	t.setPartFailure(PortRef(key), "port", err)
	for k := range t.bound[key] {
		if e := t.state.FDB[k]; e != nil {
			t.setFDB(k, e)
		}
	}
}

// DeletePort removes a port and the FDB entries that refer to it from the tables.
func (t *Tables) DeletePort(key model.EndpointKey) {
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
	t.builder.DeletePort(p.ID)
	t.setPartFailure(PortRef(key), "port", nil)
}

// Port returns the entry that SetPort got for an endpoint.
func (t *Tables) Port(key model.EndpointKey) (table.Port, bool) {
	p, ok := t.ports[key]
	return p, ok
}

// Ports yields the entries that SetPort got, by endpoint.
func (t *Tables) Ports() iter.Seq2[model.EndpointKey, table.Port] { return maps.All(t.ports) }

// Bound returns the keys of the FDB entries that belong to an endpoint of this node. The caller must not change them.
func (t *Tables) Bound(key model.EndpointKey) map[model.Key]bool { return t.bound[key] }
