// SPDX-License-Identifier: Apache-2.0

package bridge

import (
	"net"
	"slices"

	"picot.dev/picot/gateway/openflow"
)

// difference is a planned update of a bridge. It holds the flow changes to write, and the set of picot's
// flows that the bridge will have afterwards.
type difference struct {
	changes Changes
	placed  openflow.Set
}

// plan compares the flows of a bridge with picot's desired flows, and returns the changes to make. It never
// plans to replace another program's flow.
func plan(have State, desired openflow.Set) difference {
	var p difference
	own := make(map[openflow.Key]openflow.Flow, len(have.Own))
	for _, f := range have.Own {
		own[f.Key()] = f
	}
	foreign := make(map[openflow.Key]openflow.Flow, len(have.Foreign))
	for _, f := range have.Foreign {
		foreign[f.Key()] = f
	}
	p.changes.StoodDown = steered(have.Foreign, desired)
	if p.changes.StoodDown {
		desired = nil // another program already suppresses ARP and NDP flooding, so picot installs no flows
	}
	for _, f := range desired {
		if theirs, held := foreign[f.Key()]; held {
			if theirs.Actions != f.Actions {
				p.changes.Held = append(p.changes.Held, f)
			}
			continue
		}
		p.placed = append(p.placed, f)
		switch ours, there := own[f.Key()]; {
		case !there:
			p.changes.Added = append(p.changes.Added, f)
		case ours != f:
			p.changes.Replaced = append(p.changes.Replaced, f)
		}
		delete(own, f.Key())
	}
	// Delete picot's flows that are no longer desired. Iterate over the slice instead of the map, so that the
	// deletions always have the same order.
	for _, f := range have.Own {
		if _, stale := own[f.Key()]; stale {
			p.changes.Deleted = append(p.changes.Deleted, f)
		}
	}
	p.changes.Deleted.Sort()
	return p
}

// steered reports whether another program has installed a flow that sends unicast ARP or NDP to a router.
// Such a flow counts only if it matches the same destination MAC as one of picot's desired ARP and NDP flows.
func steered(foreign, desired openflow.Set) bool {
	macs := map[openflow.Match]bool{}
	for _, f := range desired {
		if openflow.Steering(f) {
			macs[f.Match.Destination()] = true
		}
	}
	return slices.ContainsFunc(foreign, func(f openflow.Flow) bool { return openflow.Steering(f) && macs[f.Match.Destination()] })
}

// Steered reports whether another program has installed a flow that sends the ARP or NDP packets addressed to
// mac to a single gateway router.
func (s State) Steered(mac net.HardwareAddr) bool {
	return slices.ContainsFunc(s.Foreign, func(f openflow.Flow) bool { return openflow.Steering(f) && f.Match.Has(openflow.EthDst(mac)) })
}

// SuppressedByOther reports whether another program suppresses flooding on the bridge. Unlike Steered, it takes
// the routers' MAC address from picot's flows. If picot has no such flows, any MAC address counts.
func (s State) SuppressedByOther() bool {
	if slices.ContainsFunc(s.Own, openflow.Steering) {
		return steered(s.Foreign, s.Own)
	}
	return slices.ContainsFunc(s.Foreign, openflow.Steering)
}

// Blank reports whether other programs have no flows on the bridge, apart from the one default flow with
// which Open vSwitch starts. Such a table does not show who suppresses flooding.
func (s State) Blank() bool { return len(s.Foreign) <= 1 }

// requests returns the flow modifications that make the changes.
func (p difference) requests() [][]byte {
	var mods [][]byte
	for _, f := range p.changes.Deleted {
		mods = append(mods, openflow.DeleteRequest(f))
	}
	for _, f := range slices.Concat(p.changes.Replaced, p.changes.Added) {
		mods = append(mods, openflow.AddRequest(f))
	}
	return mods
}
