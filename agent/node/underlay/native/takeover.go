// SPDX-License-Identifier: Apache-2.0

package native

import (
	"errors"
	"fmt"
	"slices"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/underlay/uplink"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/xsk/xdp"
)

// CanReplace returns an error if a device that the old agent has not attached cannot be an uplink, or if the route
// to a node that the old agent reaches leaves by none of this agent's uplinks.
func (t *Transport) CanReplace(old *status.Status, _ uint16) error {
	if err := t.uplinks.CanReplace(old, t.config.Devices.CheckUplink); err != nil {
		return err
	}
	if err := t.checkRoutes(old); err != nil {
		return err
	}
	for _, d := range t.uplinks.All() {
		if _, exists := t.uplinks.Link(d); !exists || old.Uplink(d.Name) != nil {
			continue
		}
		if err := t.tryProgram(d); err != nil {
			return err
		}
	}
	return nil
}

// checkRoutes returns an error if this agent gives up the uplink by which the old agent reaches a node.
func (t *Transport) checkRoutes(old *status.Status) error {
	if t.uplinks.KeepsAll(old) {
		return nil
	}
	overUplink := func(h routes.Hop) bool {
		return slices.ContainsFunc(t.uplinks.All(), func(d uplink.Device) bool {
			l, _ := t.uplinks.Link(d)
			return l.Index == h.Link
		})
	}
	for _, reached := range old.ReachedNodes() {
		n := t.tables.State().Nodes[reached.Node]
		to, ok := t.target(&n)
		if !ok {
			continue
		}
		// Ignore errors of the route lookup. If this agent has another --mark than the old agent, the lookup
		// fails until this agent has installed its own policy rules.
		hops, err := t.config.Routes.Lookup(to, t.config.Owner.Mark)
		if err == nil && !slices.ContainsFunc(hops, overUplink) {
			l, _ := t.config.Routes.Link(hops[0].Link)
			return fmt.Errorf("--uplink %v: the route to node %s leads over %s: keep that device as an uplink until the route has moved",
				t.uplinks.Names(), n.Name, l.Name)
		}
	}
	return nil
}

// tryProgram attaches the XDP program to an uplink, and detaches it again. Only such an attempt shows whether the
// driver supports XDP.
func (t *Transport) tryProgram(d uplink.Device) error {
	trial := &attachment{Device: d}
	l, _ := t.uplinks.Link(d)
	err := t.takeProgram(trial, l, t.tables.Self(), 1)
	if err == nil {
		err = trial.program.Detach()
	}
	if err != nil {
		return t.attachFault(trial, err)
	}
	return nil
}

// Offer adds the uplinks to the inventory for a new agent.
func (t *Transport) Offer(inventory *manager.Inventory) {
	for _, x := range t.attachments {
		inventory.Uplinks = append(inventory.Uplinks, manager.OpenUplink{Device: x.Name, IfIndex: x.link.Index, ZeroCopy: t.config.ZeroCopy})
	}
}

// Release closes the handles of the uplinks' programs, which stay attached.
func (t *Transport) Release(takenOver bool) (err error) {
	for _, x := range t.attachments {
		if x.program == nil {
			continue
		}
		if !takenOver {
			// Restore any missing pins of the uplink's XDP program, because the kernel detaches an unpinned
			// program when the agent exits.
			if _, kept := x.program.Repair(); kept != nil && !errors.Is(kept, xdp.ErrLost) {
				t.config.Log.Error("cannot keep the XDP program attached after this agent ends", "device", x.Name, "error", kept)
			}
		}
		err = errors.Join(err, x.program.Close())
	}
	return err
}

// Inherit takes over the programs of the old agent's uplinks that this agent's settings allow.
func (t *Transport) Inherit(inventory manager.Inventory) {
	self := t.tables.Self()
	if self == nil {
		return
	}
	for i, old := range inventory.Uplinks[:min(len(inventory.Uplinks), len(t.attachments))] {
		x := t.attachments[i]
		if x.program != nil || !t.uplinks.Adopt(i, old) {
			continue
		}
		*x = attachment{Device: t.uplinks.All()[i]}
		l, _ := t.uplinks.Link(x.Device)
		d, err := t.config.Devices.Query(l.Index)
		if err == nil {
			err = t.takeProgram(x, l, self, d.Queues)
		}
		if err != nil {
			t.config.Log.Warn("uplink is attached from scratch", "device", old.Device, "error", err)
		}
	}
}

// TookOver closes the sockets of the uplinks that Inherit has not adopted. If the setting ZeroCopy has changed, the
// next Sync replaces the sockets of the others.
func (t *Transport) TookOver(inventory manager.Inventory) {
	otherMode := slices.ContainsFunc(inventory.Uplinks, func(u manager.OpenUplink) bool { return u.ZeroCopy != t.config.ZeroCopy })
	for _, x := range t.attachments {
		if x.program != nil {
			x.socketsLost = x.socketsLost || otherMode
			continue
		}
		if err := t.sockets.CloseUplink(x.Number); err != nil {
			t.config.Log.Warn("close leftover sockets", "uplink", x.Number, "error", err)
		}
	}
}

// Disinherit undoes Inherit.
func (t *Transport) Disinherit() (err error) {
	for _, x := range t.attachments {
		if x.program != nil {
			err = errors.Join(err, x.program.Close())
			x.program = nil
			x.link = linkmon.Link{}
		}
	}
	return err
}
