// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"errors"

	"picot.dev/picot/agent/kernel/memlimit"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/finding"
)

// This file handles the ports for which the agent's memory limit leaves no room.

// place chooses the worker and the frame memory of a port, and records a refusal for lack of memory.
func (m *Manager) place(a *port) (fastpath.Place, error) {
	place := m.sockets.Place
	if a.wasOpen {
		place = m.sockets.PlaceAgain
	}
	at, err := place()
	if errors.Is(err, memlimit.ErrNoRoom) {
		m.noMemory = err
	}
	return at, err
}

// recheckMemory ends a refusal and retries the refused ports once there is room. The kernel sends no event for that.
func (m *Manager) recheckMemory() {
	if m.noMemory == nil {
		return
	}
	if _, err := m.sockets.Place(); errors.Is(err, memlimit.ErrNoRoom) {
		m.dirty = m.dirty || err.Error() != m.noMemory.Error() // the finding names the current limit
		m.noMemory = err
		return
	}
	m.noMemory, m.dirty = nil, true
	for _, f := range m.retry {
		f.RetrySoon()
	}
}

// memoryFindings returns one finding for all refused ports. It outlasts their endpoints, which the CNI plugin deletes
// after each attempt.
//
// The agent stays ready unless a running workload has lost its port. Kubernetes ends an unready pod before it starts
// the next one, so the rollout of a higher limit would otherwise interrupt all other ports.
func (m *Manager) memoryFindings() finding.List {
	refusal, severity := m.noMemory, finding.Problem
	for name, f := range m.retry {
		if !errors.Is(f.Err(), memlimit.ErrNoRoom) {
			continue
		}
		if refusal == nil {
			refusal = f.Err()
		}
		if a := m.attached[name]; a != nil && a.wasOpen {
			severity = finding.Unready
		}
	}
	if refusal == nil {
		return nil
	}
	return finding.List{m.outOfMemory(refusal, severity)}
}

func (m *Manager) outOfMemory(refusal error, severity finding.Severity) finding.Finding {
	return finding.Finding{
		Code: finding.MemoryLimitReached, Object: finding.Node(m.config.NodeName), Severity: severity,
		Cause:  oneLine(refusal) + " for another port",
		Remedy: "raise the limit (" + memlimit.Setting + "), or move pods to other nodes",
	}
}
