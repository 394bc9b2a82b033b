// SPDX-License-Identifier: Apache-2.0

package nexthop

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"

	"picot.dev/picot/internal/atomicfile"
)

// The places of the next hops have a small file of their own, which the agent writes at each change. With it a router
// keeps its ticket when its agent restarts, and a new agent uses the active router from its first packet on.

// QueuePath returns the path of that file in a run directory.
func QueuePath(dir string) string { return filepath.Join(dir, "next-hops.json") }

// savedKey includes the MAC, so that a new host does not get the place of an earlier one with its address.
func savedKey(network string, h *nextHop) string {
	return network + " " + h.address.String() + " " + h.mac.String()
}

// Restore loads the places that the previous agent has saved. Call it just before the workers get their first tables,
// because that agent may still be running until then.
func (m *Manager) Restore() {
	path := QueuePath(m.config.RunDir)
	b, err := os.ReadFile(path)
	m.saved = nil
	if err == nil {
		err = json.Unmarshal(b, &m.saved)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.saved = nil
		m.log.Warn("cannot read the order of the next hops: an active router on this node may become a standby", "file", path, "error", err)
	}
	for name, x := range m.networks {
		for _, h := range x.all {
			m.restore(name, h)
		}
		n := m.tables.State().Networks[name]
		m.setNextHops(&n, x)
	}
}

// restore gives a next hop its saved place, if the first round has not run yet.
func (m *Manager) restore(network string, h *nextHop) {
	if p, ok := m.saved[savedKey(network, h)]; ok && m.rounds == 0 {
		h.place, h.restored = p, p.Ticket.valid()
	}
}

// save writes the places if they differ from the last ones.
func (m *Manager) save() {
	places := map[string]place{}
	for name, x := range m.networks {
		for _, h := range x.all {
			if h.place != (place{}) {
				places[savedKey(name, h)] = h.place
			}
		}
	}
	if maps.Equal(places, m.saved) {
		return
	}
	m.saved = places
	m.saver.Save(QueuePath(m.config.RunDir), places)
}

func newSaver(log *slog.Logger) *atomicfile.Saver {
	return atomicfile.NewSaver(atomicfile.Options{}, log,
		"cannot save the order of the next hops: if the agent restarts, an active router on this node may become a standby")
}

// Close leaves the file to the next agent.
func (m *Manager) Close() { m.saver.Close() }
