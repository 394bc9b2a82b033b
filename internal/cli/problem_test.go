// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestWrapNeverBreaksACommand(t *testing.T) {
	for _, x := range []struct{ before, command, after string }{
		{"read", "kubectl -n picot-system logs picot-agent-x7k2p -c agent;", "then correct the cause"},
		{"the details are in", "kubectl -n picot-system describe pod a", "and in its log"},
		{"", "ethtool -K eth0 gro on,", "at the peer"},
		{"check the next hop", "(ip -6 neigh),", "and the routes"},
		{"run", "picot show ports -o wide", ""},
	} {
		want := slices.Concat(strings.Fields(x.before), []string{x.command}, strings.Fields(x.after))
		if got := Wrap(x.before+" "+x.command+" "+x.after, 1); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAnErrorIsOneLineInALog(t *testing.T) {
	err := fmt.Errorf("start: %w", Problem{"it is down", "set it up"})
	if got := AsProblem(err).Format(""); got != "start: it is down\n    => set it up\n" {
		t.Errorf("a terminal gets %q", got)
	}
	var log strings.Builder
	PrintError(&log, "picot", err)
	if log.String() != "picot: start: it is down: set it up\n" {
		t.Errorf("a log gets %q", &log)
	}
}

func TestAVerboseRowIsOneLine(t *testing.T) {
	var rows Rows
	rows.Add("note", "%s", "a\nVERDICT b")
	var out strings.Builder
	if err := rows.Print(&out, true); err != nil || out.String() != "note  a; VERDICT b\n" {
		t.Errorf("got %q and the error %v", &out, err)
	}
}
