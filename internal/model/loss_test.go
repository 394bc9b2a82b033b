// SPDX-License-Identifier: Apache-2.0

package model

import (
	"fmt"
	"testing"
)

func states(networks, endpoints int) State {
	s := NewState()
	for i := range networks {
		s.Networks[fmt.Sprint(i)] = Network{ID: uint32(i + 1)}
	}
	for i := range endpoints {
		k := EndpointKey{Namespace: "default", Name: fmt.Sprint(i)}
		s.Endpoints[k] = Endpoint{EndpointKey: k}
	}
	return s
}

// The removal of objects counts as the loss of a majority if more than half of the objects of one kind are removed. The
// removal of a single object never counts.
func TestMostIsMoreThanHalfAndMoreThanOne(t *testing.T) {
	for _, c := range []struct {
		fromNetworks, toNetworks, fromEndpoints, toEndpoints int

		most bool
		text string
	}{
		{1, 0, 1, 0, false, "1 Network, 1 NetworkEndpoint"},
		{1, 1, 2, 1, false, "1 NetworkEndpoint"},
		{1, 1, 2, 0, true, "2 NetworkEndpoints"},
		{1, 1, 3, 1, true, "2 NetworkEndpoints"},
		{1, 1, 4, 2, false, "2 NetworkEndpoints"},
		{3, 1, 4, 4, true, "2 Networks"},
		{4, 2, 9, 9, false, "2 Networks"},
		{2, 2, 5, 9, false, "nothing"},
	} {
		from := states(c.fromNetworks, c.fromEndpoints)
		l := from.Loss(Diff(from, states(c.toNetworks, c.toEndpoints)))
		if from.IsMajority(l) != c.most || l.String() != c.text || l.Any() != (c.text != "nothing") {
			t.Errorf("%+v: got the text %q and the majority %v", c, l, from.IsMajority(l))
		}
	}
}

// WithoutUnchanged keeps only the entries of a Delta that would really change the State.
func TestChangingDropsWhatIsUndone(t *testing.T) {
	from := states(3, 3)
	from.FDB[Key{Network: "1"}] = &Binding{Segment: 7}
	from.Neighbors[Key{Network: "1"}] = &Binding{Router: RouterYes}
	d := Diff(from, NewState())
	if got := from.WithoutUnchanged(d); got.Len() != d.Len() || got.Len() != 8 {
		t.Errorf("WithoutUnchanged kept %d of %d changes, want all 8", got.Len(), d.Len())
	}
	back := states(3, 3)
	back.FDB[Key{Network: "1"}] = &Binding{Segment: 7}
	back.Neighbors[Key{Network: "1"}] = &Binding{Router: RouterYes}
	d.Merge(Diff(NewState(), back))
	if got := from.WithoutUnchanged(d); got.Len() != 0 {
		t.Errorf("all changes were undone, but WithoutUnchanged kept %+v", got)
	}
}
