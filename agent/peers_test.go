// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/resolve"
)

// fakeUnderlay answers probes and echo requests after a millisecond. If the function "fault" returns an answer, that
// answer replaces the normal one. An answer of type 0 means that the probe is lost.
type fakeUnderlay struct {
	start    time.Time
	echoes   *outbox.Box[walk.EchoAnswer]
	reader   *outbox.Reader[walk.EchoAnswer]
	sent     atomic.Int64
	hangs    bool // if true, the worker never sends the probes
	echoOnly bool // the other nodes answer echo requests only
	fault    func(frame []byte) *srv6.EchoAnswer
}

func newUnderlay() *fakeUnderlay {
	u := &fakeUnderlay{start: time.Now(), echoes: outbox.New[walk.EchoAnswer](1024), reader: outbox.NewReader[walk.EchoAnswer](), fault: func([]byte) *srv6.EchoAnswer { return nil }}
	u.reader.Add(u.echoes)
	return u
}

func (u *fakeUnderlay) Echoes() *outbox.Reader[walk.EchoAnswer] { return u.reader }

func (u *fakeUnderlay) SendUplink(_ int, _ uint64, frame []byte) (*atomic.Int64, error) {
	u.sent.Add(1)
	at := new(atomic.Int64)
	if u.hangs {
		return at, nil
	}
	at.Store(int64(time.Since(u.start)))
	if a, ok := u.answer(bytes.Clone(frame)); ok {
		if f := u.fault(frame); f != nil {
			f.Token = a.Token
			a = *f
		}
		if a.Type != 0 {
			u.echoes.Put(walk.EchoAnswer{EchoAnswer: a, At: at.Load() + int64(time.Millisecond)})
		}
	}
	return at, nil
}

func (u *fakeUnderlay) SendAsData(uplink int, flow uint64, frame []byte) (*atomic.Int64, error) {
	return u.SendUplink(uplink, flow, frame)
}

func (*fakeUnderlay) TakeArrivals(string) int { return 0 }

// answer returns the answer that the frame's destination node would send.
func (u *fakeUnderlay) answer(frame []byte) (a srv6.EchoAnswer, ok bool) {
	if n, ok := srv6.EchoReply(frame); ok {
		a, ok = srv6.ParseEchoAnswer(frame[:n])
		a.EchoOnly = a.EchoOnly || u.echoOnly
		return a, ok
	}
	var o srv6.Outer
	node := srv6.Locator{Hi: packet.IPv6(frame[packet.EthernetLen:]).Destination().Hi, Bits: 64}
	if u.echoOnly || srv6.Decap(frame, node, srv6.DefaultFunction, &o) != srv6.OK {
		return a, false
	}
	a, ok = srv6.ParseProbe(frame, &o)
	a.Type = packet.ICMPv6EchoReply
	a.From = packet.IP{Hi: node.Hi}
	return a, ok
}

// fault sets the function that overrides the underlay's answers to probes.
func (w *world) fault(f func(frame []byte) *srv6.EchoAnswer) {
	w.ask(func() { w.underlay.fault = f })
}

// node2 returns the entry of the other node in the agent's status.
func (w *world) node2() (n status.Node) {
	w.ask(func() { n = w.agent.status().Nodes[0] })
	return n
}

// While packets do not reach another node, the agent reports a problem with the likely cause, in the status and in
// /readyz. The agent stays ready, because the fault may be on the other node.
func TestNodeThatPacketsDoNotReachIsNamed(t *testing.T) {
	router := packet.IP{Hi: 0x20010db8_00ff0000, Lo: 1}
	always := func(a srv6.EchoAnswer) func([]byte) *srv6.EchoAnswer {
		return func([]byte) *srv6.EchoAnswer {
			c := a
			return &c
		}
	}
	for name, x := range map[string]struct {
		fault func([]byte) *srv6.EchoAnswer
		say   string
	}{
		"silence": {always(srv6.EchoAnswer{}), "Node node2: it does not answer: check that its agent runs with the transport native, that 02:00:00:00:09:09 is the MAC of the next hop (ip -6 neigh), " +
			"that the underlay has routes to the locators 2001:db8:0:2::/64 and 2001:db8:0:1::/64"},
		"only ICMPv6": {func(frame []byte) *srv6.EchoAnswer {
			if packet.IPv6(frame[packet.EthernetLen:]).NextHeader() == packet.ProtoICMPv6 {
				return nil
			}
			return &srv6.EchoAnswer{}
		}, "Node node2: it answers ICMPv6, but not SRv6, so a firewall between 2001:db8:0:1::/64 and 2001:db8:0:2::/64 drops the workloads' packets: allow IPv6 next header 143"},
		"error only about ICMPv6": {func(frame []byte) *srv6.EchoAnswer {
			if packet.IPv6(frame[packet.EthernetLen:]).NextHeader() == packet.ProtoICMPv6 {
				return &srv6.EchoAnswer{Type: 1, Code: 1, From: router}
			}
			return &srv6.EchoAnswer{}
		}, "router 2001:db8:ff::1 filters the packets"},
		"no route":    {always(srv6.EchoAnswer{Type: 1, Code: 0, From: router}), "router 2001:db8:ff::1 has no route to its locator: add one to 2001:db8:0:2::/64"},
		"filter":      {always(srv6.EchoAnswer{Type: 1, Code: 1, From: router}), "router 2001:db8:ff::1 filters the packets"},
		"node is off": {always(srv6.EchoAnswer{Type: 1, Code: 3, From: router}), "router 2001:db8:ff::1 gets no answer from the next hop"},
		"loop":        {always(srv6.EchoAnswer{Type: 3, From: router}), "pass router 2001:db8:ff::1 in a loop"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.started()
				w.pass(time.Minute)
				healthy := w.node2()
				lossless := healthy.Lost == 0 && healthy.RecentLoss == 0
				if healthy.RTT != 0.001 || !lossless || healthy.Answered < 4 || healthy.Error != "" {
					t.Errorf("before the fault, want an RTT of 1 ms, no loss and no error, got %+v", healthy)
				}
				w.fault(x.fault)
				w.pass(25 * time.Second)
				for where, texts := range w.told() {
					if !slices.ContainsFunc(texts, func(s string) bool { return strings.Contains(s, x.say) }) {
						t.Errorf("%s: %q, want %q", where, texts, x.say)
					}
				}
				if waiting := w.waiting(); len(waiting) > 0 {
					t.Errorf("the agent is not ready: %q", waiting)
				}
				if s := w.node2(); !strings.Contains(s.Error, x.say) || (s.Lost > 0) != (s.RecentLoss > 0) {
					t.Errorf("the node's status lacks the error, or its two loss figures disagree: %+v", s)
				}
				w.fault(func([]byte) *srv6.EchoAnswer { return nil })
				w.pass(6 * time.Second)
				for where, texts := range w.told() {
					if len(texts) > 0 {
						t.Errorf("%s: after the repair the agent still reports %q", where, texts)
					}
				}
			})
		})
	}
}

// The agent reports an ICMPv6 error as the cause of lost probes only while a router keeps sending that error.
func TestFindingFollowsAChangeOfTheCause(t *testing.T) {
	inWorld(t, func(w *world) {
		w.started()
		for _, step := range []struct {
			icmp byte
			say  string
		}{{packet.ICMPv6Unreachable, "has no route"}, {0, "does not answer"}} {
			w.fault(func([]byte) *srv6.EchoAnswer { return &srv6.EchoAnswer{Type: step.icmp} })
			w.pass(time.Minute)
			if s := w.node2(); !strings.Contains(s.Error, step.say) {
				t.Errorf("%+v, want %q", s, step.say)
			}
		}
	})
}

// If one of several paths loses packets, the agent reports the problem continuously. The report does not come and go.
func TestBadPathAmongGoodOnesIsNamed(t *testing.T) {
	second := netip.MustParseAddr("fd00::fd")
	mac := packet.MAC{2, 0, 0, 0, 9, 8}
	for name, x := range map[string]struct {
		lost func(frame []byte) bool
		say  string
	}{
		"next hop":        {func(b []byte) bool { return packet.MAC(b[:6]) == mac }, "by next hop 02:00:00:00:09:08, one path to it is bad"},
		"behind next hop": {func(b []byte) bool { return b[17]&1 != 0 }, "one path to it is bad"}, // drops the packets with an odd flow label
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.started()
				w.routes.SetNeighbor(routes.Neighbor{Link: uplinkIndex, IP: second, MAC: mac, Usable: true})
				w.toNode2(routes.Hop{Link: uplinkIndex, Gateway: netip.MustParseAddr("fd00::fe"), Weight: 1},
					routes.Hop{Link: uplinkIndex, Gateway: second, MTU: 1500, Weight: 1})
				w.fault(func(frame []byte) *srv6.EchoAnswer {
					if x.lost(frame) {
						return &srv6.EchoAnswer{}
					}
					return nil
				})
				w.pass(10 * time.Minute)
				for range 60 {
					w.pass(time.Second)
					if s := w.node2(); len(s.NextHops) != 2 || !strings.Contains(s.Error, x.say) {
						t.Fatalf("%+v, want %q", s, x.say)
					}
				}
			})
		})
	}
}

// Another SRv6 implementation, such as that of Linux, answers only echo requests. The agent reports no problem for a
// node with such an implementation, even while the node switches to or from picot. The agent still detects real faults
// of that node.
func TestNodeThatAnswersOnlyEchoRequestsIsReached(t *testing.T) {
	inWorld(t, func(w *world) {
		w.started()
		for _, echoOnly := range []bool{true, false, true} {
			w.ask(func() { w.underlay.echoOnly = echoOnly })
			before := w.node2().Answered
			for range 60 {
				w.pass(time.Second)
				if s := w.node2(); s.Error != "" {
					t.Fatalf("with echoOnly %t, the agent reports an error for node2: %s", echoOnly, s.Error)
				}
			}
			if s := w.node2(); s.Answered < before+3 || s.RecentLoss != 0 {
				t.Errorf("with echoOnly %t, want at least 3 more answers and no recent loss, got %+v", echoOnly, s)
			}
		}
		w.fault(func(frame []byte) *srv6.EchoAnswer {
			if len(frame) < 1500 {
				return nil
			}
			return &srv6.EchoAnswer{}
		})
		w.pass(20 * time.Second)
		if s := w.node2(); s.PathMTU == 0 {
			t.Errorf("the node's status does not report the loss of long packets: %+v", s)
		}
	})
}

// If the other node's probes arrive but this node's probes get no answer, the finding says in which direction packets
// are lost.
func TestLossInOneDirectionIsNamed(t *testing.T) {
	inWorld(t, func(w *world) {
		w.started()
		w.fault(func([]byte) *srv6.EchoAnswer { return &srv6.EchoAnswer{} })
		for range 3 {
			w.ask(func() {
				w.underlay.echoes.Put(walk.EchoAnswer{Type: packet.ICMPv6Echo, From: packet.IP{Hi: 0x20010db8_00000002, Lo: 1}})
			})
			w.pass(10 * time.Second)
		}
		if s := w.node2(); !strings.Contains(s.Error, "its own packets arrive, so those to it are lost: check that 02:") {
			t.Errorf("the node's status does not name the direction of the loss: %+v", s)
		}
		w.pass(time.Minute)
		if s := w.node2(); !strings.Contains(s.Error, "check that its agent runs") {
			t.Errorf("after node2 stopped probing, want the advice to check its agent, got %+v", s)
		}
	})
}

// A probe that the worker never sent does not count as lost.
func TestUnsentProbesAreNotLost(t *testing.T) {
	inWorld(t, func(w *world) {
		w.started()
		w.ask(func() { w.underlay.hangs = true })
		w.pass(10 * time.Minute)
		if s := w.node2(); s.Lost != 0 || s.Error != "" || w.underlay.sent.Load() < 50 {
			t.Errorf("want at least 50 attempts, no loss and no error, got %+v", s)
		}
	})
}

// An occasional lost probe is counted, but is not reported as a problem.
func TestSingleLossIsNoProblem(t *testing.T) {
	inWorld(t, func(w *world) {
		w.started()
		w.fault(func([]byte) *srv6.EchoAnswer {
			if w.underlay.sent.Load()%4 == 0 {
				return &srv6.EchoAnswer{}
			}
			return nil
		})
		w.pass(10 * time.Minute)
		if s := w.node2(); s.Error != "" || s.Lost+s.Answered < 50 {
			t.Errorf("want at least 50 probes and no error, got %+v", s)
		}
	})
}

// Every ten seconds, a node of a small cluster gets two probes, and 16 short ones on other paths.
func TestProbesArePaced(t *testing.T) {
	inWorld(t, func(w *world) {
		w.started()
		w.underlay.sent.Store(0)
		w.pass(100 * time.Second)
		if n := w.underlay.sent.Load(); n < 18*7 || n > 18*14+1 {
			t.Errorf("%d probes of a node in 100 s, want about 180", n)
		}
	})
}

// In a large cluster, an agent probes only a limited number of nodes each second, and eventually probes every node.
func TestProbesOfManyNodesAreSpread(t *testing.T) {
	const nodes = 800
	inWorld(t, func(w *world) {
		w.started()
		many := changed(func(c *resolve.Candidates) {
			for i := range nodes {
				n := model.Node{Name: fmt.Sprintf("far%d", i), Locator: netip.MustParsePrefix(fmt.Sprintf("2001:db8:1:%x::/64", i))}
				c.Nodes = append(c.Nodes, n)
				l, err := srv6.LocatorFrom(n.Locator)
				if err != nil {
					t.Fatal(err)
				}
				w.routes.SetHops(srv6.NewSID(l, srv6.DefaultFunction, 0, 0).Addr(), routes.Hop{Link: uplinkIndex, Gateway: netip.MustParseAddr("fd00::fe"), Weight: 1})
			}
		})
		w.say(model.Diff(good(), many))
		w.pass(time.Second)
		for range 20 {
			w.underlay.sent.Store(0)
			w.pass(time.Second)
			if n := w.underlay.sent.Load(); n > 2*3*peersAtOnce { // a new node gets three probes, and one second can include two rounds
				t.Fatalf("%d probes within a second, which is above the limit", n)
			}
		}
		w.pass(20 * time.Second)
		w.ask(func() {
			for _, n := range w.agent.status().Nodes {
				if n.Answered == 0 {
					t.Errorf("node %s was not probed within 40 s", n.Node)
				}
			}
		})
	})
}
