// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// State returns the desired state. The caller must not change it.
func (r *Reconciler) State() *model.State { return &r.tables.state }

// Self returns this node's SRv6Node, or nil.
func (r *Reconciler) Self() *model.Node {
	if n, ok := r.tables.state.Nodes[r.config.NodeName]; ok {
		return &n
	}
	return nil
}

// Snapshot returns the last published tables. A snapshot is immutable, so the caller may pass it to any
// goroutine.
func (r *Reconciler) Snapshot() *table.Snapshot { return r.tables.last }

// HashKey returns the secret key of the flow hash.
func (r *Reconciler) HashKey() packet.HashKey { return r.config.HashKey }

// NetworkID returns the ID that a network has in the tables.
func (r *Reconciler) NetworkID(name string) (table.NetworkID, bool) {
	id, ok := r.tables.ids[name]
	return id, ok
}

// UplinkNames returns the device name of each uplink, by uplink number.
func (r *Reconciler) UplinkNames() []string { return r.ups.names() }

// Port describes the device of one of this node's endpoints.
type Port struct {
	Endpoint model.EndpointKey
	ID       table.PortID // the port's ID in the forwarding tables; 0 if the port has no sockets
	Up       bool
	Error    string
}

// Ports returns the ports that are attached or wait for their device, by device name.
func (r *Reconciler) Ports() map[string]Port {
	all := make(map[string]Port, len(r.ports.attached))
	for device, endpoint := range r.ports.missing {
		all[device] = Port{Endpoint: endpoint, Error: r.ports.missingError(device).Error()}
	}
	for device, p := range r.ports.attached {
		one := Port{Endpoint: p.key, Up: !p.entry.Down}
		if p.sockets {
			one.ID = p.entry.ID
		}
		if b := r.ports.retry[device]; b != nil && b.err != nil {
			one.Error = b.err.Error()
		}
		all[device] = one
	}
	return all
}

// PortState is the state of an endpoint's port.
type PortState struct {
	// Device is the name of the port's device. It is empty if the port is not attached, and the field Why
	// then gives the reason.
	Device string
	Why    string
	// Open is true while the endpoint has a port that is not completely detached.
	Open bool
}

// PortStates returns the port state of each endpoint of this node. It includes deleted endpoints whose ports
// are not detached yet.
func (r *Reconciler) PortStates() map[model.EndpointKey]PortState {
	p := r.ports
	notes := map[model.EndpointKey]PortState{}
	for key, e := range p.tables.state.Endpoints {
		if e.Node != p.config.NodeName {
			continue
		}
		n := PortState{Why: "spec.interface is empty: waiting for the CNI plugin to set it"}
		if _, there := p.links[e.Interface]; there && p.attached[e.Interface] == nil && p.retry[e.Interface] == nil {
			// Report no state for an endpoint whose device exists but which the agent has not tried to attach
			// yet.
			continue
		}
		if e.Interface != "" {
			n.Why = "device " + e.Interface + " does not exist"
		}
		if b := p.retry[e.Interface]; b != nil && b.err != nil {
			n.Why = b.err.Error()
		}
		notes[key] = n
	}
	for device, x := range p.attached {
		if x.key.IsExternal() {
			continue
		}
		n := notes[x.key]
		n.Open = true
		if x.sockets && p.retry[device] == nil {
			n.Device, n.Why = device, ""
		}
		notes[x.key] = n
	}
	return notes
}
