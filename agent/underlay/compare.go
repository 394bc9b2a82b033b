// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk/xdp"
)

// This file compares a new agent with the running agent before the running agent stops. Only paths that currently
// work are compared, so a new agent may always replace a broken one.

// CanReplace implements [manager.Takeover].
func (m *Manager) CanReplace(old *status.Status, function uint16) error {
	m.Find(time.Now())
	connected, generic := old.UDP != nil && old.UDP.Up, ""
	for _, u := range old.Uplinks {
		connected = connected || u.Up && u.Queues > 0
		if u.Mode == xdp.Generic.String() && m.ups.has(u.Device) && m.setting() == model.Native {
			generic = u.Device
		}
	}
	switch refusal, refused := m.ownRefusal(); {
	case generic != "" && !m.config.AllowGeneric:
		return fmt.Errorf("device %s has only generic XDP: set --allow-generic-xdp", generic)
	case !connected:
		return nil
	case refused:
		return refusal
	case m.tables.Self() == nil:
		return fmt.Errorf("SRv6Node %s is missing or rejected: correct it, or --manifests or --kubeconfig", m.config.NodeName)
	}
	if err := cmp.Or(m.checkTransports(old), m.checkUplinks(old), m.checkPaths(old, function)); err != nil {
		return err
	}
	return m.tryNewUplinks(old)
}

// checkTransports returns an error if this agent's --transport, --udp-port or key would cut off a node that the
// old agent reaches.
func (m *Manager) checkTransports(old *status.Status) error {
	for _, n := range old.Nodes {
		node, known := m.tables.State().Nodes[n.Node]
		if !known || !n.Alive || n.Transport == "" || n.Error != "" {
			continue
		}
		if m.setting() == model.UDP && n.Transport == string(model.Native) && n.Standby != string(model.UDP) {
			return fmt.Errorf("transport udp: only native SRv6 is known to reach node %s: run this version with the transport native "+
				"on all nodes first, give them addresses and public keys, and allow UDP port %d between them", n.Node, m.config.UDPPort)
		}
		if key := m.tables.Self().PublicKey; n.Encrypted && !key.IsZero() && key != m.config.PublicKey {
			return fmt.Errorf("--state-dir holds another key than SRv6Node %s, so no node would accept this agent: "+
				"keep the running agent's directory, or set spec.publicKey to %s", m.config.NodeName, m.config.PublicKey)
		}
		// A node that publishes no port is assumed to use this node's port.
		at := strings.Join(n.NextHops, ", ")
		if n.Transport == string(model.UDP) && node.Receives == nil && !strings.HasSuffix(at, fmt.Sprintf(":%d", m.config.UDPPort)) {
			return fmt.Errorf("--udp-port %d: node %s is reached at %s: keep that port, or stop all agents to change it", m.config.UDPPort, n.Node, at)
		}
	}
	return nil
}

func hasUplink(s *status.Status, name string) bool {
	return slices.ContainsFunc(s.Uplinks, func(u status.Uplink) bool { return u.Device == name })
}

func hasIdleUplink(s *status.Status, name string) bool {
	return slices.ContainsFunc(s.Uplinks, func(u status.Uplink) bool { return u.Device == name && u.Idle != "" })
}

// keepsUplinks reports whether this agent has all uplinks of the old agent.
func (m *Manager) keepsUplinks(old *status.Status) bool {
	return !slices.ContainsFunc(old.Uplinks, func(u status.Uplink) bool { return !m.ups.has(u.Device) })
}

// checkUplinks returns an error if a newly configured uplink is not a suitable device, or if this agent gives up
// an uplink while none of its own is up. For the UDP transport, any device that exists is suitable.
func (m *Manager) checkUplinks(old *status.Status) error {
	up := len(m.config.Uplinks) == 0
	for _, x := range m.ups.all {
		l, there := m.links.Lookup(x.name)
		up = up || l.Admin && l.Carrier
		var err error
		switch {
		case hasUplink(old, x.name) && (!hasIdleUplink(old, x.name) || !there) || !there && !x.selector.IsSet():
		case !there:
			err = fmt.Errorf("%w: correct the name; the running agent uses %s", device.ErrNoMatch, old.AllUplinks()[0].Device)
		case slices.ContainsFunc(old.Ports, func(p status.Port) bool { return p.Device == x.name }):
			err = errors.New("the device is a workload's port: give the device that leads to the other nodes")
		case m.setting() == model.Native:
			err = m.config.Devices.CheckUplink(l.Index)
		}
		if err != nil {
			return m.ups.describe(x, err)
		}
	}
	if !up && (len(old.Uplinks) == 0 || !m.keepsUplinks(old)) {
		return fmt.Errorf("--uplink %v: no uplink is up: set one up, or give another", m.config.Uplinks)
	}
	return nil
}

// checkPaths returns an error if this agent could not reach, through one of its uplinks, the nodes that the
// old agent reaches.
func (m *Manager) checkPaths(old *status.Status, function uint16) error {
	reached := map[string]bool{} // the value is true if the node is reached natively
	for _, n := range old.Nodes {
		if n.Alive && len(n.NextHops) > 0 && n.Error == "" {
			reached[n.Node] = n.Transport == string(model.Native)
		}
	}
	if len(reached) == 0 {
		return nil
	}
	if function != 0 && function != m.config.Function {
		return fmt.Errorf("--sid-function %#x: the other nodes use %#x: keep it, or stop all agents to change it", m.config.Function, function)
	}
	targets := m.targets(reached)
	if len(targets) == 0 {
		return errors.New("the SRv6Nodes of all other nodes are missing or rejected: correct them, or --manifests or --kubeconfig")
	}
	if m.setting() == model.UDP || m.keepsUplinks(old) {
		return nil // this agent needs no uplink, or keeps all those of the old agent, so the routes need no check
	}
	overUplink := func(h routes.Hop) bool {
		return slices.ContainsFunc(m.ups.names(), func(name string) bool { return m.links.Get(name).Index == h.Link })
	}
	for _, name := range slices.Sorted(maps.Keys(targets)) {
		// Ignore errors of the route lookup. If this agent has another --mark than the old agent, the lookup
		// fails until this agent has installed its own policy rules.
		hops, err := m.config.Routes.Lookup(targets[name], m.config.Owner.Mark)
		if err == nil && reached[name] && !slices.ContainsFunc(hops, overUplink) {
			l, _ := m.config.Routes.Link(hops[0].Link)
			return fmt.Errorf("--uplink %v: the route to node %s leads over %s: keep that device as an uplink until the route has moved", m.ups.names(), name, l.Name)
		}
	}
	return nil
}

// tryNewUplinks returns an error if native SRv6 cannot start on an uplink that the old agent has not attached.
func (m *Manager) tryNewUplinks(old *status.Status) error {
	for _, x := range m.ups.all {
		var err error
		switch _, there := m.links.Lookup(x.name); {
		case !there || m.setting() == model.UDP:
		case !hasUplink(old, x.name):
			err = m.tryProgram(x)
		case hasIdleUplink(old, x.name):
			err = m.checkIdleUplink(x)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkIdleUplink looks for obstacles to native SRv6 on a device that carries the old agent's UDP packets. It
// leaves the device unchanged, because attaching XDP resets many cards.
func (m *Manager) checkIdleUplink(x *uplink) error {
	l := m.links.Get(x.name)
	if l.Up && !m.ups.survey.hasIPv6(l) {
		return WithoutIPv6(x.name)
	}
	if err := m.config.Devices.CheckQueues(l.Index, m.config.Queues[x.number]); err != nil {
		return m.ups.attachFault(x, err)
	}
	if check := m.config.CheckUplinkMemory; check != nil {
		if err := check(); err != nil {
			return m.ups.attachFault(x, err)
		}
	}
	programs, _ := m.config.Devices.Attached() // after an error, the trial of this agent finds a foreign program
	if programs[l.Index] != 0 && !m.ups.wasPinned(x.name) {
		return m.tryProgram(x) // the attempt fails, and its error describes the foreign program
	}
	return nil
}

// tryProgram attaches the XDP program to an uplink, and detaches it again. Only such an attempt shows whether the
// driver supports XDP.
func (m *Manager) tryProgram(x *uplink) error {
	trial := *x
	err := m.ups.takeProgram(&trial, m.links.Get(x.name), m.tables.Self(), 1)
	if err == nil {
		err = trial.program.Detach()
	}
	if err != nil {
		return m.ups.attachFault(x, err)
	}
	return nil
}
