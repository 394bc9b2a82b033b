// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/kernel/routes/routestest"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// newAskingRig returns a rig whose node has answered probes and a question for a while.
func newAskingRig(t *testing.T) (*udpRig, Asked) {
	r := newUDPRig(t, everyLane(9000))
	asked := Asked{"n1", srv6.Question{Kind: srv6.AskNextHop, Network: 1}}
	r.Ask([]Asked{asked})
	r.after(30)
	return r, asked
}

// hearing runs the rounds of one second, in which one datagram arrives from a node.
func (r *udpRig) hearing(node string) {
	r.arrivals = map[string]int{node: 1}
	for round := range time.Second / QueryEvery {
		r.step(QueryEvery, round == 0)
	}
}

func TestOverloadedLinkIsNoFault(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	// Each function returns the free bytes of the link's queue in one second.
	for name, free := range map[string]func(second int) int{
		"only short packets fit": func(int) int { return 1200 },
		"the room varies":        func(int) int { return random.IntN(3000) },
		"long bursts of loss": func(second int) int {
			if second%20 == 0 {
				return 1 << 20
			}
			return 0
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, asked := newAskingRig(t)
			room := 0
			r.passes = func(_ uint64, size int) bool {
				size += model.UDPOverhead4
				if size > room {
					return false
				}
				room -= size
				return true
			}
			for second := range 300 {
				room = free(second)
				r.hearing("n1")
				if f := r.Findings(); len(f) > 0 {
					t.Fatalf("after %d s, the findings are %q", second, f)
				}
				if r.Answer(asked).Silent() || r.tables.Liveness("n1").Unreachable {
					t.Fatalf("after %d s, the node counts as silent", second)
				}
			}
		})
	}
}

func TestDatagramsDoNotHideAFailedNode(t *testing.T) {
	for name, c := range map[string]struct {
		sender  string
		seconds int
	}{
		"they come from another node": {"idle1", 20},
		"the node can only send":      {"n1", 35},
	} {
		t.Run(name, func(t *testing.T) {
			r, asked := newAskingRig(t)
			r.among(2)
			r.mtu = everyLane(0)
			for range c.seconds {
				r.hearing(c.sender)
			}
			if f := r.Findings(); len(f.WithCode(finding.NodeSilent)) != 1 || !r.Answer(asked).Silent() {
				t.Errorf("the findings are %q, and the answer is %+v", f, r.Answer(asked))
			}
		})
	}
}

func TestBusySenderGetsADatagramEverySecond(t *testing.T) {
	r := newUDPRig(t, everyLane(9000))
	for second := range 30 {
		r.arrivals = map[string]int{"n1": esp.ManyArrivals}
		r.second()
		if len(r.arrived) == 0 {
			t.Fatalf("the node got nothing in second %d", second)
		}
	}
}

func TestCardThatCorruptsBatchesIsReportedUntilItsRepair(t *testing.T) {
	r := newUDPRig(t, everyLane(9000))
	kernel := routestest.New()
	kernel.SetLink(2, routes.Link{Name: "eth0"})
	r.config.Routes = kernel
	r.after(30)
	r.spoilsBatches = true
	r.after(20)
	for range 60 {
		r.second()
		f := r.Findings()
		if len(f) != 1 || !strings.HasSuffix(f[0].Remedy, "on node n0, run: ethtool -K eth0 tx-udp-segmentation off") {
			t.Fatalf("the findings are %q", f)
		}
	}
	r.spoilsBatches = false
	r.after(16)
	if f := r.Findings(); len(f) > 0 {
		t.Errorf("after the repair, the findings are %q", f)
	}
}

func TestOnlyAReplyEndsASilence(t *testing.T) {
	r, asked := newAskingRig(t)
	r.mtu = everyLane(0)
	r.after(10)
	if !r.Answer(asked).Silent() {
		t.Fatal("a node that sends nothing is not silent")
	}
	r.hearing("n1")
	if !r.Answer(asked).Silent() {
		t.Error("a datagram that is no reply has ended the silence")
	}
	r.mtu = everyLane(9000)
	r.after(10)
	if r.Answer(asked).Silent() {
		t.Error("the node replies, but is still silent")
	}
}
