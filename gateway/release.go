// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"context"
	"errors"
	"slices"
	"time"

	db "picot.dev/picot/gateway/ovsdb"
	"picot.dev/picot/gateway/static"
	"picot.dev/picot/internal/finding"
)

// Release makes the bridges flood ARP and NDP again and removes picot's static bindings, so that the routers
// need no controller any more. Call it after Run has returned, or instead of Run.
//
// Unlike [Cleanup], Release keeps the copied bindings: with flooding, OVN updates and expires them like
// learned ones. Like Cleanup, it leaves the static bindings that another program has adopted.
func (c *Controller) Release(ctx context.Context) error {
	u := &cleanup{stopped: c, connectTimeout: connectTimeout}
	// If Run could never connect to the Open_vSwitch and northbound databases, wait only briefly for them.
	if c.ovs != nil && neverReached(c.ovs) && neverReached(c.nb) {
		u.connectTimeout = time.Second
	}
	return u.run(ctx, c.cfg)
}

func neverReached(d *db.DB) bool {
	return d.Stats().Sessions.Load() == 0 && !errors.Is(d.Err(), db.ErrNotConnected) && !errors.Is(d.Err(), context.Canceled)
}

// adoptedPorts returns the router ports whose static bindings another program has adopted. ovn-kubernetes does
// that when it suppresses flooding, but only on the default bridge.
//
// On other bridges it copies the bindings that its source learns. A source learns nothing about an address for
// which it has a static binding, so picot must remove its own there.
func (g *groups) adoptedPorts() map[string]bool {
	ports := map[string]bool{}
	for _, t := range g.Groups {
		if !g.foreign[t.Bridge] || !t.Default {
			continue
		}
		for _, m := range t.Members() {
			ports[m.Port] = true
		}
	}
	return ports
}

// withhold returns ops without the writes for routers whose static bindings another program has adopted.
// ovn-kubernetes adopts a row that it finds for its port and address, and does not write a deleted row again
// (go-controller, package macbinding). Only the rows of deleted routers are still removed.
//
// picot cannot know whether the other program maintains the rows, so it reports those that are out of date.
func (s *staticReconciler) withhold(g *groups, plan static.Input, ops []static.Op) []static.Op {
	if g == nil {
		return ops
	}
	theirs := g.adoptedPorts()
	for _, p := range plan.Ports {
		if p.Role == static.Gone {
			delete(theirs, p.Name)
		}
	}
	var left int64
	for _, r := range plan.Rows {
		if r.Ours && theirs[r.Port] {
			left++
		}
	}
	if s.left.Swap(left) == 0 && left > 0 {
		s.c.cfg.Log.Warn("static bindings of picot are left to the program that now suppresses flooding", "rows", left)
	}
	var problem finding.List
	withheld := func(op static.Op) bool { return theirs[op.Port] }
	// If static bindings are turned off, picot plans to remove every row, even a correct one. Report none then.
	if i := slices.IndexFunc(ops, withheld); i >= 0 && s.c.cfg.DisableUDNARPNDPFlood && g.useStatic {
		problem = failed(finding.GatewayBindingOutdated, finding.Node(s.c.cfg.Node),
			errors.New("a binding that picot left to another program does not match the Nodes"),
			"unless that program corrects it, run "+deleteCommand(ops[i].Port, ops[i].IP))
	}
	s.c.health.set("static bindings of another program", problem)
	return slices.DeleteFunc(ops, withheld)
}
