// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"bytes"
	"fmt"
	"testing"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
)

// A trace lists the IPv4 and IPv6 addresses that the frame would report for address learning. The list is empty if the
// frame would cause no report.
func TestTraceTellsClaims(t *testing.T) {
	n := NewNode(t)
	network := n.Snapshot().Networks[n.Snapshot().Ports[n.PortA.Index()].Net].Network
	for _, learns := range []bool{false, true} {
		network.Learning.Enabled = learns
		n.Must(n.SetNetwork(network))
		s := n.Snapshot()
		for _, v6 := range []bool{false, true} {
			frame := UDPFrame(MACD, MACUnknown, v6, 5, 20)
			got, err := walk.TracePort(s, &s.Ports[n.PortA.Index()], walk.DefaultLimits(), frame)
			if err != nil {
				t.Fatal(err)
			}
			if !learns {
				if len(got.Claims) != 0 {
					t.Errorf("the trace lists the addresses %+v, want none", got.Claims)
				}
				continue
			}
			if len(got.Claims) != 1 || got.Claims[0].MAC != MACUnknown || got.Claims[0].IP.Is4() == v6 {
				t.Errorf("v6 %t: the trace lists %+v, want the frame's source addresses", v6, got.Claims)
			}
		}
	}
}

func TestTraceOfAFrameNobodyTakes(t *testing.T) {
	s := NewNode(t).Snapshot()
	if _, err := walk.TracePort(s, &s.Ports[1], walk.DefaultLimits(), make([]byte, walk.MaxLen+1)); err == nil {
		t.Error("TracePort accepted a frame that is longer than any that a worker accepts")
	}
	for _, n := range []int{0, 1, 13, 4000, walk.MaxLen} {
		if got, err := walk.TracePort(s, &s.Ports[1], walk.DefaultLimits(), make([]byte, n)); err != nil || got.Verdict != walk.Dropped {
			t.Errorf("%d bytes of zero: %v, %v", n, got.Verdict, err)
		}
		if got, err := walk.TraceUplink(s, 0, walk.DefaultLimits(), make([]byte, n)); err != nil || got.Verdict != walk.Dropped {
			t.Errorf("%d bytes of zero from an uplink: %v, %v", n, got.Verdict, err)
		}
	}
}

func TestTraceReportsWhatTheWalkDoes(t *testing.T) {
	x := newScene(t)
	s := x.Snapshot()
	s.Node(s.FDB(s.Ports[x.PortA.Index()].Net, MACD.Uint64())).NextHops[0].Uplink = 1
	for _, c := range AllCases(t) {
		p := s.Ports[x.PortA.Index()]
		f := Run(t, s, p, x.w, c)
		if c.Change != nil {
			c.Change(&p)
		}
		got, err := walk.TracePort(s, &p, walk.DefaultLimits(), c.Frame)
		if c.Uplink {
			got, err = walk.TraceUplink(s, 0, walk.DefaultLimits(), c.Frame)
		}
		x.Must(err)
		var out []byte
		if f.Next != walk.Free {
			out = f.Bytes()
		}
		sameEgress := got.Port == int(f.Port) && got.Uplink == int(f.Uplink)
		if got.Verdict != f.Verdict || got.Reason != f.Reason || !sameEgress || !bytes.Equal(got.Out, out) {
			t.Errorf("%s: the trace differs from the walk's result: %+v", c.Name, got)
		}
		if c.Uplink && c.Verdict == walk.Local {
			if got.MAC != packet.MAC(out) || got.FDB.Index() != got.Port || s.Networks[got.Net].ID != got.Outer.Network || got.Net == 0 {
				t.Errorf("%s: the trace has wrong lookup results: %+v", c.Name, got)
			}
		}
	}
}

func TestNames(t *testing.T) {
	got := fmt.Sprint(walk.Dropped, walk.Answered, walk.NumVerdicts, walk.ReasonNoSocket, walk.ReasonARPLength, walk.NumReasons)
	if want := "dropped answered invalid no_socket malformed_" + arpnd.ARPLength.String() + " invalid"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
