// SPDX-License-Identifier: Apache-2.0

package fastpath

import "testing"

func TestOnlySingleFramesOfManyPortsWait(t *testing.T) {
	for name, c := range map[string]struct {
		ports, frames int
		awake         int64
		want          bool
	}{
		"many ports":        {16, 1, 0, true},
		"a frame each":      {50, 50, 0, true},
		"few ports":         {15, 1, 0, false},
		"no frame":          {50, 0, 0, false},
		"a busy one":        {16, 32, 0, false},
		"a full burst":      {500, burst, 0, false},
		"during an upgrade": {50, 1, 1, false},
	} {
		w := &worker{eng: &Engine{}, active: make([]*sock, c.ports)}
		if w.eng.awake.Store(c.awake); w.trickles(c.frames) != c.want {
			t.Errorf("%s: pauses: %t", name, !c.want)
		}
	}
	if n := testing.AllocsPerRun(3, new(worker).coalesce); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
