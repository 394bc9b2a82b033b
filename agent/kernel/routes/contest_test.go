// SPDX-License-Identifier: Apache-2.0

package routes_test

import (
	"errors"
	"testing"
	"time"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/kernel/routes/routestest"
)

// contested is whether the driver names a contest.
func contested(d *routes.Driver) bool {
	return errors.Is(errors.Join(d.Failures()...), routes.ErrContested)
}

// What another program removes once or rarely is written again at once. What it
// removes again and again is a named failure, and written ever more slowly, every 5
// seconds at last, until it stays.
func TestRoutesThatKeepVanishingAreNamedAndWrittenSlowly(t *testing.T) {
	guard := routes.Route{Table: owner.GuardTable, Prefix: self, Metric: owner.Metric}
	rule := routes.Rule{Priority: owner.Priority, Protocol: owner.Protocol, Mark: owner.Mark, Not: true, Table: owner.GuardTable}
	for name, lose := range map[string]func(*routestest.Kernel){
		"route": func(k *routestest.Kernel) { k.LoseRoute(guard) },
		"rule":  func(k *routestest.Kernel) { k.LoseRule(rule) },
	} {
		t.Run(name, func(t *testing.T) {
			k := routestest.New()
			d := routes.NewDriver(k, owner)
			mustSet(t, d, wanted())
			apply(t, d, now)
			at := now
			for range 4 { // rarely
				at = at.Add(time.Hour)
				lose(k)
				d.Resync()
				if r := apply(t, d, at); r.Mutations != 1 || contested(d) {
					t.Fatalf("rarely: %+v, contested %v", r, contested(d))
				}
			}
			written := 0
			for range 60 * 100 { // a minute of a fight
				at = at.Add(10 * time.Millisecond)
				lose(k)
				d.Resync()
				written += apply(t, d, at).Mutations
			}
			if written < 10 || written > 30 || !contested(d) {
				t.Errorf("written %d times in a minute, contested %v", written, contested(d))
			}
			next, ok := d.NextRetry()
			if !ok || next.Sub(at) > 5*time.Second {
				t.Errorf("next retry %v after, %v", next.Sub(at), ok)
			}
			apply(t, d, next)
			at = next.Add(2 * time.Minute) // it stays
			d.Resync()
			apply(t, d, at)
			if contested(d) || !d.InSync() {
				t.Errorf("it stays: contested %v, in sync %v", contested(d), d.InSync())
			}
		})
	}
}
