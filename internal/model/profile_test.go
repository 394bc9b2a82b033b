// SPDX-License-Identifier: Apache-2.0

package model

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

func TestProfileIsWholeOrUnknown(t *testing.T) {
	many := func(n int, value string) map[string]string {
		labels := map[string]string{}
		for i := range n {
			labels[fmt.Sprint("k", i)] = value
		}
		return labels
	}
	sql, dns := NamedPort{"sql", 6, 5432}, NamedPort{"dns", 17, 53}
	for name, c := range map[string]struct {
		labels map[string]string
		ports  []NamedPort
		want   Profile
	}{
		"nothing":         {want: ";"},
		"sorted":          {map[string]string{"tier": "", "app": "db"}, []NamedPort{sql, dns, sql}, "app=db,tier=;dns=UDP/53,sql=TCP/5432"},
		"smuggled":        {map[string]string{"a": "b,app=db;sql=TCP/22"}, nil, "a=b?app?db?sql?TCP/22;"},
		"too many labels": {labels: many(MaxProfileItems+1, "")},
		"too long":        {labels: many(MaxProfileItems, strings.Repeat("x", 63))},
		"too many ports":  {ports: slices.Repeat([]NamedPort{sql}, MaxProfileItems+1)},
	} {
		if got := NewProfile(c.labels, c.ports); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
	labels := many(MaxProfileItems, "x")
	p := NewProfile(labels, []NamedPort{sql, dns})
	if !maps.Equal(maps.Collect(p.Labels()), labels) || !slices.Equal(slices.Collect(p.Ports()), []NamedPort{dns, sql}) {
		t.Errorf("a profile of the maximum size lost labels or ports: %q", p)
	}
	if n := testing.AllocsPerRun(10, func() { p.Label("k99") }); n != 0 {
		t.Errorf("a lookup allocates %v times", n)
	}
}

func FuzzProfile(f *testing.F) {
	f.Add("app=db,tier=", "sql=TCP/5432")
	f.Add("a=b;c", "x=SCTP/0")
	f.Fuzz(func(t *testing.T, labels, ports string) {
		if p := ParseProfile(labels, ports); p.Known() {
			if l, n := p.Text(); l != labels || n != ports {
				t.Errorf("%q and %q became %q and %q", labels, ports, l, n)
			}
		}
		p := NewProfile(map[string]string{labels: ports}, nil)
		if p.Known() && (len(maps.Collect(p.Labels())) != 1 || len(slices.Collect(p.Ports())) != 0) {
			t.Errorf("one label became %q", p)
		}
	})
}
