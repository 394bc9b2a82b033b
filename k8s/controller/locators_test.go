// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"encoding/json"
	"log/slog"
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/resolve"
	"picot.dev/picot/k8s/writer"
)

func prefix(s string) netip.Prefix {
	if s == "" {
		return netip.Prefix{}
	}
	return netip.MustParsePrefix(s)
}

// TestLocatorOfANode checks where a node's locator (its SRv6 prefix) comes from, and how the controller resolves
// conflicts.
func TestLocatorOfANode(t *testing.T) {
	// This pool has room for two locators.
	pool := Locators{Pool: prefix("2001:db8:1::/63")}
	podCIDR := Locators{PodCIDR: true}
	of := func(locator string, managed bool, created int64) srv6Node {
		return srv6Node{managed: managed, locator: prefix(locator), age: resolve.Age{Created: created}}
	}
	for name, c := range map[string]struct {
		o       Locators
		node    corev1.Node
		others  map[string]srv6Node // the stored SRv6Nodes, including that of the tested node n
		want    string              // the locator that is written; "" if nothing is written
		problem bool
	}{
		"no source of locators":                {},
		"annotated":                            {node: node("2001:db8:5::/64", ""), want: "2001:db8:5::/64"},
		"annotated, wrong":                     {node: node("10.0.0.0/24", ""), problem: true},
		"annotated, taken":                     {node: node("2001:db8:5::/64", ""), others: map[string]srv6Node{"m": of("2001:db8:5::/56", false, 1)}, problem: true},
		"invalid annotation, so from the pool": {o: pool, node: node("fe80::/64", ""), others: map[string]srv6Node{"m": of("2001:db8:1::/64", true, 1)}, want: "2001:db8:1:1::/64", problem: true},
		"annotated with its pod CIDR":          {node: node("2001:db8:7:10::/64", "2001:db8:7:10::/60"), problem: true},
		"the pool covers a router": {o: Locators{Pool: pool.Pool, Covers: func(l netip.Prefix) string {
			return map[netip.Prefix]string{prefix("2001:db8:1::/64"): "a router"}[l]
		}}, others: map[string]srv6Node{"m": of("2001:db8:1:1::/64", true, 1)}, problem: true},
		"annotated later":                     {o: pool, node: node("2001:db8:5::/64", ""), others: map[string]srv6Node{"n": of("2001:db8:1::/64", true, 1)}, want: "2001:db8:5::/64"},
		"last of the pool":                    {o: pool, others: map[string]srv6Node{"m": of("2001:db8:1::/64", true, 1)}, want: "2001:db8:1:1::/64"},
		"pool is full":                        {o: pool, others: map[string]srv6Node{"m": of("2001:db8:1::/48", false, 1)}, problem: true},
		"the node keeps its locator":          {o: pool, others: map[string]srv6Node{"n": of("2001:db8:9::/64", true, 1)}},
		"written by hand":                     {o: pool, node: node("2001:db8:5::/64", ""), others: map[string]srv6Node{"n": of("2001:db8:9::/64", false, 1)}},
		"an older node has the locator":       {o: pool, others: map[string]srv6Node{"n": of("2001:db8:1::/64", true, 2), "m": of("2001:db8:1::/64", false, 1)}, want: "2001:db8:1:1::/64"},
		"a younger node asks for the locator": {o: pool, others: map[string]srv6Node{"n": of("2001:db8:1::/64", true, 1), "m": of("2001:db8:1::/64", false, 2)}},
		"end of the pod CIDR":                 {o: podCIDR, node: node("", "2001:db8:7:10::/60"), want: "2001:db8:7:1f::/64"},
		"pod CIDR of only 64 bits":            {o: podCIDR, node: node("", "2001:db8:7:10::/64"), problem: true},
		"no IPv6 pod CIDR":                    {o: podCIDR, node: node("", "10.0.0.0/24"), problem: true},
		"annotated alongside a pod CIDR":      {o: podCIDR, node: node("2001:db8:5::/64", "10.0.0.0/24"), want: "2001:db8:5::/64"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newAllocator(c.o, slog.New(slog.DiscardHandler))
			c.node.Name = "n"
			p.setHost(&c.node, false)
			op := p.decide("n", c.others)
			if got := written(t, op); got != c.want {
				t.Errorf("%v wrote the locator %q, want %q", op.Verb, got, c.want)
			}
			if (p.logged["n"] != "") != c.problem {
				t.Errorf("the logged problem is %q, but the case expects the opposite", p.logged["n"])
			}
		})
	}
}

func node(locator, podCIDR string) corev1.Node {
	n := corev1.Node{Annotations: map[string]string{wellknown.LocatorAnnotation: locator}}
	if podCIDR != "" {
		n.Spec.PodCIDRs = []string{podCIDR}
	}
	return n
}

// written returns the locator that a write stores.
func written(t *testing.T, op writer.Op) string {
	t.Helper()
	switch op.Verb {
	case writer.Create:
		return op.Object.(*v1alpha1.SRv6Node).Spec.Locator
	case writer.Patch:
		return patched(t, op.Patch)
	}
	return ""
}

// Nodes get different locators even if their new SRv6Nodes are not in the cache yet. If the controller processes a Node
// again, the Node gets the same locator again.
func TestLocatorsInFlightAreTaken(t *testing.T) {
	p := newAllocator(Locators{Pool: prefix("2001:db8:1::/62")}, slog.New(slog.DiscardHandler))
	got := map[string]string{}
	for range 2 {
		for _, name := range []string{"a", "b", "c", "d"} {
			p.setHost(&corev1.Node{Name: name}, false)
			l := written(t, p.decide(name, nil))
			if l == "" || (got[name] != "" && got[name] != l) {
				t.Errorf("%s got the locator %q, and earlier %q", name, l, got[name])
			}
			got[name] = l
		}
	}
	seen := map[string]bool{}
	for _, l := range got {
		seen[l] = true
	}
	if len(seen) != 4 {
		t.Errorf("got the locators %v, want 4 different ones", got)
	}
}

func patched(t *testing.T, raw []byte) string {
	t.Helper()
	var o v1alpha1.SRv6Node
	if err := json.Unmarshal(raw, &o); err != nil {
		t.Fatal(err)
	}
	return o.Spec.Locator
}
