// SPDX-License-Identifier: Apache-2.0

package source

import (
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// When only an entry's lastObserved changes, the Source allocates memory only for the entry's name. This must be cheap,
// because every node in the network processes each such update while it holds the Source's lock.
func TestRefreshOfAnEntryAllocatesOnlyItsName(t *testing.T) {
	p := newProjection("n1")
	notified := 0
	p.feedback = func(model.Feedback) { notified++ }
	put(p, network("red", 1, 1, "10.0.0.0/24"), false)
	states := [2]*record{fdbRecord(fdb("red", 1, "n2", false, "")), fdbRecord(fdb("red", 1, "n2", false, ""))}
	states[1].value.LastObserved = 1
	p.fdb.apply(states[0], byNetwork, false)
	p.Take()

	name := testing.AllocsPerRun(100, func() { _ = states[0].key.Name() })
	refresh := testing.AllocsPerRun(100, func() { p.fdb.apply(states[notified%2], byNetwork, false) })
	if notified < 100 || refresh > name {
		t.Errorf("%d notifications of 100; %v allocations each, want the %v of the name", notified, refresh, name)
	}
}

func TestListClearsOnlyTheProblemsOfObjectsThatItLacks(t *testing.T) {
	o := fdb("red", 1, "n2", false, "")
	o.Spec.MAC = macText(2) // this MAC does not match the object's name
	bad := fdbRecord(o)
	for _, tt := range []struct {
		name  string
		view  views
		list  []*record
		stays bool
	}{
		{"listed again", byNetwork, []*record{bad}, true},
		{"not in the list of another view", byNode, nil, true},
		{"not listed", byNetwork, nil, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := newProjection("n1")
			p.fdb.apply(bad, byNetwork, false)
			p.fdb.replace(tt.list, tt.view, 10)
			if got := p.allProblems()[model.Ref{Kind: v1alpha1.KindFDBEntry, Name: o.Name}]; (len(got) > 0) != tt.stays {
				t.Errorf("problems: %v, want some: %v", got, tt.stays)
			}
		})
	}
}
