// SPDX-License-Identifier: Apache-2.0

package source

import (
	"picot.dev/picot/internal/binding"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// Stored returns the stored state of a binding, and whether there is an object.
// binds is false for one that neither names an owner nor reserves an address.
func (s *Source) Stored(k Key) (b binding.Binding, binds, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k.Kind == v1alpha1.KindFDBEntry {
		if r := s.p.fdb.get(k.Network, k.MAC); r != nil {
			return *r.value.Binding(), r.binds, true
		}
		return binding.Binding{}, false, false
	}
	if r := s.p.neighbors.get(k.Network, k.IP); r != nil {
		return *r.value.Binding(), holds(r), true
	}
	return binding.Binding{}, false, false
}

// notifyStored passes a change of what is stored on; nil: nothing that binds. The first
// state in an epoch is passed even if it is the same: a writer may have written
// since the backup.
func (p *projection) notifyStored(k Key, old, now *binding.Binding, first bool) {
	switch {
	case now == nil:
		p.stored(k, *old, true)
	case old == nil || first || *old != *now:
		p.stored(k, *now, false)
	}
}

// reportAll reports a possible restore, and then every binding. While the watch was broken a write of
// this node may have been stored and undone. No list shows that, and the writer would wait for ever.
func (s *Source) reportAll() {
	if s.opts.Restored == nil || s.opts.Stored == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opts.Restored()
	for network, rows := range s.p.fdb.networks {
		for mac, r := range rows {
			if r.binds {
				s.opts.Stored(fdbKey(network, mac), *r.value.Binding(), false)
			}
		}
	}
	for network, rows := range s.p.neighbors.networks {
		for ip, r := range rows {
			if holds(r) {
				s.opts.Stored(neighborKey(network, ip), *r.value.Binding(), false)
			}
		}
	}
}

// KeyOf returns the key of a binding's object.
func KeyOf(k binding.Key) Key {
	if k.IsNeighbor() {
		return neighborKey(k.Network, k.IP.Addr())
	}
	return fdbKey(k.Network, k.MAC)
}

// Binding is the inverse of [KeyOf].
func (k Key) Binding() binding.Key {
	if k.Kind == v1alpha1.KindNeighbor {
		return binding.Neighbor(k.Network, packet.IPFromAddr(k.IP))
	}
	return binding.FDB(k.Network, k.MAC)
}
