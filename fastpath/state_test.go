// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"testing"

	"picot.dev/picot/fastpath/walk"
)

func TestCountersSurviveATakeoverThatAddsReasons(t *testing.T) {
	cells := inheritedCells(&Offer{Cells: cellDrop + 2, Counted: "none too_big "})
	if len(cells) != cellDrop+2 || cells[cellTX] != cellTX || cells[cellDrop+1] != cellDrop+int(walk.ReasonTooBig) {
		t.Errorf("the old counters map to %v", cells)
	}
	for name, h := range map[string]*Offer{
		"an unknown reason":  {Cells: cellDrop + 2, Counted: "none future "},
		"an unknown counter": {Cells: cellDrop + 3, Counted: "none too_big "},
	} {
		if cells := inheritedCells(h); cells != nil {
			t.Errorf("with %s, the old counters map to %v", name, cells)
		}
	}
}
