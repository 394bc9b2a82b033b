// SPDX-License-Identifier: Apache-2.0

package source

import (
	"testing"

	"picot.dev/picot/k8s/api/v1alpha1"
)

// setFDB passes a whole FDBEntry to the projection (the Source's in-memory view), as a list response does.
func (p *projection) setFDB(o *v1alpha1.FDBEntry, v views, gone bool) {
	p.fdb.apply(fdbRecord(o), v, gone)
}

func (p *projection) setNeighbor(o *v1alpha1.Neighbor, v views, gone bool) {
	p.neighbors.apply(neighborRecord(o), v, gone)
}

func unlessGone[T any](o *T, gone bool) *T {
	if gone {
		return nil
	}
	return o
}

func entryOfNode(name, node string) *record {
	return fdbRecord(&v1alpha1.FDBEntry{
		Name: name, ResourceVersion: "1",
		Spec:   v1alpha1.FDBEntrySpec{Network: "red", MAC: "02:00:00:00:00:01", Source: v1alpha1.SourceStatic},
		Status: &v1alpha1.FDBEntryStatus{ManagingNode: node},
	})
}

func TestMisnamedEntryReplacesNoOtherAndIsLeftToItsNode(t *testing.T) {
	for node, want := range map[string]int{"n1": 1, "n2": 0} {
		p := newProjection("n1")
		key := entryOfNode("", "").key
		p.fdb.apply(entryOfNode(key.Name(), "owner"), byNetwork, false)
		toWrite, _ := p.fdb.apply(entryOfNode("misnamed", node), byNetwork, false)
		if got := p.fdb.get(key).value.Node; got != "owner" || len(toWrite) != want {
			t.Errorf("after a misnamed entry of %s, the MAC is on %q, and n1 writes %v", node, got, toWrite)
		}
	}
}
