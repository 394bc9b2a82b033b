// SPDX-License-Identifier: Apache-2.0

package names

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	discoveryv1 "k8s.io/api/discovery/v1"

	"picot.dev/picot/internal/testkit"
)

// store holds EndpointSlices, keyed by name.
type store map[string]*slice

// sync updates the stored EndpointSlices to match the records, checks the result, and returns the number of writes.
func (st store) sync(t *testing.T, s *service, records map[string]record) int {
	t.Helper()
	w := s.plan(maps.Clone(records), slices.Collect(maps.Values(st)), func(name string) bool { return st[name] != nil })
	for _, x := range w.create {
		if st[x.Name] != nil {
			t.Fatalf("%s is created twice", x.Name)
		}
		st[x.Name] = x
	}
	for _, x := range w.update {
		st[x.Name] = x
	}
	for _, x := range w.remove {
		delete(st, x.Name)
	}
	missing := maps.Clone(records)
	for _, x := range st {
		if n := len(x.Endpoints); n == 0 || n > sliceSize || x.OwnerReferences[0].UID != s.UID {
			t.Fatalf("%s has %d records and the owners %v", x.Name, n, x.OwnerReferences)
		}
		for _, e := range x.Endpoints {
			r := missing[e.Addresses[0]]
			if !reflect.DeepEqual(e, r.Endpoint) || x.AddressType != r.family || !reflect.DeepEqual(x.Ports, r.ports) {
				t.Fatalf("%s has %v, want %v", x.Name, e, r)
			}
			delete(missing, e.Addresses[0])
		}
	}
	if len(missing) > 0 {
		t.Fatalf("no slice has %v", missing)
	}
	return len(w.create) + len(w.update) + len(w.remove)
}

func TestChangeOfOnePodRewritesOnlyItsSlice(t *testing.T) {
	testkit.SkipInCore(t, "seconds of CPU time")
	s := &service{Service: headless()}
	st := store{}
	records := map[string]record{}
	random := rand.New(rand.NewPCG(1, 2))
	for range 1500 {
		n, port := random.IntN(600), int32(80+random.IntN(8)/7)
		r := record{family: []discoveryv1.AddressType{"IPv4", "IPv6"}[n%2], ports: []discoveryv1.EndpointPort{{Port: &port}},
			Addresses: []string{fmt.Sprint(n)}}
		r.Conditions.Ready = new(random.IntN(2) == 0)
		limit := 1
		if old, ok := records[r.Addresses[0]]; ok && *old.ports[0].Port != port {
			limit = 2
		}
		records[r.Addresses[0]] = r
		if random.IntN(5) == 0 {
			delete(records, r.Addresses[0])
		}
		if n := st.sync(t, s, records); n > limit {
			t.Fatalf("one change caused %d writes", n)
		}
	}
	if n := st.sync(t, s, records); n > 0 || len(st) < 6 {
		t.Errorf("%d writes without a change, and %d slices; want none, and at least 6", n, len(st))
	}
	s.UID = "another"
	st.sync(t, s, records)
	st.sync(t, s, nil)
}
