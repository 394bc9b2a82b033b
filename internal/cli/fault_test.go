// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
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
	err := ErrorIn(model.Fault{Cause: "it is down", Remedy: "set it up"}, "start")
	if got := FormatFault("", AsFault(err)); got != "start: it is down\n    => set it up\n" {
		t.Errorf("a terminal gets %q", got)
	}
	var log strings.Builder
	PrintError(&log, "picot", err)
	if log.String() != "picot: start: it is down: set it up\n" {
		t.Errorf("a log gets %q", &log)
	}
}

func TestAFaultKeepsEveryWordOfAnError(t *testing.T) {
	down := model.Fault{Cause: "it is down", Remedy: "set it up"}
	found := finding.Finding{Object: finding.Node("a"), Cause: "it is used", Private: "by b", Remedy: "stop it"}
	for _, c := range []struct {
		err    error
		remedy string
	}{
		{down, down.Remedy},
		{found, found.Remedy},
		{errors.Join(nil, ErrorIn(ErrorIn(found, "node %s", "a"), "trace")), found.Remedy},
		{errors.Join(io.EOF, down), ""},
		{fmt.Errorf("%w, or wait", down), ""},
		{errors.New("it ends like an empty remedy: "), ""},
		{fmt.Errorf("%w, and so is b: set it up", down), ""},
	} {
		if got := AsFault(c.err); got.Error() != c.err.Error() || got.Remedy != c.remedy {
			t.Errorf("%q has the cause %q and the remedy %q, want the remedy %q", c.err, got.Cause, got.Remedy, c.remedy)
		}
	}
}

func TestErrorInWrapsAllItsErrors(t *testing.T) {
	err := ErrorIn(io.EOF, "%w on node %s", io.ErrNoProgress, "a")
	if !errors.Is(err, io.EOF) || !errors.Is(err, io.ErrNoProgress) {
		t.Errorf("%q hides one of its errors", err)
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
