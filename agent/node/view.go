// SPDX-License-Identifier: Apache-2.0

package node

import (
	"time"

	"picot.dev/picot/agent/node/observer"
	"picot.dev/picot/agent/node/ports"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// This file gives the rest of the agent read access to the facts that the managers own.

// State returns the desired state. The caller must not change it.
func (n *Node) State() *model.State { return n.tables.State() }

// Self returns this node's SRv6Node, or nil.
func (n *Node) Self() *model.Node { return n.tables.Self() }

// Snapshot returns the last published tables, which the caller may pass to any goroutine.
func (n *Node) Snapshot() *table.Snapshot { return n.tables.Last() }

// RefusesNetwork reports whether the tables have refused the latest version of a network.
func (n *Node) RefusesNetwork(name string) bool { return n.tables.RefusesNetwork(name) }

// NetworkID returns the ID that a network has in the tables.
func (n *Node) NetworkID(name string) (table.NetworkID, bool) { return n.tables.NetworkID(name) }

// UplinkNames returns the device name of each uplink, by uplink number.
func (n *Node) UplinkNames() []string { return n.tables.Uplinks() }

// Ports returns the ports that are attached or wait for their device, by device name.
func (n *Node) Ports() map[string]ports.Port { return n.ports.All() }

// PortStates returns the port state of each endpoint of this node.
func (n *Node) PortStates() map[model.EndpointKey]ports.State {
	states := n.ports.States()
	for key, why := range n.drops.Blocked() {
		if s := states[key]; s.Device != "" {
			s.Why = why
			states[key] = s
		}
	}
	return states
}

// Receives returns the values to publish in this node's SRv6Node, or nil if they are not known yet.
func (n *Node) Receives() *model.Receives { return n.underlay.Receives() }

// Handshaking reports whether the agent has just started and still lacks a session with a node.
func (n *Node) Handshaking() bool { return n.keys.Starting() }

// KnownNodes returns the number of nodes that have an SRv6Node.
func (n *Node) KnownNodes() int { return len(n.tables.State().Nodes) }

// PathProblems returns, by node, the fault that the probes have found.
func (n *Node) PathProblems() map[string]finding.Detail { return n.peers.PathProblems() }

// PathWarnings returns, by node, a finding that affects only some of the frames to that node.
func (n *Node) PathWarnings() map[string]finding.Detail { return n.peers.PathWarnings() }

// LastMinute returns the frame counts of the last minute for each device, and the total of the drops.
func (n *Node) LastMinute() ([]status.Recent, uint64) {
	list, dropped := n.drops.LastMinute()
	n.observer.NameSenders(list)
	return list, dropped
}

// RecentDrops returns the remembered drops that match a filter, oldest first. It fails if the filter's network is unknown.
func (n *Node) RecentDrops(f *status.Filter) ([]status.Flow, error) {
	return n.observer.Recent(f, time.Now()), n.observer.CheckNetwork(f)
}

// FollowFlows returns a Follower for the new flows that match a filter. The caller must close it.
func (n *Node) FollowFlows(f *status.Filter) *observer.Follower {
	return n.observer.Follow(f, time.Now())
}

// GroupMembers returns the members of the multicast groups in this node's networks.
func (n *Node) GroupMembers() []status.GroupMember { return n.groups.Members() }
