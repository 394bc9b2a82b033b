// SPDX-License-Identifier: Apache-2.0

package learner

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"picot.dev/picot/internal/atomicfile"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/learning"
)

// The claims that the API server does not store yet are kept in a file, so that they survive an upgrade, a restart
// and a crash. The file exists only while there are such claims. A new agent starts its Learner after the old one
// has stopped.

// Most claims are stored within saveAfter, and never reach the file. It is written at most once per saveEvery.
const saveAfter, saveEvery = int64(200 * time.Millisecond), int64(time.Second)

// ClaimsPath returns the path of the file of claims in a run directory.
func ClaimsPath(dir string) string { return filepath.Join(dir, "learning.json") }

// savedClaim names its port by the endpoint, because a restart changes the IDs of ports. The UID is empty if the
// endpoint was not loaded yet. In the file, Time is the wall clock time in Unix nanoseconds.
type savedClaim struct {
	Endpoint model.EndpointRef
	learning.Claim
}

// load reads the claims of the previous agent.
func (l *Learner) load() {
	b, err := os.ReadFile(l.opts.ClaimsFile)
	if err == nil {
		err = json.Unmarshal(b, &l.inherited)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.inherited = nil
		l.log.Warn("hosts whose bindings the previous agent did not store are unknown until they send again", "file", l.opts.ClaimsFile, "error", err)
	}
	for i := range l.inherited {
		x := &l.inherited[i]
		x.Time = l.now.Mono - max(l.now.Wall*1000-x.Time, 0)
	}
	l.saved = slices.Clone(l.inherited)
}

// restore passes the inherited claims whose ports are known to the core, and discards those whose endpoint is gone.
func (l *Learner) restore() {
	if len(l.inherited) == 0 {
		return
	}
	known := map[model.EndpointKey]learning.Port{}
	for id, p := range l.ports {
		if l.portKnown(id) {
			known[p.Endpoint] = p
		}
	}
	l.inherited = slices.DeleteFunc(l.inherited, func(x savedClaim) bool {
		e, ok := l.endpoints[x.Endpoint.EndpointKey]
		if !ok || (x.Endpoint.UID != "" && x.Endpoint.UID != e.UID) {
			return ok || l.gate.source
		}
		p, ok := known[e.EndpointKey]
		if ok {
			x.Port = p.ID
			l.guarded(func() { l.core.Restore(x.Claim, l.now) })
		}
		return ok
	})
}

// saveSoon saves the claims if that is due, and otherwise plans it. Call it after each step.
func (l *Learner) saveSoon() {
	switch {
	case l.saveAt != 0 && l.now.Mono >= l.saveAt:
		l.saveAt = 0
		l.save()
	case l.saveAt == 0 && (l.core.HasUnstored() || len(l.early)+len(l.saved) > 0):
		l.saveAt = max(l.now.Mono+saveAfter, l.savedAt+saveEvery)
	}
}

// saveLast saves the claims when the agent stops, including those that still wait in the workers' queues.
func (l *Learner) saveLast() {
	const most = 64 * drainBatch // the workers may still run
	l.tick()
	l.readObservations(most)
	l.source.Signals().Drain(most, l.signal)
	l.save()
}

// save writes the file if the claims have changed.
func (l *Learner) save() {
	claims := l.core.Unstored()
	for _, o := range l.early {
		claims = append(claims, learning.Claim{Observation: o})
	}
	all := slices.Clone(l.inherited)
	for _, x := range claims {
		if p, ok := l.ports[x.Port]; ok {
			all = append(all, savedClaim{model.EndpointRef{EndpointKey: p.Endpoint, UID: l.endpoints[p.Endpoint].UID}, x})
		}
	}
	l.savedAt = l.now.Mono
	if l.opts.ClaimsFile == "" || slices.Equal(all, l.saved) {
		return
	}
	l.saved = all
	l.write(slices.Clone(all))
}

// write replaces the file with the claims, whose times it changes.
func (l *Learner) write(claims []savedClaim) {
	if len(claims) == 0 {
		l.saver.Remove(l.opts.ClaimsFile)
		return
	}
	for i := range claims {
		claims[i].Time += l.now.Wall*1000 - l.now.Mono
	}
	l.saver.Save(l.opts.ClaimsFile, claims)
}

func newSaver(log *slog.Logger) *atomicfile.Saver {
	return atomicfile.NewSaver(atomicfile.Options{}, log,
		"if the agent restarts, hosts whose bindings are not stored yet are unknown until they send again")
}
