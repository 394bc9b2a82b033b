// SPDX-License-Identifier: Apache-2.0

package reclaim

import (
	"strings"
	"testing"
	"time"
)

func TestOneAgentCannotDeclareANodeDown(t *testing.T) {
	// Each word in renewals is one Lease renewal, and the word's letter is the node that renews. With "-" that node
	// also reports that node x does not answer, and with "+" it reports that x answers. A dot lets all Leases become
	// stale.
	for _, c := range []struct {
		name, renewals string
		down           bool
	}{
		{"no notes", "a b a b", false},
		{"two agree", "a- b- c a- b-", true},
		{"the only other agent", "a- a-", true},
		{"one of two, however often", "b a- a- a- a-", false},
		{"a third agent reaches the node", "a- b- a- b- c+", false},
		{"a third agent had no time to object", "c a- a- b-", false},
		{"one withdraws its note", "a- b- a- b- b", false},
		{"the node renews its own Lease", "a- b- a- b- x", false},
		{"the agent that reached it died", "b+ . a- a-", true},
		{"the agents that found it silent died", "a- b- a- b- . c", false},
	} {
		w, now := NewWitnesses(time.Minute), int64(0)
		for word := range strings.FieldsSeq(c.renewals) {
			if word == "." {
				now += int64(2 * time.Minute)
				continue
			}
			notes := map[string][]string{word[1:]: {"x"}}
			w.Renewed(word[:1], notes["-"], notes["+"], now)
		}
		if got := w.Down(now)["x"]; got != c.down {
			t.Errorf("%s: down is %t, want the opposite", c.name, got)
		}
	}
}
