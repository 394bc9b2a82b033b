// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"sync"
	"time"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/manifests"
)

// SetDataPath sets the engine that receives the sockets and the table snapshots.
func (n *Node) SetDataPath(d manager.DataPath) { n.update(manager.Update{DataPath: &d}) }

// Admit removes unsafe locators from a change, and returns the change to pass to OnDesired. Call it before each
// Apply, even with an empty change; see [underlay.Manager.Admit].
func (n *Node) Admit(d model.Delta) model.Delta { return n.underlay.Admit(d) }

// OnDesired records a change of the desired state for the next Apply.
func (n *Node) OnDesired(d model.Delta) {
	now := time.Now()
	for name, network := range d.Networks {
		if old, ok := n.State().Networks[name]; ok && network != nil && network.ID != old.ID {
			n.config.Log.Warn("a Network's id changed: nodes with the old id do not reach this one; use the same id on all nodes",
				"network", name, "from", old.ID, "to", network.ID)
		}
	}
	n.observer.Read() // while the names of deleted pods are still known
	n.update(manager.Update{Now: now, Desired: d, Replaced: n.tables.Apply(d)})
}

// Restore loads the desired state from a checkpoint. No manager removes anything from the kernel until OnListed is
// called.
func (n *Node) Restore(s model.State) { n.OnDesired(n.Admit(model.Diff(model.NewState(), s))) }

// OnListed records that all objects have been listed from the API server or the manifests.
func (n *Node) OnListed() { n.update(manager.Update{Listed: true}) }

// OnSource records the file and line of each object that comes from a manifest. It also records whether any
// object was rejected as invalid.
func (n *Node) OnSource(positions map[model.Ref]manifests.Position, rejected bool) {
	n.update(manager.Update{Source: &manager.Source{Positions: positions, Rejected: rejected}})
}

// OnLinks records changes of the kernel's network devices.
func (n *Node) OnLinks(events []linkmon.Event) {
	n.links.Apply(events)
	n.update(manager.Update{Links: events})
}

// WatchRoutes sends on changed whenever the caller should call OnRoutes. It returns when ctx ends or the
// watch fails. Any goroutine may call it.
func (n *Node) WatchRoutes(ctx context.Context, changed chan<- struct{}) error {
	return n.underlay.WatchRoutes(ctx, changed)
}

// OnRoutes records that the kernel's routes, addresses or neighbours have changed.
func (n *Node) OnRoutes() { n.update(manager.Update{Routes: true}) }

// OnTouched records that a device's settings or addresses may have changed.
func (n *Node) OnTouched(ifindex int) { n.update(manager.Update{Touched: ifindex}) }

// OnNFTables records that one of picot's nftables tables may have changed.
func (n *Node) OnNFTables() { n.update(manager.Update{NFTables: true}) }

// OnHandshakes records that the data path has received messages of handshakes.
func (n *Node) OnHandshakes() { n.update(manager.Update{Handshakes: true}) }

// OnGroupReports reads the workers' IGMP and MLD reports, and returns true if they need a call of Apply.
func (n *Node) OnGroupReports() bool { return n.groups.ReadReports(time.Now()) }

// OnFlows reads the workers' reports of flows. They need no call of Apply.
func (n *Node) OnFlows() { n.observer.Read() }

// OnSocket records that a socket has failed. It ignores sockets whose device is only down, because the worker
// retries those by itself.
func (n *Node) OnSocket(e fastpath.SocketEvent) {
	if e.State != fastpath.SocketDown {
		n.update(manager.Update{LostSocket: &e})
	}
}

// OnUnpinned records that one of a device's BPF pins was removed.
func (n *Node) OnUnpinned(device string) { n.update(manager.Update{Unpinned: device}) }

// Refresh makes the following calls of Apply check all ports, uplinks and routes, to find changes for which
// the kernel sent no event.
func (n *Node) Refresh() { n.update(manager.Update{Refresh: true}) }

// Probe starts the periodic checks. Call it every [manager.ProbeEvery], even while Apply cannot run yet. All managers
// share one netlink dump of the XDP programs. It is made only if a device may lack its program.
func (n *Node) Probe(now time.Time) {
	programs := sync.OnceValue(func() map[int]uint32 {
		// Ignore a failure to list the programs. The periodic refresh queries each device separately and reports errors.
		ids, _ := n.config.Devices.Attached()
		return ids
	})
	n.ports.Probe(programs)
	n.update(manager.Update{Now: now, Probe: true, Programs: programs})
}
