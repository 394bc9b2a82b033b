// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"time"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/agent/node/underlay/native"
	"picot.dev/picot/agent/node/underlay/udp"
	"picot.dev/picot/agent/node/underlay/uplink"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// chooseTransport is the only place that chooses between the two halves. It returns the half for --transport, and the
// function that removes all that an earlier agent with the other transport has left in the kernel.
func chooseTransport(c manager.Config, t *tables.Tables, uplinks *uplink.Finder, p Ports) (transport, func(manager.Config) error) {
	if c.Transport == model.Native {
		return native.New(c, t, uplinks, p.SweepAgain), udp.RemoveFromKernel
	}
	return udp.New(c, t, uplinks), native.RemoveFromKernel
}

// transport is the half of the underlay that depends on --transport.
type transport interface {
	uplink.Guide
	manager.Takeover

	// Admit removes the nodes that the transport must not use from a change. routesChanged is true if the kernel's
	// routes may have changed since the last call.
	Admit(d model.Delta, routesChanged bool) model.Delta
	// Refusals returns a finding for each SRv6Node that Admit has removed or changed.
	Refusals() finding.List

	// OnUpdate records an event, and reports whether it gives Sync work.
	OnUpdate(*manager.Update) (due bool)
	// Opening reports whether the next Sync may open sockets.
	Opening() bool
	// Sync opens and repairs this node's end of the transport. keep is true while a missing SRv6Node of this node may
	// be due to a stale list. Sync returns the time at which to call it again, and whether all paths must be looked up.
	Sync(now time.Time, keep bool) (next time.Time, lookUpAll bool)

	// LookUp asks the kernel about the given nodes, of which a deleted one is nil. If all is true, these are all other
	// nodes. LookUp returns the time at which to look up all nodes again, or zero.
	LookUp(now time.Time, nodes map[string]*model.Node, all bool) (next time.Time)
	// Path returns the path that the last LookUp has found to a node, and its fault. The fault is the zero value if
	// there is none, or if a fault of this node explains the missing next hops.
	Path(*model.Node) (tables.Path, finding.Finding)
	// UsesLink reports whether a path leaves by the device with this index.
	UsesLink(index int) bool
	// UsesNeighbor reports whether a path depends on an entry of the neighbour table. Any goroutine may call it.
	UsesNeighbor(routes.NeighborKey) bool

	// Receives returns the values to publish for this node, or nil if the published ones must stay.
	Receives(self *model.Node) *model.Receives
	// KnownAt returns the time from which the other nodes send to this agent's sockets, and not to those of the agent
	// that it has replaced. It is zero if that makes no difference.
	KnownAt() time.Time

	// Works reports whether this node's end can send to other nodes. If not, Findings has the reason.
	Works() bool
	// Findings returns the faults of this node's end. cutOff is the severity of a fault that leaves it without paths.
	Findings(cutOff finding.Severity) finding.List
	// ExplainSilence returns the fault of this node that explains why no other node answers, if there is one.
	ExplainSilence() (_ finding.Finding, found bool)
	// Report completes the rows of the uplinks.
	Report(*status.Status)
	// DescribeHop returns the text of a next hop for the status.
	DescribeHop(tables.Path, table.NextHop) string
}
