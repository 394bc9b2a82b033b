// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/internal/savedtest"
)

func (m *machines) wantLocator(name, want string) {
	m.t.Helper()
	if got := m.get(name).Status.Locator; got != want {
		m.t.Fatalf("%s has the locator %q, want %q", name, got, want)
	}
}

// A kubelet registers its Node without the annotation, and the hash of its name leads to another locator.
func TestNodeThatRegistersAgainGetsItsLocatorBack(t *testing.T) {
	const locator = "2001:db8:77::/64"
	for _, pool := range []string{largePool, "none"} {
		withMachines(t, largePool, func(m *machines) {
			m.annotate("n2", locator)
			m.wait(time.Minute)
			m.deleteNodes("n2")
			m.wait(time.Minute)
			m.want("n1", "n3")
			m.withoutController(func() { m.options.LocatorPool = pool })
			m.wait(time.Minute)
			m.register("n2")
			m.wait(5 * time.Second)
			m.wantLocator("n2", locator)
		})
	}
}

func TestLocatorOfADeletedNodeIsReservedWhileItHasALease(t *testing.T) {
	withMachines(t, poolOf4, func(m *machines) {
		locator := m.get("n2").Status.Locator
		m.deleteNodes("n2")
		m.wait(time.Minute)
		m.want("n1", "n3")
		m.withoutController(func() { m.annotate("n4", locator) })
		m.wait(time.Minute)
		m.register("n5")
		m.wait(10 * time.Minute)
		if m.get("n4").Spec.Locator == locator || m.get("n5").Spec.Locator == locator {
			m.t.Fatalf("another node has got %s", locator)
		}
		m.agents = []string{"n1", "n3"}
		m.wait(2 * time.Minute)
		m.want("n1", "n3", "n4", "n5") // the pool has only four locators
	})
}

func TestPoolGivesOutRetiredLocatorsLast(t *testing.T) {
	p := newAllocator(Locators{Pool: prefix(poolOf4)}, slog.New(slog.DiscardHandler))
	first, _ := p.fromPool("new", nil)
	p.retire("old", nodeSpec{managed: true, accepted: first})
	for i := range 4 {
		p.hosts[fmt.Sprint(i)] = host{}
		if got := written(t, p.decide(fmt.Sprint(i), nil)); got == "" || (got == first.String()) != (i == 3) {
			t.Errorf("node %d of 4 got %q, and %s is retired", i+1, got, first)
		}
	}
}

func TestLocatorFollowsTheNewPodCIDROfANodeThatReturns(t *testing.T) {
	p := newAllocator(Locators{PodCIDR: true}, slog.New(slog.DiscardHandler))
	p.hasLease = func(string) bool { return true }
	p.retire("a", nodeSpec{managed: true, accepted: prefix("2001:db8:7:1f::/64")})
	p.retire("b", nodeSpec{managed: true, accepted: prefix("2001:db8:7:2f::/64")})
	p.hosts["a"] = host{podCIDR: prefix("2001:db8:7:20::/60")}
	p.hosts["b"] = host{podCIDR: prefix("2001:db8:7:10::/60")}
	for name, want := range map[string]string{"a": "2001:db8:7:2f::/64", "b": "2001:db8:7:1f::/64"} {
		if got := written(t, p.decide(name, nil)); got != want {
			t.Errorf("%s got %q, want %s", name, got, want)
		}
	}
}

func TestOnlyOldUnreservedLocatorsAreForgotten(t *testing.T) {
	p := newAllocator(Locators{}, slog.New(slog.DiscardHandler))
	p.hasLease = func(name string) bool { return name == "0" }
	for i := range uint64(1000) {
		p.retire(fmt.Sprint(i), nodeSpec{managed: true, accepted: subnet(prefix(largePool), i)})
	}
	if stored := len(parseRetired(formatRetired(p.retired))); stored != maxStoredLocators {
		t.Errorf("%d locators are stored, want %d", stored, maxStoredLocators)
	}
	p.forgetOldLocators()
	if len(p.retired) != keptLocators || p.retired[0].node != "0" || p.retired[keptLocators-1].node != "999" {
		t.Errorf("got %v, want the node with a Lease and the latest ones", p.retired)
	}
}

func TestSavedRetiredLocators(t *testing.T) {
	written := formatRetired([]retiredLocator{{"a", prefix("2001:db8:1::/64")}, {"b.example", prefix("2001:db8:2::/48")}})
	savedtest.Check(t, "retired-locators", []byte(written), func(data []byte) (any, error) {
		locators := map[string]string{}
		for _, r := range parseRetired(string(data)) {
			locators[r.node] = r.locator.String()
		}
		return locators, nil
	})
}

func FuzzParseRetired(f *testing.F) {
	f.Add("a=2001:db8::/64,,=2001:db8:1::/64,b=::/0,c")
	f.Fuzz(func(t *testing.T, text string) {
		list := parseRetired(text)
		if again := parseRetired(formatRetired(list)); len(list) <= maxStoredLocators && !slices.Equal(list, again) {
			t.Errorf("%v became %v", list, again)
		}
	})
}
