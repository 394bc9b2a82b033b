// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

// sentProbe describes a probe for the function that decides its fate.
type sentProbe struct {
	node, lane, length int
	at                 time.Duration // the time since the start of the test
}

// These are the usual round-trip time, and the values that stand for a lost probe and for one that no worker sends.
const (
	usualRTT = 200 * time.Microsecond
	never    = time.Duration(-1)
	unsent   = time.Duration(-2)
)

// lossRig is a cluster in simulated time, in which a function returns the round-trip time of each probe.
type lossRig struct {
	*rig
	rtt     func(sentProbe) time.Duration
	random  *rand.Rand
	began   time.Time
	next    time.Time // the time for which the Manager has asked
	answers []walk.EchoAnswer
}

// newLossRig returns a cluster that has run for a minute without loss. The first "shared" nodes share a Network with
// the rig's node.
func newLossRig(t *testing.T, transport model.Transport, nodes, shared int) *lossRig {
	r := &lossRig{rig: newRig(t, nodes, 0, model.Node{Receives: &model.Receives{}}), random: rand.New(rand.NewPCG(1, 2))}
	r.began = r.now
	r.prober = r
	r.underlay = r
	r.config.Transport = transport
	r.box = outbox.New[walk.EchoAnswer](2048)
	r.reader.Add(r.box)
	if transport == model.UDP {
		r.address = netip.MustParseAddrPort("192.0.2.2:4754")
	}
	for node := range shared {
		(&clusterRig{rig: r.rig}).share(node + 1)
	}
	r.lose(0, nil)
	r.pass(60, nil)
	return r
}

func (*lossRig) LargestMTU() int { return 1364 }

func (r *lossRig) SendUplink(_ int, flow uint64, frame []byte) (*atomic.Int64, error) {
	r.packets++
	ip := packet.IPv6(frame[packet.EthernetLen:])
	p := sentProbe{node: int(ip.Destination().Hi - locator(0).Hi), lane: int(flow % 16), length: len(frame), at: r.now.Sub(r.began)}
	at := new(atomic.Int64)
	rtt := r.rtt(p)
	if rtt != unsent {
		at.Store(int64(p.at))
	}
	token := frame[r.hops["n1"][0].Encap.ProbeLen()-4:]
	if ip.NextHeader() == packet.ProtoICMPv6 {
		token = frame[srv6.BaseOverhead+4:]
	}
	if rtt >= 0 {
		a := srv6.EchoAnswer{Type: packet.ICMPv6EchoReply, Token: binary.BigEndian.Uint32(token), From: ip.Destination()}
		r.answers = append(r.answers, walk.EchoAnswer{EchoAnswer: a, At: int64(p.at + rtt)})
	}
	return at, nil
}

func (r *lossRig) SendAsData(uplink int, flow uint64, frame []byte) (*atomic.Int64, error) {
	return r.SendUplink(uplink, flow, frame)
}

// lose makes the underlay lose a share of the probes for which hit returns true.
func (r *lossRig) lose(share float64, hit func(sentProbe) bool) {
	r.rtt = func(p sentProbe) time.Duration {
		if r.random.Float64() < share && hit(p) {
			return never
		}
		return usualRTT
	}
}

func toFirst(p sentProbe) bool { return p.node == 1 }
func toAll(sentProbe) bool     { return true }

// pass runs the Manager as the event loop does, until the seconds have passed or done returns true. It reports whether
// done did.
func (r *lossRig) pass(seconds int, done func() bool) bool {
	for range seconds {
		tick := r.now.Add(time.Second)
		for r.now.Before(tick) {
			r.now = manager.Earliest(tick, r.next)
			r.answers = slices.DeleteFunc(r.answers, func(a walk.EchoAnswer) bool { return a.At <= int64(r.now.Sub(r.began)) && r.box.Put(a) })
			r.OnUpdate(&manager.Update{Probe: r.now.Equal(tick)})
			r.next = r.Apply(r.now).Next
		}
		if done != nil && done() {
			return true
		}
	}
	return false
}

func (r *lossRig) losses() finding.List { return r.Findings().WithCode(finding.PathLossy) }
func (r *lossRig) reports() bool        { return len(r.losses()) > 0 }
func (r *lossRig) quiet() bool          { return !r.reports() }

// lossyRows returns the status of the nodes whose paths are lossy.
func (r *lossRig) lossyRows() []status.Node {
	var st status.Status
	for name := range r.sessions {
		st.Nodes = append(st.Nodes, status.Node{Node: name, Alive: true})
	}
	r.Report(&st)
	return slices.DeleteFunc(st.Nodes, func(n status.Node) bool { return !n.Lossy })
}

func inBothTransports(t *testing.T, name string, test func(*testing.T, model.Transport)) {
	for _, transport := range []model.Transport{model.UDP, model.Native} {
		t.Run(fmt.Sprint(name, "/", transport), func(t *testing.T) { test(t, transport) })
	}
}

func TestLossyPathIsReportedUntilItsRepair(t *testing.T) {
	for name, share := range map[string]float64{"one direction": 0.1, "both directions": 0.19, "heavy": 0.3} {
		inBothTransports(t, name, func(t *testing.T, transport model.Transport) {
			r := newLossRig(t, transport, 2, 2)
			r.lose(share, toFirst)
			if !r.pass(120, r.reports) {
				t.Fatalf("after two minutes the findings are %q", r.Findings())
			}
			if r.pass(60, r.quiet) {
				t.Fatal("the finding ends while the loss lasts")
			}
			row := r.lossyRows()[0]
			f := r.losses()[0]
			want := fmt.Sprintf("Node n1: the underlay loses about %.0f%% of the round trips between it and node n0", 100*row.RecentLoss)
			if !strings.HasPrefix(f.String(), want) || f.Severity != finding.Problem || r.PathProblems()["n1"] != f.Detail() {
				t.Errorf("the finding is %q, and the problems are %q", f, r.PathProblems())
			}
			if row.RecentLoss < share/2 || row.RecentLoss > share*1.7 {
				t.Errorf("the measured loss is %v", row.RecentLoss)
			}
			r.lose(0, nil)
			if !r.pass(12, r.quiet) {
				t.Errorf("after the repair the findings are %q", r.Findings())
			}
		})
	}
}

func TestHeavyLossIsReported(t *testing.T) {
	for _, percent := range []int{20, 40, 50, 60, 70, 80, 90, 95} {
		inBothTransports(t, fmt.Sprint(percent), func(t *testing.T, transport model.Transport) {
			share := float64(percent) / 100
			r := newLossRig(t, transport, 2, 2)
			r.lose(share, toFirst)
			if !r.pass(120, func() bool { return len(r.Findings()) > 0 }) {
				t.Fatal("after two minutes there is no finding")
			}
			// With native SRv6, the first finding may be PathBroken.
			if !r.pass(600, r.reports) {
				t.Fatalf("the findings are %q", r.Findings())
			}
			if got := r.lossyRows()[0].RecentLoss; math.Abs(got-share) > 0.15 {
				t.Errorf("the measured loss is %v", got)
			}
			r.lose(0, nil)
			if !r.pass(12, r.quiet) {
				t.Errorf("after the repair the findings are %q", r.Findings())
			}
		})
	}
}

// Each of the 99 paths is a trial of its own. About one of 100 takes longer than two minutes.
func TestNodeWithABadLinkHasOneFinding(t *testing.T) {
	testkit.SkipInCore(t, "a hundred simulated nodes")
	inBothTransports(t, "99 peers", func(t *testing.T, transport model.Transport) {
		r := newLossRig(t, transport, 99, 99)
		r.lose(0.1, toAll)
		r.pass(120, nil)
		if rows := r.lossyRows(); len(rows) < 90 {
			t.Errorf("only %d paths count as lossy", len(rows))
		}
		if f := r.losses(); len(f) != 1 || f[0].Object != finding.Node("n0") || f[0].LossyPaths != len(r.lossyRows()) {
			t.Errorf("the findings are %q", f)
		}
		r.packets = 0
		r.pass(10, nil)
		if r.packets > 10*3500 {
			t.Errorf("%d probes in 10 s", r.packets)
		}
		r.lose(0, nil)
		if !r.pass(30, r.quiet) {
			t.Errorf("after the repair the findings are %q", r.Findings())
		}
	})
}

func TestBadLinkIsFoundWithoutSharedNetworks(t *testing.T) {
	inBothTransports(t, "99 distant peers", func(t *testing.T, transport model.Transport) {
		r := newLossRig(t, transport, 99, 0)
		r.lose(0.1, toAll)
		if !r.pass(900, r.reports) {
			t.Error("there is no finding")
		}
	})
}

func TestCableThatLosesOnlyLongPacketsIsLossy(t *testing.T) {
	inBothTransports(t, "long", func(t *testing.T, transport model.Transport) {
		r := newLossRig(t, transport, 1, 1)
		r.lose(0.1, func(p sentProbe) bool { return p.length > 1000 })
		if !r.pass(2000, r.reports) {
			t.Error("there is no finding")
		}
	})
}

func TestOnlyLossIsReportedAsLoss(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	when := func(condition bool, rtt time.Duration) time.Duration {
		if condition {
			return rtt
		}
		return usualRTT
	}
	// stalled returns the delay by a worker that runs only in the second half of each period.
	stalled := func(p sentProbe, period time.Duration) time.Duration { return max(usualRTT, period/2-p.at%period) }
	count := 0
	for name, rtt := range map[string]func(sentProbe) time.Duration{
		"single lost probes": func(sentProbe) time.Duration {
			count++
			return when(count%200 == 0, never)
		},
		"restarts": func(p sentProbe) time.Duration { return when(p.at%(7*time.Second) < 3*time.Second, never) },
		"upgrades": func(p sentProbe) time.Duration {
			return when(p.at%(1010*time.Millisecond) < 70*time.Millisecond, never)
		},
		"a dead node":            func(sentProbe) time.Duration { return never },
		"a broken lane":          func(p sentProbe) time.Duration { return when(p.lane%4 == 1, never) },
		"late answers":           func(p sentProbe) time.Duration { return stalled(p, 4300*time.Millisecond) },
		"one late worker":        func(p sentProbe) time.Duration { return when(p.lane%2 == 0, stalled(p, 4300*time.Millisecond)) },
		"a worker does not send": func(sentProbe) time.Duration { return when(random.IntN(5) == 0, unsent) },
		"most lanes are broken":  func(p sentProbe) time.Duration { return when(p.lane%8 != 1, never) },
		"short runs between outages": func(p sentProbe) time.Duration {
			return when(p.at%(110*time.Millisecond) > 25*time.Millisecond, never)
		},
		"all queues are full": func(p sentProbe) time.Duration {
			if p.at > fastestFor { // a delay that lasts longer counts as a longer route
				return usualRTT
			}
			if random.IntN(5) > 0 {
				return never
			}
			return 10 * time.Millisecond
		},
		"a worker's queue is full": func(p sentProbe) time.Duration {
			if p.lane%2 == 0 && random.IntN(3) == 0 {
				return never
			}
			return when(p.lane%2 == 0, 10*time.Millisecond)
		},
		"a stalled worker's queue overflows": func(p sentProbe) time.Duration {
			const period = 170 * time.Millisecond
			if delay := stalled(p, period); delay == usualRTT || delay > period/4 {
				return when(p.lane%2 == 0, delay)
			}
			return when(p.lane%2 == 0, never)
		},
	} {
		inBothTransports(t, name, func(t *testing.T, transport model.Transport) {
			r := newLossRig(t, transport, 1, 1)
			r.rtt = rtt
			if r.pass(600, r.reports) {
				t.Errorf("the findings are %q", r.Findings())
			}
		})
	}
}

func TestLossyNodeThatDiesHasOnlyItsOwnFinding(t *testing.T) {
	r := newLossRig(t, model.UDP, 1, 1)
	r.lose(0.1, toAll)
	if !r.pass(120, r.reports) || len(r.lossyRows()[0].Error) > 0 {
		t.Fatalf("want a lossy node that counts as reached, got %+v", r.lossyRows())
	}
	r.lose(1, toAll)
	r.pass(20, nil)
	if f := r.Findings(); len(f) != 1 || f[0].Code != finding.NodeSilent {
		t.Errorf("the findings are %q", f)
	}
}

func TestBrokenLaneIsAWarningForTraces(t *testing.T) {
	r := newLossRig(t, model.UDP, 1, 1)
	r.lose(1, func(p sentProbe) bool { return p.lane == 5 })
	r.pass(60, nil)
	if w := r.PathWarnings()["n1"].Cause; !strings.Contains(w, "one of the 16 paths") || len(r.PathProblems()) > 0 {
		t.Errorf("the warning is %q, and the problems are %q", w, r.PathProblems())
	}
}
