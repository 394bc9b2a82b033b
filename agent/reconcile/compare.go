// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk/xdp"
)

// This file compares a new agent with the running agent before the running agent stops. Only ports and paths
// that currently work are compared, so a new agent may always replace a broken one.

// Function returns the SRv6 function number that this agent uses. In a SID, this number follows the locator.
func (r *Reconciler) Function() uint16 { return r.config.Function }

// PortsLost returns the endpoints that have an open port in the old agent but are unknown to this agent. An
// endpoint may be in the result only briefly, because one of the two agents may not have seen its creation or
// deletion yet.
func (r *Reconciler) PortsLost(old *status.Status) (lost []string) {
	want := r.ports.wanted()
	for _, p := range old.Ports {
		_, there := r.ports.links[p.Device]
		if _, wanted := want[p.Device]; there && !wanted && len(p.Sockets) > 0 && p.Endpoint != model.ExternalEndpoint(p.Network).String() {
			lost = append(lost, p.Endpoint)
		}
	}
	return lost
}

// CanReplace returns an error if this agent's settings would interrupt traffic that the old agent forwards.
// The argument "function" is the old agent's --sid-function, or 0 if that is unknown. Call CanReplace after
// OnDesired and OnLinks, and before the first Apply.
func (r *Reconciler) CanReplace(old *status.Status, function uint16) error {
	if err := r.checkTransports(old); err != nil {
		return err
	}
	r.ups.find(time.Now(), r.Self())
	open, generic := 0, ""
	for _, p := range old.Ports {
		if len(p.Sockets) > 0 {
			open++
		}
	}
	connected := old.UDP != nil && old.UDP.Up
	for _, u := range old.Uplinks {
		connected = connected || u.Up && u.Queues > 0
		if u.Mode == xdp.Generic.String() && r.ups.has(u.Device) && !r.uplinksOptional() {
			generic = u.Device
		}
	}
	switch {
	case open > r.config.MaxPorts:
		return fmt.Errorf("--max-ports %d: the node has %d ports: raise it", r.config.MaxPorts, open)
	case generic != "" && !r.config.AllowGeneric:
		return fmt.Errorf("device %s has only generic XDP: set --allow-generic-xdp", generic)
	case !connected:
		return nil
	case r.ownRefusal() != "":
		return errors.New(r.ownRefusal())
	case r.Self() == nil:
		return fmt.Errorf("SRv6Node %s is missing or rejected: correct it, or --manifests or --kubeconfig", r.config.NodeName)
	}
	if err := r.checkUplinks(old); err != nil {
		return err
	}
	if err := r.checkPaths(old, function); err != nil {
		return err
	}
	return r.tryNewUplinks(old)
}

func hasUplink(s *status.Status, name string) bool {
	return slices.ContainsFunc(s.Uplinks, func(u status.Uplink) bool { return u.Device == name })
}

// uplinksOptional reports whether this agent would work without an attached uplink, by the UDP transport.
func (r *Reconciler) uplinksOptional() bool {
	self := r.Self()
	return r.config.Transport == model.UDP || self != nil && r.tables.hasSecret() && r.ups.udpCanServe(self)
}

// checkUplinks returns an error unless every newly configured uplink is a suitable device and at least one
// uplink is up. If the UDP transport can serve the node, any device that exists is suitable.
func (r *Reconciler) checkUplinks(old *status.Status) error {
	up := len(r.config.Uplinks) == 0
	for _, x := range r.ups.all {
		l, there := r.ports.links[x.name]
		up = up || l.Admin && l.Carrier
		var err error
		switch {
		case hasUplink(old, x.name) || !there && !x.selector.IsSet():
		case !there:
			err = fmt.Errorf("%w: correct the name; the running agent uses %s", device.ErrNoMatch, old.AllUplinks()[0].Device)
		case slices.ContainsFunc(old.Ports, func(p status.Port) bool { return p.Device == x.name }):
			err = errors.New("the device is a workload's port: give the device that leads to the other nodes")
		case !r.uplinksOptional():
			err = r.config.Devices.CheckUplink(l.Index)
		}
		if err != nil {
			return r.ups.describe(x, err)
		}
	}
	if !up {
		return fmt.Errorf("--uplink %v: no uplink is up: set one up, or give another", r.config.Uplinks)
	}
	return nil
}

// checkPaths returns an error if this agent could not reach, through one of its uplinks, the nodes that the
// old agent reaches.
func (r *Reconciler) checkPaths(old *status.Status, function uint16) error {
	reached := map[string]bool{}
	for _, n := range old.Nodes {
		if n.Alive && len(n.NextHops) > 0 && n.Error == "" {
			reached[n.Node] = true
		}
	}
	if len(reached) == 0 {
		return nil
	}
	if function != 0 && function != r.config.Function {
		return fmt.Errorf("--sid-function %#x: the other nodes use %#x: keep it, or stop all agents to change it", r.config.Function, function)
	}
	targets := r.nodes.targets(reached)
	if len(targets) == 0 {
		return errors.New("the SRv6Nodes of all other nodes are missing or rejected: correct them, or --manifests or --kubeconfig")
	}
	if r.uplinksOptional() || !slices.ContainsFunc(old.Uplinks, func(u status.Uplink) bool { return !r.ups.has(u.Device) }) {
		return nil // this agent needs no uplink, or keeps all those of the old agent, so the routes need no check
	}
	overUplink := func(h routes.Hop) bool {
		return slices.ContainsFunc(r.ups.names(), func(name string) bool { return r.ports.links[name].Index == h.Link })
	}
	for _, name := range slices.Sorted(maps.Keys(targets)) {
		// Ignore errors of the route lookup. If this agent has another --mark than the old agent, the lookup
		// fails until this agent has installed its own policy rules.
		hops, err := r.config.Routes.Lookup(targets[name], r.config.Owner.Mark)
		if err == nil && !slices.ContainsFunc(hops, overUplink) {
			l, _ := r.config.Routes.Link(hops[0].Link)
			return fmt.Errorf("--uplink %v: the route to node %s leads over %s: keep that device as an uplink until the route has moved", r.ups.names(), name, l.Name)
		}
	}
	return nil
}

// tryNewUplinks attaches the XDP program to each uplink that the old agent does not use, and detaches it
// again. Only such an attempt shows whether the driver supports XDP, and whether another XDP program is in
// the way.
func (r *Reconciler) tryNewUplinks(old *status.Status) error {
	for _, x := range r.ups.all {
		if _, there := r.ports.links[x.name]; !there || hasUplink(old, x.name) || r.uplinksOptional() {
			continue
		}
		trial := *x
		err := r.ups.takeProgram(&trial, r.ports.links[x.name], r.Self(), 1)
		if err == nil {
			err = trial.program.Detach()
		}
		if err != nil {
			return r.ups.describe(x, err)
		}
	}
	return nil
}

// newPortKnownAfter is the time that the other nodes get to read a changed UDP port from this node's SRv6Node.
const newPortKnownAfter = 10 * time.Second

// ReachesOneOf reports whether at least one of the named nodes has answered a probe. It also returns true if
// all of them are dead or deleted, because no answer can then be expected. As a side effect, it makes the
// next call of Probe include named nodes that have not been probed yet.
func (r *Reconciler) ReachesOneOf(names []string) bool {
	// After a change of --udp-port, the other nodes first answer to the old port, which is still open. Such
	// answers do not prove that a firewall lets packets reach the new port.
	var udpFrom time.Time
	if closeAt := r.udp.closeAt; !closeAt.IsZero() {
		udpFrom = closeAt.Add(newPortKnownAfter - udpLinger)
	}
	alive := false
	for _, name := range names {
		if n, ok := r.tables.state.Nodes[name]; !ok || n.Dead {
			continue
		}
		alive = true
		switch x := r.peers.all[name]; {
		case x == nil:
			r.peers.all[name] = &peer{}
		case x.native.short.answered > 0 || x.udp.answeredAt.After(udpFrom):
			return true
		case x.probed.IsZero() || x.udp.short.answered > 0:
			x.due = time.Time{}
		}
	}
	return !alive
}
