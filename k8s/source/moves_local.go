// SPDX-License-Identifier: Apache-2.0

package source

import (
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/resolve"
)

// A guest that comes from another CNI plugin has no FDBEntry with an owner, against which other nodes could check a notice.
// So only its own node follows that move before it is stored. That connects the guest to the LAN and to the node's members.

// StartLocalMove makes the local endpoint e the owner of its MAC and its reserved addresses on this node, without the API
// server. That lasts until the FDBEntry has an owner, or until [Source.EndMove]. StartLocalMove does nothing if the
// entry has an owner already.
func (s *Source) StartLocalMove(e *resolve.Endpoint) {
	s.update(nil, func(p *projection) []Object {
		k := model.MACKey(e.Network, e.MAC)
		if b := bindingOrReservation(k, p.fdb.get(k)); b != nil && !e.HasReservation(k, b) {
			return nil
		}
		// The move names no entry, so the first one with an owner makes it void.
		m := &move{
			Key: k, Node: p.self, Segment: e.Segment,
			target: e.EndpointRef, profile: e.Profile, stored: &model.Binding{}, local: true,
		}
		s.startMove(m, 0)
		set := func(k model.Key, b *model.Binding) {
			b.Static = true
			b.Notice = true
			b.Node = p.self
			b.Endpoint = e.EndpointRef
			b.InstanceID = e.InstanceID
			p.ChangeBinding(k, func() { p.moves.overrides[k] = override{by: m, binding: b} })
		}
		n := p.State().Networks[e.Network]
		set(k, &model.Binding{Segment: e.Segment, Profile: e.Profile, Groups: e.Groups,
			Roles: e.BindingRoles(&n), AutoconfigureIPv6: e.Guest.AutoconfigureIPv6})
		for _, a := range e.Addresses {
			k := model.AddrKey(e.Network, a)
			if b := bindingOrReservation(k, p.neighbors.get(k)); b != nil && e.HasReservation(k, b) {
				set(k, &model.Binding{MAC: e.MAC})
			}
		}
		return nil
	})
}
