// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"context"
	"slices"
	"time"

	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/agent/manifests"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/model"
)

// OnDesired records a change of the desired state for the next Apply.
func (r *Reconciler) OnDesired(d model.Delta) {
	for name, n := range d.Networks {
		if old, ok := r.tables.state.Networks[name]; ok && n != nil && n.ID != old.ID {
			r.log.Warn("a Network's id changed: nodes with the old id do not reach this one; use the same id on all nodes", "network", name, "from", old.ID, "to", n.ID)
		}
	}
	r.announcer.onDesired(time.Now(), d)
	began := time.Now()
	r.onSecrets(d.Secrets)
	r.peers.onDesired(d)
	r.tables.apply(d)
	if r.tables.dirty && r.changed.IsZero() {
		r.changed = began
	}
	r.ports.onDesired(d)
	r.externals.onDesired(d)
	if _, ok := d.Nodes[r.config.NodeName]; ok {
		r.ups.retrySoon()
		r.ups.survey.stale = true
	}
	r.ups.nodesChanged = r.ups.nodesChanged || len(d.Nodes) > 0
	r.nodes.onDesired(d)
}

// Restore loads the desired state from a checkpoint. The Reconciler removes nothing from the kernel until
// OnListed is called.
func (r *Reconciler) Restore(s model.State) {
	d := r.Admit(model.Diff(model.NewState(), s))
	r.peers.onDesired(d)
	r.tables.apply(d)
	r.externals.onDesired(d)
	r.markAll()
}

func (r *Reconciler) markAll() {
	r.ports.dirty, r.ups.dirty, r.nodes.dirty = true, true, true
	r.ups.nodesChanged, r.ups.survey.stale = true, true
}

// OnListed records that all objects have been listed from the API server or the manifests. The list may be
// stale. So if an object is missing from it, the agent waits for Config.SweepGrace before it removes what was
// set up in the kernel for that object.
func (r *Reconciler) OnListed() {
	if !r.listed {
		// Until now the desired state came from the checkpoint. The listed objects replace that state, so
		// forget which of its locators this agent has refused.
		clear(r.locators.refused)
	}
	r.listed, r.ports.keepUntil = true, time.Now().Add(r.config.SweepGrace)
}

// OnSource records the file and line of each object that comes from a manifest. It also records whether any
// object was rejected as invalid.
func (r *Reconciler) OnSource(positions map[model.Ref]manifests.Position, rejected bool) {
	r.ports.positions, r.rejected = positions, rejected
}

// OnLinks records changes of the kernel's network devices. It triggers route lookups only if the device is an
// uplink or leads to a next hop. Other devices come and go with every pod, which would cause too many
// lookups.
func (r *Reconciler) OnLinks(events []linkmon.Event) {
	r.ports.onLinks(events)
	r.externals.onLinks(events)
	r.ups.retrySoon()
	matters := func(l linkmon.Link) bool {
		return r.ups.onLink(l) || r.nodes.usesLink(l.Index)
	}
	if slices.ContainsFunc(events, func(e linkmon.Event) bool { return matters(e.Link) || matters(e.Old) }) {
		r.OnRoutes()
	}
}

// WatchRoutes sends on changed whenever the caller should call OnRoutes. It returns when ctx ends or the
// watch fails. Any goroutine may call it.
func (r *Reconciler) WatchRoutes(ctx context.Context, changed chan<- struct{}) error {
	return routes.Watch(ctx, nil, routes.Interest{Owner: r.config.Owner, Neighbor: r.nodes.resolver.Relevant, Prefix: r.locators.overlaps}, changed)
}

// OnRoutes records that the kernel's routes, addresses or neighbours have changed.
func (r *Reconciler) OnRoutes() {
	r.nodes.dirty, r.locators.stale, r.ups.survey.stale = true, true, true
	r.nodes.driver.Resync()
}

// OnPathMTU records a path MTU that the underlay reported in an ICMPv6 Packet Too Big message, or that the
// kernel refused a UDP packet as too long.
func (r *Reconciler) OnPathMTU(m walk.PathMTU) { r.nodes.onPathMTU(time.Now(), r.tables.last, m) }

// Refresh makes the following calls of Apply check all ports, uplinks and routes, to find changes for which
// the kernel sent no event.
func (r *Reconciler) Refresh() {
	r.ports.refresh()
	r.ups.refresh()
	r.udp.guards.checked = false
	r.OnRoutes()
}

// OnSocket marks the port or uplink of a failed socket for rebuilding. It ignores sockets whose device is
// only down, because the worker retries those by itself.
func (r *Reconciler) OnSocket(e fastpath.SocketEvent) {
	if e.State == fastpath.SocketDown {
		return
	}
	for name, p := range r.ports.attached {
		if e.Uplink < 0 && p.entry.ID.Index() == e.Port {
			r.log.Warn("socket lost", "device", name, "queue", e.Queue, "state", e.State.String())
			p.socketsLost = true
			r.ports.dirty = true
		}
	}
	for _, u := range r.ups.all {
		if u.number == e.Uplink && u.program != nil {
			r.log.Warn("socket lost", "device", u.name, "queue", e.Queue, "state", e.State.String())
			u.socketsLost = true
			r.ups.dirty = true
		}
	}
}

// OnUnpinned records that one of a device's BPF pins was removed. The next Apply then checks the port or
// uplink on that device.
func (r *Reconciler) OnUnpinned(device string) {
	if p := r.ports.attached[device]; p != nil {
		p.needsCheck, r.ports.dirty = true, true
	}
	for _, u := range r.ups.all {
		if u.name == device && u.program != nil {
			u.needsCheck, r.ups.dirty = true, true
		}
	}
}
