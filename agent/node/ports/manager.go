// SPDX-License-Identifier: Apache-2.0

// Package ports turns the devices of this node's endpoints into ports of the data path.
//
// It promises that a workload never reaches the node's network stack: a port's device is down, or closed by
// [device.Kernel.CloseToNode]. If it cannot close a port, it makes the agent exit. Its work has three steps in each pass:
//
//	Apply    detaches, attaches and repairs ports (sync.go, port.go, driver.go, felix.go, mtu.go, repair.go, conntrack.go)
//	BringUp  sets new devices up, once the workers have tables with their ports
//	Sweep    removes the pins and settings that no endpoint needs any more (stalepins.go, original_settings.go)
//
// Only the agent's event loop may call a [Manager].
package ports

import (
	"log/slog"
	"time"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/node/conntrackfile"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk/xdp"
)

// Manager attaches the devices that this node's endpoints name, and detaches all other ports.
type Manager struct {
	config  manager.Config
	kernel  device.Kernel
	sockets device.Sockets
	fanout  *xdp.Fanout
	engine  *fastpath.Engine
	tables  *tables.Tables
	links   manager.Links
	log     *slog.Logger

	attached map[string]*port             // the attached ports, by device name
	retry    map[string]*failure          // the retry state of failed ports, by device name
	missing  map[string]model.EndpointKey // the endpoints whose device does not exist, by device name
	// detached names the devices whose ports were detached although an endpoint still names them. Their files stay until
	// the endpoint goes, because the device may return with a port's settings.
	detached map[string]bool
	// unadopted names the endpoints' devices that an earlier agent has closed, and that
	// this agent has not taken over yet.
	unadopted map[string]bool
	source    manager.Source
	listed    bool // true once all objects have been listed from the API server or the manifests
	// keepUntil is the time until which a device stays closed and keeps its XDP program even if no endpoint names the device.
	// This delay is needed because the first list of endpoints may be stale.
	keepUntil time.Time
	// leftover is true if a cleanup is needed, because unused BPF pins or unused records of a device's
	// original settings may exist.
	leftover bool
	sweepAt  time.Time // the time of the next cleanup, or zero if nothing is left to remove
	sweepErr error     // the error of the last cleanup
	used     int       // the number of this node's endpoints whose device existed at the last call of sync
	// repairs counts the pins, XDP programs, XSKMAP entries and settings of ports that the agent restored after
	// another process changed them.
	repairs uint64
	// triedWhole is true once the agent has tested whether the kernel delivers whole packets over AF_XDP. If it does
	// not, kernelObstacle has the reason.
	triedWhole     bool
	kernelObstacle string
	// cannotLock is true once a port has shown that the kernel has no locked bridge ports.
	cannotLock bool
	// unusedFlows holds the removed flow tables that the workers may still use. flowsDue is the time of the next attempt
	// to create one, or zero.
	unusedFlows []*conntrackfile.File
	flowsDue    time.Time
	// noMemory is set from the refusal of a port until the memory limit leaves room for one.
	noMemory error
	// closeErr is set if a port could not be closed within the time limit manager.CloseWithin. The agent must then
	// exit.
	closeErr error
	// unfinished is true if the last Apply stopped attaching or detaching ports because it exceeded the time
	// limit AttachFor.
	unfinished bool
	dirty      bool
	next       time.Time // the time of the next retry, or zero
	synced     bool      // true if Apply had work in the current pass, so that BringUp may have work too
	// settingsChanged is like dirty, for the events that cannot make a pin unused, such as a new Network or binding.
	settingsChanged bool
	// mayFreePins is true if Apply had other work than that in the current pass, so that Sweep may have work too.
	mayFreePins bool
}

// New returns a manager that has no ports yet.
func New(c manager.Config, t *tables.Tables, links manager.Links) *Manager {
	return &Manager{
		config: c, kernel: c.Devices, fanout: xdp.NewFanout(c.MaxPorts), tables: t, links: links, log: c.Log,
		attached: map[string]*port{}, retry: map[string]*failure{}, detached: map[string]bool{},
		leftover: true, dirty: true,
	}
}

// OnUpdate implements [manager.Manager].
func (m *Manager) OnUpdate(u *manager.Update) {
	if d := u.DataPath; d != nil {
		m.engine = d.Engine
		m.sockets = d.Sockets
	}
	if u.Desired.Len() > 0 {
		m.onDesired(u.Desired)
	}
	if u.DataPath != nil || u.Probe || len(u.Desired.Felix) > 0 {
		m.findFelix()
	}
	if u.Listed {
		m.listed = true
		m.keepUntil = u.Now.Add(m.config.SweepGrace)
		m.dirty = true
	}
	if u.Source != nil {
		m.dirty = m.dirty || u.Source.Rejected != m.source.Rejected
		m.settingsChanged = true
		m.source = *u.Source
	}
	if len(u.Links) > 0 {
		m.onLinks(u.Now, u.Links)
	}
	if a := m.attached[u.Unpinned]; a != nil {
		a.needsCheck = true
		m.dirty = true
	}
	if u.Touched != 0 {
		m.onTouched(u.Now, u.Touched)
	}
	if u.Refresh {
		m.refresh()
	}
	if u.Probe {
		m.recheckMemory()
	}
	if u.Programs != nil {
		m.onPrograms(u)
	}
	if u.LostSocket != nil {
		m.onLostSocket(u.LostSocket)
	}
}

// Apply attaches, repairs and detaches ports. A new port's device stays down until BringUp.
func (m *Manager) Apply(now time.Time) manager.Result {
	m.mayFreePins = m.dirty || manager.Reached(now, m.next)
	m.synced = m.mayFreePins || m.settingsChanged
	m.settingsChanged = false
	if m.synced {
		m.next = m.sync(now)
		m.freeFanout()
	}
	return manager.Result{Next: m.next, Changed: m.synced, Unfinished: m.unfinished, Fatal: m.closeErr}
}

// onLinks marks the ports whose devices have changed, and retries them sooner if they have failed.
func (m *Manager) onLinks(now time.Time, events []linkmon.Event) {
	for _, e := range events {
		if a := m.attached[e.Link.Name]; a != nil {
			// onTouched limits how often picot takes its own veth out of a bridge.
			a.needsCheck = a.needsCheck || (e.Link.Master != a.link.Master && !device.IsOwnVeth(a.link))
			a.peerKnown = false
			a.awaitsUp = a.awaitsUp && !e.Link.Admin
		}
		if device.IsClosedBridge(e.Link) && e.Link.Admin {
			m.onTouched(now, device.AnyIndex) // the check of any member sets its bridge down
		}
		if b := m.retry[e.Link.Name]; b != nil {
			b.RetrySoon()
		}
	}
	m.dirty = true
}

// onDesired records that the desired state has changed, so the ports must be reconciled. A port that failed
// earlier is retried sooner if its endpoint or any network has changed.
func (m *Manager) onDesired(d model.Delta) {
	for _, e := range d.Endpoints {
		if e != nil && m.retry[e.Interface] != nil {
			m.retry[e.Interface].RetrySoon()
		}
	}
	if len(d.Networks) > 0 {
		for _, b := range m.retry {
			b.RetrySoon()
		}
	}
	m.dirty = m.dirty || len(d.Endpoints) > 0 || len(d.Nodes) > 0
	m.settingsChanged = true
}

// refresh schedules a check of every port. The checks are spread over the following calls of Apply.
func (m *Manager) refresh() {
	for _, a := range m.attached {
		a.needsCheck = true
	}
	m.dirty = true
}

// onLostSocket marks the port of a failed socket for rebuilding.
func (m *Manager) onLostSocket(e *fastpath.SocketEvent) {
	for name, a := range m.attached {
		if e.Uplink < 0 && a.entry.ID.Index() == e.Port {
			// A device is deleted whenever a pod ends. If its endpoint remains, that becomes a finding.
			if e.State != fastpath.SocketGone {
				m.log.Warn("socket lost", "device", name, "queue", e.Queue, "state", e.State.String())
			}
			a.socketsLost = true
			m.dirty = true
		}
	}
}
