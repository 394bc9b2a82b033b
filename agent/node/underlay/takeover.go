// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/internal/control/status"
)

// CanReplace implements [manager.Takeover].
func (m *Manager) CanReplace(old *status.Status, function uint16) error {
	m.Find(time.Now())
	connected := slices.ContainsFunc(old.AllUplinks(), func(u status.Uplink) bool { return u.Up && u.Queues > 0 })
	if !connected {
		return nil
	}
	if refusal, refused := m.ownRefusal(); refused {
		return refusal
	}
	if m.tables.Self() == nil {
		return fmt.Errorf("SRv6Node %s is missing or rejected: correct it, or --manifests or --kubeconfig", m.config.NodeName)
	}
	if err := m.checkClusterSettings(old, function); err != nil {
		return err
	}
	return m.transport.CanReplace(old, function)
}

// KeepsUplinks reports whether this agent has all uplinks of the old agent.
func (m *Manager) KeepsUplinks(old *status.Status) bool { return m.uplinks.KeepsAll(old) }

// checkClusterSettings returns an error if this agent differs from the nodes that the old agent reaches in a setting
// that all nodes must share, or if it knows none of these nodes.
func (m *Manager) checkClusterSettings(old *status.Status, function uint16) error {
	reached := old.ReachedNodes()
	isKnown := func(n status.Node) bool {
		_, known := m.tables.State().Nodes[n.Node]
		return known
	}
	switch {
	case len(reached) == 0:
		return nil
	case old.Transport != "" && old.Transport != string(m.config.Transport):
		return fmt.Errorf("--transport %s: the other nodes use %s: keep it, or %s", m.config.Transport, old.Transport, changeTransport)
	case function != 0 && function != m.config.Function:
		return fmt.Errorf("--sid-function %#x: the other nodes use %#x: keep it, or stop all agents to change it", m.config.Function, function)
	case !slices.ContainsFunc(reached, isKnown):
		return errors.New("the SRv6Nodes of all other nodes are missing or rejected: correct them, or --manifests or --kubeconfig")
	}
	return nil
}

// Offer implements [manager.Takeover].
func (m *Manager) Offer(inventory *manager.Inventory) { m.transport.Offer(inventory) }

// Release implements [manager.Takeover].
func (m *Manager) Release(takenOver bool) error { return m.transport.Release(takenOver) }

// Inherit implements [manager.Takeover].
func (m *Manager) Inherit(inventory manager.Inventory) {
	m.Find(time.Now())
	m.transport.Inherit(inventory)
}

// ResolveNodes looks up the paths to the other nodes, so that the first snapshot contains them. The manager must have
// its data path.
func (m *Manager) ResolveNodes() {
	now := time.Now()
	m.Find(now)
	m.lookUp(now)
}

// TookOver implements [manager.Takeover].
func (m *Manager) TookOver(inventory manager.Inventory) {
	m.transport.TookOver(inventory)
	m.startOver()
}

// Disinherit implements [manager.Takeover].
func (m *Manager) Disinherit() error {
	m.startOver()
	return m.transport.Disinherit()
}

// KnownAt returns the time from which the other nodes send to this agent's sockets. After a change of --udp-port they
// first answer to the old port, which is still open. The result is zero if there is no old port.
func (m *Manager) KnownAt() time.Time { return m.transport.KnownAt() }
