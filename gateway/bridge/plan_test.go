// SPDX-License-Identifier: Apache-2.0

package bridge

import (
	"encoding/binary"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"testing"

	"picot.dev/picot/gateway/openflow"
)

const theirs = 0xdeff105

// table is a simple model of a switch's flow table. It holds one flow per key. Adding a flow replaces the flow with the
// same key. A strict delete removes a flow only if the cookie matches.
type table map[openflow.Key]openflow.Flow

func (tb table) apply(c Changes) {
	for _, f := range c.Deleted {
		if have, ok := tb[f.Key()]; ok && have.Cookie == f.Cookie {
			delete(tb, f.Key())
		}
	}
	for _, s := range []openflow.Set{c.Replaced, c.Added} {
		for _, f := range s {
			tb[f.Key()] = f
		}
	}
}

func (tb table) state() State {
	var s State
	for _, f := range tb {
		if openflow.Owned(f.Cookie) {
			s.Own = append(s.Own, f)
		} else {
			s.Foreign = append(s.Foreign, f)
		}
	}
	return s
}

// For random flow tables and random desired flows, the plan changes no flow of another program. The plan installs
// exactly the desired flows, except where another program has a flow with the same key. A second plan is empty.
func TestPlanAgainstAModel(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	random := func(cookie uint64) openflow.Flow {
		mac := net.HardwareAddr{2, 0, 0, 0, 0, byte(r.IntN(2))}
		return openflow.Flow{
			Table:    uint8(r.IntN(2)),
			Priority: []uint16{9, 10, 52}[r.IntN(3)],
			Cookie:   cookie,
			Match:    openflow.ARP().And(openflow.InPort(r.Uint32N(3)), openflow.EthDst(mac)),
			Actions:  openflow.Output(r.Uint32N(2)),
		}
	}
	stoodDown := 0
	for range 5000 {
		tb := table{}
		for range r.IntN(12) {
			f := random([]uint64{openflow.Cookie, openflow.Cookie + 1, theirs, 0}[r.IntN(4)])
			tb[f.Key()] = f
		}
		wish := table{}
		for range r.IntN(8) {
			f := random(openflow.Cookie)
			wish[f.Key()] = f
		}
		desired := wish.state().Own
		before := table{}
		maps.Copy(before, tb)
		c := plan(tb.state(), desired).changes
		if c.StoodDown {
			stoodDown++
		}
		tb.apply(c)
		for k, f := range before {
			if !openflow.Owned(f.Cookie) && tb[k] != f {
				t.Fatalf("the flow %s of another program became %s", f, tb[k])
			}
		}
		for k, f := range tb {
			if openflow.Owned(f.Cookie) && wish[k] != f {
				t.Fatalf("the flow %s is installed but not desired", f)
			}
		}
		for k, f := range wish {
			_, held := before[k]
			held = held && !openflow.Owned(before[k].Cookie)
			if tb[k] != f && !held && !c.StoodDown {
				t.Fatalf("the desired flow %s is not installed", f)
			}
		}
		if again := plan(tb.state(), desired); !again.changes.Empty() {
			t.Fatalf("the second plan has the changes %+v, want none", again.changes)
		}
	}
	if stoodDown == 0 || stoodDown == 5000 {
		t.Errorf("the driver withdrew its flows in %d of 5000 runs, want some but not all", stoodDown)
	}
}

func TestDeletionNamesItsCookie(t *testing.T) {
	old := openflow.Flow{Cookie: openflow.Cookie + 1}
	request := plan(State{Own: openflow.Set{old}}, nil).requests()[0]
	cookie := binary.BigEndian.Uint64(request)
	mask := binary.BigEndian.Uint64(request[8:])
	if cookie != old.Cookie || mask != math.MaxUint64 {
		t.Errorf("the deletion matches the cookie %#x/%#x, want exactly %#x", cookie, mask, old.Cookie)
	}
}
