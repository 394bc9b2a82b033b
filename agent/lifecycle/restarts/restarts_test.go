// SPDX-License-Identifier: Apache-2.0

package restarts

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/internal/testkit"
)

func TestOnlyAnInterruptionCounts(t *testing.T) {
	now := time.Unix(1e9, 0).UTC()
	for events, want := range map[string]status.Restarts{
		"start":                           {},
		"takeover takeover":               {},
		"start takeover takeover":         {},
		"start stop start":                {AfterStop: 1},
		"start start start":               {AfterFailure: 2, LastFailure: now},
		"start start takeover stop start": {AfterFailure: 1, AfterStop: 1, LastFailure: now},
		"start stop start start":          {AfterFailure: 1, AfterStop: 1, LastFailure: now},
		"start stop takeover start":       {AfterFailure: 1, LastFailure: now}, // an agent that does not count ran in between
		"start start damage start":        {},
	} {
		dir := t.TempDir()
		var got status.Restarts
		for event := range strings.FieldsSeq(events) {
			var err error
			switch event {
			case "stop":
				err = Stopped(dir, got)
			case "damage":
				err = os.WriteFile(Path(dir), []byte(`{"afterStop": 7, "afterFailure": -1}`), 0o600)
			default:
				got, err = Started(dir, event == "takeover", now)
			}
			testkit.Must(t, err)
		}
		if got != want {
			t.Errorf("%s: got %+v, want %+v", events, got, want)
		}
	}
}

func TestUnsavedCountsAreReported(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "missing")
	if _, err := Started(dir, false, time.Now()); err == nil || !strings.Contains(err.Error(), Path(dir)) {
		t.Errorf("got %v, want an error that names the file", err)
	}
}

// The next agent may be of another build.
func TestSavedRestarts(t *testing.T) {
	savedtest.JSON(t, filepath.Base(Path("")), savedtest.Filled[record]())
}
