// SPDX-License-Identifier: Apache-2.0

// Package restarts counts how often a node's forwarding was interrupted because its agent ended.
//
// The counts are in a file in the run directory. They outlive a process, a container and a pod, so it does not matter
// who restarts the agent, and a restart between two scrapes of the metrics is not missed. Only the agent that owns the
// node's ports may call the functions that write the file.
package restarts

import (
	"encoding/json"
	"os"
	"path/filepath"
	"time"

	"picot.dev/picot/internal/atomicfile"
	"picot.dev/picot/internal/control/status"
)

// Path returns the path of the saved counts in a run directory.
func Path(runDir string) string { return filepath.Join(runDir, "restarts.json") }

// record is the content of the file.
type record struct {
	status.Restarts
	// Stopped is true if the last agent was asked to stop. An agent that fails cannot record anything.
	Stopped bool `json:"stopped"`
	// StoresManifests is true if the last agent left no outdated copy of the manifests in the state directory. An agent that
	// does not know of that copy also drops this field.
	StoresManifests bool `json:"storesManifests"`
}

// Started records that an agent has begun to forward, and returns the node's counts. A takeover is not a restart, and
// neither is the first start. The counts are valid even if the error reports that they were not saved.
func Started(runDir string, tookOver bool, now time.Time) (status.Restarts, error) {
	r, found := read(runDir)
	switch {
	case tookOver || !found:
	case r.Stopped:
		r.AfterStop++
	default:
		r.AfterFailure++
		r.LastFailure = now.UTC().Truncate(time.Second)
	}
	return r.Restarts, write(runDir, record{Restarts: r.Restarts, StoresManifests: true})
}

// Stopped records that the agent ends on request, and that no other agent has taken over.
func Stopped(runDir string, counts status.Restarts) error {
	return write(runDir, record{Restarts: counts, Stopped: true, StoresManifests: true})
}

// ManifestsOutdated reports whether the last agent since the node's boot may have applied manifests without storing them,
// as the agent of a rollback does.
func ManifestsOutdated(runDir string) bool {
	r, found := read(runDir)
	return found && !r.StoresManifests
}

// read treats a damaged file like a missing one, because counting must never prevent a start.
func read(runDir string) (r record, found bool) {
	text, err := os.ReadFile(Path(runDir))
	if err != nil || json.Unmarshal(text, &r) != nil {
		return record{}, false
	}
	return r, true
}

func write(runDir string, r record) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return atomicfile.Write(Path(runDir), text, atomicfile.Options{})
}
