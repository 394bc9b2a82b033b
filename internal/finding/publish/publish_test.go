// SPDX-License-Identifier: Apache-2.0

package publish

import (
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// phase is a period during which a program's findings (reported problems) do not change.
type phase struct {
	lasts time.Duration
	list  finding.List
}

func TestFindingIsPublishedOnce(t *testing.T) {
	one := func(code finding.Code, s finding.Severity, cause, remedy string) finding.List {
		return finding.List{{Code: code, Object: finding.Node("n1"), Severity: s, Cause: cause, Remedy: remedy}}
	}
	problem := one(finding.NodeSilent, finding.Problem, "a", "b")
	start := one(finding.Starting, finding.Unready, "a", "b")
	invalid := func(cause string) finding.List { return one(finding.ObjectInvalid, finding.Problem, cause, "b") }
	var many finding.List
	for i := range 200 {
		many = append(many, finding.Finding{Object: finding.Node(strconv.Itoa(i)), Severity: finding.Problem})
	}
	const long = time.Minute
	for name, c := range map[string]struct {
		phases []phase
		levels string // the first letter of each log line's level
		events int
	}{
		"appears and clears": {[]phase{{long, problem}, {long, nil}}, "WI", 1},
		"brief":              {[]phase{{time.Second, problem}, {long, nil}}, "", 0},
		"brief gap":          {[]phase{{long, problem}, {time.Second, nil}, {long, problem}}, "W", 1},
		"comes back":         {[]phase{{long, problem}, {long, nil}, {long, problem}}, "WIW", 2},
		"another cause":      {[]phase{{long, problem}, {long, one(finding.NodeSilent, finding.Problem, "c", "b")}}, "W", 1},
		"another remedy":     {[]phase{{long, problem}, {long, one(finding.NodeSilent, finding.Problem, "a", "c")}}, "WW", 2},
		"another mistake":    {[]phase{{long, invalid("line 9: mtu")}, {long, invalid("line 10: mtu")}, {long, invalid("line 10: id")}}, "WW", 2},
		"gets worse":         {[]phase{{long, problem}, {long, one(finding.NodeSilent, finding.Unready, "a", "b")}}, "WE", 2},
		"outlives its Event": {[]phase{{time.Hour, problem}}, "W", 3},
		"note":               {[]phase{{long, one(finding.VersionsDiffer, finding.Note, "a", "b")}}, "I", 0},
		"without an Event":   {[]phase{{long, one(finding.APIUnreachable, finding.Problem, "a", "b")}}, "W", 0},
		"ordinary start":     {[]phase{{20 * time.Second, start}, {long, nil}}, "", 0},
		"start that hangs":   {[]phase{{long, start}}, "E", 1},
		"Events are limited": {[]phase{{long, many}}, strings.Repeat("W", len(many)), 78},
	} {
		var log strings.Builder
		events := 0
		levels := ""
		now := time.Now()
		p := New(Options{
			Log: slog.New(slog.NewTextHandler(&log, nil)), Starting: []finding.Code{finding.Starting},
			Event: func(finding.Finding) { events++ }, NoEvent: func(f finding.Finding) bool { return f.Code == finding.APIUnreachable },
		})
		for _, x := range c.phases {
			for end := now.Add(x.lasts); now.Before(end); now = now.Add(pollEvery) {
				p.update(t.Context(), now, x.list)
			}
		}
		for _, rest := range strings.Split(log.String(), "level=")[1:] {
			levels += rest[:1]
		}
		if levels != c.levels || events != c.events {
			t.Errorf("%s: levels %q and %d Events, want %q and %d", name, levels, events, c.levels, c.events)
		}
	}
}

func TestStallDoesNotUseUpTheGrace(t *testing.T) {
	for _, gap := range []time.Duration{pollEvery, 3 * time.Second, time.Minute} {
		published := false
		p := New(Options{Log: slog.New(slog.DiscardHandler), Event: func(finding.Finding) { published = true }})
		list := finding.List{{Object: finding.Node("n1"), Severity: finding.Problem}}
		now := time.Now()
		for watched := time.Duration(0); watched <= Grace; watched += pollEvery {
			p.update(t.Context(), now, list)
			if published != (watched == Grace) {
				t.Errorf("with polls %v apart, published is %t after %v of the grace", gap, published, watched)
			}
			now = now.Add(gap)
		}
	}
}

func TestOnlyTheLogHasPrivateNames(t *testing.T) {
	var log strings.Builder
	event := ""
	p := New(Options{Log: slog.New(slog.NewTextHandler(&log, nil)), Event: func(f finding.Finding) { event = f.Text() }})
	list := finding.List{{Object: finding.Node("n1"), Severity: finding.Problem, Cause: "taken", Private: "bank/db"}}
	began := time.Now()
	for age := time.Duration(0); age < time.Minute; age += pollEvery {
		p.update(t.Context(), began.Add(age), list)
	}
	if event != "taken" || !strings.Contains(log.String(), "bank/db") {
		t.Errorf("got the Event %q and the log %q", event, &log)
	}
}

func TestTenantsFindingsSuppressNoEventOfOthers(t *testing.T) {
	recorded := map[model.Ref]bool{}
	p := New(Options{Log: slog.New(slog.DiscardHandler), Event: func(f finding.Finding) { recorded[f.Object] = true }})
	var list finding.List
	for i := range 100 {
		web := model.Ref{Kind: "NetworkEndpoint", Namespace: fmt.Sprint("tenant", i), Name: "web"}
		list = append(list, finding.Finding{Code: finding.DuplicateAddress, Object: web, Severity: finding.Problem})
	}
	list = append(list, finding.Finding{Code: finding.NodeSilent, Object: finding.Node("node2"), Severity: finding.Problem})
	now := time.Now()
	p.update(t.Context(), now, list)
	p.update(t.Context(), now.Add(Grace), list)
	for _, object := range []model.Ref{list[0].Object, list[1].Object, finding.Node("node2")} {
		if !recorded[object] {
			t.Errorf("%v got no Event", object)
		}
	}
}
