// SPDX-License-Identifier: Apache-2.0

package learner

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/internal/testkit"
)

func TestSavedClaims(t *testing.T) {
	// Each process has a monotonic clock of its own.
	learnerAt := func(path string, wall time.Time, mono time.Duration) *Learner {
		l := &Learner{log: slog.Default(), saver: newSaver(slog.Default())}
		l.opts.ClaimsFile = path
		l.now.Wall = wall.UnixMicro()
		l.now.Mono = int64(mono)
		return l
	}
	stopped := time.Unix(1_700_000_000, 0)
	claim := savedtest.Filled[savedClaim]()
	claim.Time = int64(57 * time.Second)
	path := ClaimsPath(t.TempDir())
	learnerAt(path, stopped, time.Minute).write([]savedClaim{claim})
	written, err := os.ReadFile(path)
	testkit.Must(t, err)
	savedtest.Check(t, "learning.json", written, func(data []byte) (any, error) {
		dir := t.TempDir()
		testkit.Must(t, os.WriteFile(filepath.Join(dir, "learning.json"), data, 0o600))
		l := learnerAt(ClaimsPath(dir), stopped.Add(5*time.Second), 20*time.Second)
		l.load()
		return l.inherited, nil
	})
}
