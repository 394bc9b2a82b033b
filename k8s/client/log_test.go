// SPDX-License-Identifier: Apache-2.0

package client

import (
	"io"
	"log/slog"
	"strings"
	"testing"
)

// client-go's verbosity 8 is never enabled, because it logs the bodies of responses, which may contain a Secret.
func TestBodiesAreNeverLogged(t *testing.T) {
	log := Quiet(slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{Level: slog.LevelDebug})))
	if !log.V(7).Enabled() || log.V(8).Enabled() {
		t.Errorf("verbosity 7 is enabled: %t, verbosity 8: %t; want only 7", log.V(7).Enabled(), log.V(8).Enabled())
	}
}

func TestErrorsOfClientGoAreLoggedOnlyAtLevelDebug(t *testing.T) {
	for level, want := range map[slog.Level]bool{slog.LevelDebug: true, slog.LevelInfo: false} {
		var out strings.Builder
		Quiet(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: level}))).Error(io.EOF, "Failed to watch")
		if (out.Len() > 0) != want {
			t.Errorf("at level %v the log is %q; want the error only at level debug", level, out.String())
		}
	}
}
