// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
	"slices"
	"time"

	"picot.dev/picot/agent/node/keys"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// This file calls the managers that implement [manager.Takeover].

func (n *Node) takeovers() (list []manager.Takeover) {
	for _, m := range n.managers {
		if t, ok := m.(manager.Takeover); ok {
			list = append(list, t)
		}
	}
	return list
}

// Inventory returns the open ports and uplinks that a new agent can take over.
func (n *Node) Inventory() (inv manager.Inventory) {
	for _, m := range n.takeovers() {
		m.Offer(&inv)
	}
	n.peers.Offer(&inv)
	return inv
}

// ClosePrograms closes the agent's handles of all XDP programs. The pins keep the programs attached. Set
// takenOver if a new agent has taken over the programs.
func (n *Node) ClosePrograms(takenOver bool) (err error) {
	for _, m := range n.takeovers() {
		err = errors.Join(err, m.Release(takenOver))
	}
	return err
}

// CanReplace returns an error if this agent's settings would interrupt traffic that the old agent forwards.
func (n *Node) CanReplace(old *status.Status, function uint16) error {
	for _, m := range n.takeovers() {
		if err := m.CanReplace(old, function); err != nil {
			return err
		}
	}
	return nil
}

// KeepsUplinks reports whether this agent has all uplinks of the old agent. Call it after CanReplace.
func (n *Node) KeepsUplinks(old *status.Status) bool { return n.underlay.KeepsUplinks(old) }

// Inherit adopts the old agent's ports and uplinks that are still desired and whose devices still exist. It runs the
// managers in reverse order, so that an external port which is no longer offered first frees its table index.
func (n *Node) Inherit(inv manager.Inventory) {
	for _, m := range slices.Backward(n.takeovers()) {
		m.Inherit(inv)
	}
	n.peers.Inherit(inv)
}

// TookOver closes those of the old agent's sockets that no manager has adopted.
func (n *Node) TookOver(inv manager.Inventory) {
	for _, m := range n.takeovers() {
		m.TookOver(inv)
	}
}

// Disinherit undoes Inherit after a takeover has failed.
func (n *Node) Disinherit() (err error) {
	for _, m := range n.takeovers() {
		err = errors.Join(err, m.Disinherit())
	}
	return err
}

// Sessions returns the sessions of the UDP transport for a new agent; see [keys.Manager.Offer].
func (n *Node) Sessions() []keys.Offered { return n.keys.Offer(time.Now()) }

// InheritSessions adopts the old agent's sessions. Call it after SetDataPath.
func (n *Node) InheritSessions(list []keys.Offered) { n.keys.Inherit(time.Now(), list) }

// Function returns the SRv6 function number that this agent uses. In a SID, this number follows the locator.
func (n *Node) Function() uint16 { return n.config.Function }

// Transport returns the setting --transport.
func (n *Node) Transport() model.Transport { return n.config.Transport }

// HashKey returns the secret key of the flow hash.
func (n *Node) HashKey() packet.HashKey { return n.config.HashKey }

// PortsLost returns the endpoints that have an open port in the old agent but are unknown to this agent.
func (n *Node) PortsLost(old *status.Status) []string { return n.ports.Lost(old) }

// ResolveNodes looks up the next hops of the other nodes for the first snapshot. Call it after SetDataPath.
func (n *Node) ResolveNodes() { n.underlay.ResolveNodes() }

// Compile returns the first snapshot of the tables, before the workers have started.
func (n *Node) Compile() *table.Snapshot {
	n.nexthop.Restore()
	return n.publish.First()
}

// CloseFiles leaves the state files of the managers to the next agent.
func (n *Node) CloseFiles() { n.nexthop.Close() }

// ReachesHalfOf reports whether half of the named nodes answer; see [peers.Manager.ReachesHalfOf].
func (n *Node) ReachesHalfOf(names []string) bool { return n.peers.ReachesHalfOf(names) }
