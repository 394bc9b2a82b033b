// SPDX-License-Identifier: Apache-2.0

// Package udp is the underlay's half for the transport udp. It opens the node's UDP port, guards it against the node's
// NAT, and finds the kernel's route to each other node's address.
//
// It installs no rule, route or XDP program, and leaves the uplinks to the kernel.
//
// Only the agent's event loop may call a [Transport]. Package underlay documents the methods that both halves have.
// The functions that only make a finding have no state, and picot doctor calls them while no agent runs.
package udp

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/agent/node/underlay/uplink"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// Transport is this node's end of the UDP transport.
type Transport struct {
	config  manager.Config
	tables  *tables.Tables
	uplinks *uplink.Finder
	engine  *fastpath.Engine
	sockets device.Sockets

	// wanted is false only with manifests, until this node's SRv6Node has had an address.
	wanted bool
	// ipv4 and ipv6 are true while this node sends and receives packets of that address family.
	ipv4, ipv6 bool
	backoff    manager.Backoff
	closeAt    time.Time // the time at which to close the ports that are not wanted; zero if there are none
	guards     portGuards
	repairs    uint64 // how often the agent has restored a guard that another process had changed

	paths routes.PathCache
	trial addressTrial
}

// New returns a Transport, which changes nothing until Sync or LookUp is called.
func New(c manager.Config, t *tables.Tables, uplinks *uplink.Finder) *Transport {
	return &Transport{config: c, tables: t, uplinks: uplinks, wanted: c.Learns}
}

// RemoveFromKernel removes all that an agent with this transport leaves in the kernel when it ends.
func RemoveFromKernel(c manager.Config) error { return c.Devices.UnguardPortsExcept(nil) }

// Admit returns d unchanged. A locator appears only inside encrypted packets, so it cannot harm the node.
func (*Transport) Admit(d model.Delta, _ bool) model.Delta { return d }

// Refusals returns nothing, because Admit refuses nothing.
func (*Transport) Refusals() finding.List { return nil }

// OnUpdate records an event, and reports whether it gives Sync work.
func (t *Transport) OnUpdate(u *manager.Update) (due bool) {
	if d := u.DataPath; d != nil {
		t.engine = d.Engine
		t.sockets = d.Sockets
	}
	if self := u.Desired.Nodes[t.config.NodeName]; self != nil && len(self.Addresses) > 0 {
		t.wanted = true
	}
	if u.Refresh || u.NFTables {
		t.guards.Resync()
	}
	if u.Probe && t.engine != nil {
		t.engine.RepairFilters()
	}
	newAddress := u.Probe && t.reviewAddress(u.Now)
	return newAddress || t.guards.Due()
}

// Sync opens, guards and closes the ports. All paths must be looked up if the usable address families have changed.
func (t *Transport) Sync(now time.Time, _ bool) (next time.Time, lookUpAll bool) {
	hadIPv4, hadIPv6 := t.ipv4, t.ipv6
	t.open(now)
	t.closeUnwanted(now)
	next = manager.Earliest(t.backoff.Due(), t.closeAt)
	return manager.Earliest(next, t.guard(now)), t.ipv4 != hadIPv4 || t.ipv6 != hadIPv6
}

// Receives returns the node's addresses, port and key. It returns nil while the port is closed, because another
// process may have it only for a moment.
func (t *Transport) Receives(self *model.Node) *model.Receives {
	if !t.isOpen() {
		return nil
	}
	addresses := slices.DeleteFunc(t.addresses(self), func(a netip.Addr) bool { return !t.carries(a) })
	return &model.Receives{Transport: model.UDP, Addresses: addresses, UDPPort: t.config.UDPPort, PublicKey: t.config.PublicKey}
}

// Report adds the state and the counters of the UDP port, and says why the uplinks are not attached.
func (t *Transport) Report(s *status.Status) {
	s.Repairs += t.repairs
	for _, d := range t.uplinks.All() {
		switch row := s.Uplink(d.Name); {
		case row == nil:
		case t.isMissing(d):
			row.Error = t.uplinks.Missing(d).Cause
		default:
			row.Idle = "this node is set to udp"
		}
	}
	open := t.sockets.UDPSockets()
	if len(open) == 0 && t.backoff.Err() == nil {
		return
	}
	s.UDP = &status.Uplink{Device: status.UDPUplink, Up: t.isOpen(), Traffic: manager.Traffic(t.engine.UplinkCounters(t.engine.UDPUplink()))}
	if err := cmp.Or(t.backoff.Err(), t.guards.Err()); err != nil {
		s.UDP.Error = err.Error()
	}
	for _, sockets := range open {
		dropped, _ := sockets.Drops() // the status omits a counter that cannot be read
		s.UDP.Socket.RingFull += dropped
		s.UDP.Queues = len(sockets.Receive)
		if err := sockets.FilterError(); err != nil {
			s.UDP.Error = err.Error()
		}
	}
}

// CanReplace returns an error if this agent's uplinks, key or --udp-port would cut off a node that the old agent
// reaches.
func (t *Transport) CanReplace(old *status.Status, _ uint16) error {
	anyDevice := func(int) error { return nil }
	if err := t.uplinks.CanReplace(old, anyDevice); err != nil {
		return err
	}
	key := t.tables.Self().PublicKey
	for _, n := range old.ReachedNodes() {
		node, known := t.tables.State().Nodes[n.Node]
		if !known {
			continue
		}
		if n.Encrypted && !key.IsZero() && key != t.config.PublicKey {
			return fmt.Errorf("--state-dir holds another key than SRv6Node %s, so no node would accept this agent: "+
				"keep the running agent's directory, or set spec.publicKey to %s", t.config.NodeName, t.config.PublicKey)
		}
		// A node that publishes no port is assumed to use this node's port.
		if node.Receives == nil && !hasPort(n.NextHops[0], t.config.UDPPort) {
			return fmt.Errorf("--udp-port %d: node %s is reached at %s: keep that port, or stop all agents to change it",
				t.config.UDPPort, n.Node, n.NextHops[0])
		}
	}
	return nil
}

// Offer adds nothing: the data path offers the UDP sockets itself, and there is no program.
func (*Transport) Offer(*manager.Inventory) {}

// Release does nothing; see Offer.
func (*Transport) Release(bool) error { return nil }

// Inherit does nothing; see Offer.
func (*Transport) Inherit(manager.Inventory) {}

// TookOver does nothing; see Offer.
func (*Transport) TookOver(manager.Inventory) {}

// Disinherit does nothing; see Offer.
func (*Transport) Disinherit() error { return nil }
