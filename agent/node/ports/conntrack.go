// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"picot.dev/picot/agent/kernel/memlimit"
	"picot.dev/picot/agent/node/conntrackfile"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath/conntrack"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// This file gives each port that a policy selects a flow table, in the same snapshot as the policy.
//
// A port without policies tracks nothing, so that its frames cost nothing. That includes external ports, which no
// policy selects. After a port's first policy, an older connection continues while the rules of either direction allow
// it. Port numbers do not show which end opened it: an NFS client's port is below its server's.
//
// Flows do not migrate. Copying them would need the agent of the source node, and a live migration must work without
// that agent. The target node accepts possible replies for three hours instead (conntrack.Table.PickUp).

// flows is the state of a port's flow table.
type flows struct {
	table *conntrack.Table
	file  *conntrackfile.File // nil if the port has no table, or only a small one in memory
	owner flowOwner
	// failed holds the failed attempts to get a file, and is nil otherwise.
	failed  *manager.Backoff
	dormant bool // true if the port was dormant at the last check
	clean   bool // true if the port is known to have no file
}

// flowOwner identifies a workload. A device or a name may return for another one.
type flowOwner struct {
	key     model.EndpointKey
	network string
	mac     string
	segment uint32
	ifindex int
}

// trackFlows gives the ports the flow tables that their policies need. It removes the others unless "inheriting" is
// true, because the old agent still uses its files then.
func (m *Manager) trackFlows(now time.Time, want map[string]model.Endpoint, inheriting bool) {
	m.flowsDue = time.Time{}
	for name, a := range m.attached {
		e, ok := want[name]
		if !ok || e.EndpointKey != a.key || !a.closing.IsZero() {
			continue
		}
		if _, open := m.tables.Port(a.key); !open {
			continue
		}
		switch {
		case m.tables.Policies(a.key) != nil:
			m.track(now, a, &e, inheriting)
		case !inheriting:
			m.forgetFlows(a)
		}
		if a.flows.failed != nil {
			m.flowsDue = manager.Earliest(m.flowsDue, a.flows.failed.Due())
		}
		if a.entry.Flows != a.flows.table {
			a.entry.Flows = a.flows.table
			m.tables.SetPort(a.key, a.entry)
		}
	}
}

// track makes sure that the port has a table. If it cannot get a file, it gets a small table in memory meanwhile.
func (m *Manager) track(now time.Time, a *port, e *model.Endpoint, inheriting bool) {
	x := &a.flows
	// A workload that has been running may have connections. A new one must not get stray packets.
	running := a.wasOpen || !a.needsUp
	owner := flowOwner{e.EndpointKey, e.Network, e.MAC.String(), e.Segment, a.link.Index}
	if x.table != nil && x.owner != owner {
		m.forgetFlows(a)
		running = false
	}
	// A file that already exists has missed the flows of a port that has run without it.
	missed := running && (x.clean || x.failed != nil)
	x.owner, x.clean = owner, false
	if x.file == nil && (x.failed == nil || !now.Before(x.failed.Due())) {
		var err error
		x.file, err = m.openFlows(a, running, inheriting)
		if err == nil {
			x.table = x.file.Table
			x.failed = nil
			if missed {
				x.table.PickUp()
			}
		} else {
			m.trackInMemory(now, a, running, err)
		}
	}
	// The guest of a live migration brings its connections along, and its frames may arrive while its port is still dormant.
	if e.Standby || x.dormant {
		x.table.PickUp()
	}
	x.dormant = e.Standby
}

func (m *Manager) trackInMemory(now time.Time, a *port, running bool, cause error) {
	if a.flows.failed == nil {
		a.flows.failed = &manager.Backoff{}
		a.flows.table = conntrack.New(conntrack.FewWords)
		if running {
			a.flows.table.PickUp()
		}
	}
	a.flows.failed.Failed(now, cause)
}

// openFlows returns the port's file, and creates it if the port has no usable one.
func (m *Manager) openFlows(a *port, running, inheriting bool) (*conntrackfile.File, error) {
	boot, err := bootID()
	if err != nil {
		return nil, err
	}
	o := a.flows.owner
	// An agent of another version must compute the same text.
	owner := fmt.Sprintln(boot, o.key.Namespace, o.key.Name, o.network, o.mac, o.segment, o.ifindex)
	dir, device := conntrackfile.In(m.config.RunDir), a.link.Name
	f, err := dir.Open(device, owner)
	switch {
	case err == nil:
		return f, nil
	case errors.Is(err, conntrackfile.ErrOtherOwner) && !inheriting:
		running = false
	case errors.Is(err, conntrackfile.ErrUnusable):
		m.log.Warn("flow table is replaced; connections are picked up", "device", device, "error", err)
	case !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, conntrackfile.ErrOtherOwner):
		return nil, err
	}
	if !errors.Is(err, fs.ErrNotExist) {
		if err := dir.Remove(device); err != nil {
			return nil, err
		}
	}
	if m.engine != nil { // a new agent has none while it inherits ports
		if err := m.engine.CheckRoom(conntrackfile.Size); err != nil {
			return nil, err
		}
	}
	f, err = dir.Create(device, owner, running)
	if errors.Is(err, fs.ErrExist) {
		return dir.Open(device, owner) // the old agent has just got the same policy
	}
	return f, err
}

// forgetFlows removes the port's table and its file. If that fails, Sweep tries again.
func (m *Manager) forgetFlows(a *port) {
	if a.flows.clean {
		return
	}
	if a.flows.file != nil {
		m.unusedFlows = append(m.unusedFlows, a.flows.file)
	}
	a.flows = flows{clean: true}
	if err := conntrackfile.In(m.config.RunDir).Remove(a.link.Name); err != nil {
		m.leftover = true
		m.log.Error("remove flow table failed", "device", a.link.Name, "error", err)
	}
}

// releaseFlows frees the memory of the removed tables. The workers must have stopped using them.
func (m *Manager) releaseFlows() {
	for _, f := range m.unusedFlows {
		f.Release()
	}
	m.unusedFlows = nil
}

// flowFindings returns a finding for each port whose table is only in memory.
func (m *Manager) flowFindings() (list finding.List) {
	for _, a := range m.attached {
		if a.flows.failed == nil {
			continue
		}
		err := a.flows.failed.Err()
		remedy := "make room in " + m.config.RunDir + ", and make it writable"
		if errors.Is(err, memlimit.ErrNoRoom) {
			remedy = "raise the limit (" + memlimit.Setting + "), or move pods to other nodes"
		}
		list = append(list, finding.Finding{
			Code: finding.FlowTableSmall, Object: tables.PortRef(a.key), Severity: finding.Problem,
			Cause:  "its policies hold, but replies may be lost if it has more than a few hundred connections: " + oneLine(err),
			Remedy: remedy,
		})
	}
	return list
}
