// SPDX-License-Identifier: Apache-2.0

package table

import (
	"errors"
	"math/rand/v2"
	"testing"

	"picot.dev/picot/internal/lab/testnet"
	"picot.dev/picot/internal/model"
)

func TestIsolation(t *testing.T) {
	rule := model.IsolationRule{From: []model.IsolationPeer{{Segment: 1}, {Segment: 2}}, To: []model.IsolationPeer{{Segment: 2}, {Segment: 3}}}
	for _, test := range []struct {
		name     string
		c        model.Isolation
		from, to Segment
		want     bool
	}{
		{"none: all to all", model.Isolation{}, 1, 2, true},
		{"none: not known to not known", model.Isolation{}, 0, 0, true},
		{"deny: rule allows", model.Isolation{DefaultDeny: true, Rules: []model.IsolationRule{rule}}, 1, 2, true},
		{"deny: own segment by rule", model.Isolation{DefaultDeny: true, Rules: []model.IsolationRule{rule}}, 2, 2, true},
		{"deny: own segment without", model.Isolation{DefaultDeny: true, Rules: []model.IsolationRule{rule}}, 1, 1, false},
		{"deny: the other way", model.Isolation{DefaultDeny: true, Rules: []model.IsolationRule{rule}}, 3, 1, false},
		{"deny: not named", model.Isolation{DefaultDeny: true, Rules: []model.IsolationRule{rule}}, 7, 2, false},
		{"deny: no rules", model.Isolation{DefaultDeny: true}, 7, 7, false},
		{"allow: rule denies", model.Isolation{DefaultDeny: false, Rules: []model.IsolationRule{rule}}, 1, 3, false},
		{"allow: the other way", model.Isolation{DefaultDeny: false, Rules: []model.IsolationRule{rule}}, 3, 1, true},
		{"allow: not named", model.Isolation{DefaultDeny: false, Rules: []model.IsolationRule{rule}}, 7, 8, true},
		{"allow: sender not known", model.Isolation{DefaultDeny: false, Rules: []model.IsolationRule{rule}}, 0, 7, false},
		{"allow: receiver not known", model.Isolation{DefaultDeny: false, Rules: []model.IsolationRule{rule}}, 7, 0, false},
		{"deny: no rules, not known", model.Isolation{DefaultDeny: true}, 0, 7, false},
	} {
		b := NewBuilder()
		testnet.Must(t, b.SetNetwork(model.Network{ID: 1, Name: "a", Isolation: test.c}))
		if got := b.Snapshot().Allowed(1, test.from, test.to); got != test.want {
			t.Errorf("%s: %d -> %d: %v", test.name, test.from, test.to, got)
		}
	}
}

// Rules that do not compile close the network; they never leave it open.
func TestIsolationThatDoesNotCompileIsClosed(t *testing.T) {
	var many []model.IsolationPeer
	for i := range maxClasses {
		many = append(many, model.IsolationPeer{Segment: uint32(i + 1)})
	}
	for name, rule := range map[string]model.IsolationRule{
		"empty from": {To: []model.IsolationPeer{{Segment: 1}}}, "segment 0": {From: []model.IsolationPeer{{Segment: 0}}, To: []model.IsolationPeer{{Segment: 1}}},
		"too big": {From: []model.IsolationPeer{{Segment: 1}}, To: []model.IsolationPeer{{Segment: uint32(MaxSegment) + 1}}}, "too many": {From: many, To: []model.IsolationPeer{{Segment: 1}}},
	} {
		b := NewBuilder()
		testnet.Must(t, b.SetNetwork(model.Network{ID: 1, Name: "a"}))
		if err := b.SetNetwork(model.Network{ID: 1, Name: "a", Isolation: model.Isolation{Rules: []model.IsolationRule{rule}}}); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
		s := b.Snapshot()
		if !s.Networks[1].Known || !s.Networks[1].Isolated() || s.Allowed(1, 1, 1) || s.Allowed(1, 5, 6) {
			t.Errorf("%s: open", name)
		}
		testnet.Must(t, b.SetNetwork(model.Network{ID: 1, Name: "a"}))
		if !b.Snapshot().Allowed(1, 5, 6) {
			t.Errorf("%s: still closed after the fix", name)
		}
	}
}

func TestIsolationAgainstModel(t *testing.T) {
	rng := rand.New(rand.NewPCG(7, 8))
	pick := func() []model.IsolationPeer {
		var s []model.IsolationPeer
		for range 1 + rng.IntN(5) {
			s = append(s, model.IsolationPeer{Segment: uint32(1 + rng.IntN(30)*559240)})
		}
		return s
	}
	for range 200 {
		c := model.Isolation{DefaultDeny: rng.IntN(2) == 0}
		for range rng.IntN(6) {
			c.Rules = append(c.Rules, model.IsolationRule{From: pick(), To: pick()})
		}
		x, err := compileIsolation(&c)
		testnet.Must(t, err)
		for range 500 {
			from, to := pick()[0].Segment, pick()[0].Segment
			if got, want := x == nil || x.allows(Segment(from), Segment(to)), c.Allowed(from, to); got != want {
				t.Fatalf("%d -> %d under %+v: %v", from, to, c, got)
			}
		}
	}
}
