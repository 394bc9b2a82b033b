// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/lifecycle/restarts"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/manifests"
)

// followManifests sends each change of the manifests to the event loop until ctx ends.
func (a *Agent) followManifests(ctx context.Context) error {
	last, listed := model.NewState(), false
	var handled chan struct{} // that of the last update
	inEffect := func() *manifests.Accepted {
		if handled != nil {
			select {
			case <-handled:
			case <-ctx.Done():
			}
		}
		return a.manifests.inEffect.Load()
	}
	return manifests.Watch(ctx, a.config.Manifests, inEffect, func(s manifests.State, errs []manifests.Error) {
		// A directory that is missing at the start may be a mistake in the flag, or not be mounted yet.
		listed = listed || (s.Accepted != nil && !slices.Contains(s.Refused, a.config.Manifests))
		handled = make(chan struct{})
		u := update{
			delta: model.Diff(last, s.State), synced: listed, rejected: len(errs) > 0,
			positions: s.Positions, truncated: s.Cut, accepted: s.Accepted, handled: handled,
		}
		for _, e := range errs {
			f := e.Finding()
			if !listed && slices.Contains(s.Refused, e.File) {
				f.Severity = finding.Unready
			}
			u.findings = append(u.findings, f)
		}
		last = s.State
		send(ctx, a.desired, u)
	})
}

// StoredManifests returns the content of the manifests that the last agent with these settings accepted. It returns
// nil if there is none, or if another agent may have applied other content since.
func (c *Config) StoredManifests() (*manifests.Accepted, error) {
	// On a file system that has become read-only, the last agent could neither update nor remove the file.
	if c.storeOutdated() || errors.Is(unix.Access(c.StateDir, unix.W_OK), unix.EROFS) {
		return nil, nil
	}
	return c.manifestStore().Load()
}

func (c *Config) storeOutdated() bool {
	return !c.fromManifests() || restarts.ManifestsOutdated(c.RunDir)
}

func (c *Config) manifestStore() manifests.Store {
	return manifests.Store{Path: manifests.StorePath(c.StateDir, c.NodeName), Dir: c.Manifests}
}

// acceptedManifests tracks the content of the manifests that is in effect, and stores it for the next agent.
//
// The event loop writes the file before it applies a change, so the file never lacks a policy that is in effect. That
// also keeps two agents apart: a new agent writes only after its takeover, when the old agent's loop has ended.
type acceptedManifests struct {
	inEffect atomic.Pointer[manifests.Accepted] // any goroutine may read it
	latest   *manifests.Accepted                // that of the last update, which the deletion hold may delay
	store    manifests.Store
	outdated bool  // true if the file must not be used, and has not been replaced
	accepted bool  // true once this agent has put an update into effect
	owns     bool  // true once this agent has the node's ports
	failure  error // of the last write
}

// load starts with the content that the last agent stored.
func (m *acceptedManifests) load(c *Config) {
	m.store = c.manifestStore()
	m.outdated = c.storeOutdated()
	stored, err := c.StoredManifests()
	if err != nil {
		c.Log.Warn("the stored manifests are unusable: if a file is refused, the agent waits for its correction", "error", err)
	}
	m.inEffect.Store(stored)
}

// own lets this agent write the file.
func (m *acceptedManifests) own() {
	m.owns = true
	m.write()
}

// accept puts the latest content into effect. It reports whether the findings may have changed.
func (m *acceptedManifests) accept() bool {
	if m.latest == nil {
		return false
	}
	m.inEffect.Store(m.latest)
	m.accepted = true
	return m.write()
}

// retry repeats a write that has failed. It reports whether the findings may have changed.
func (m *acceptedManifests) retry() bool { return m.failure != nil && m.write() }

func (m *acceptedManifests) write() (findingsChanged bool) {
	failed := m.failure != nil
	switch {
	case !m.owns:
	case m.accepted:
		m.failure = m.store.Save(m.inEffect.Load())
	case m.outdated:
		m.failure = m.store.Remove()
	}
	return failed || m.failure != nil
}

func (m *acceptedManifests) findings() finding.List {
	if m.failure == nil {
		return nil
	}
	return finding.List{{
		Code: finding.ManifestsNotStored, Object: finding.File(m.store.Path), Severity: finding.Problem,
		Cause:  "the next agent cannot fall back on the last accepted content of a refused file: " + m.failure.Error(),
		Remedy: "make --state-dir writable, and free space there",
	}}
}
