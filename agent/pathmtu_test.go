// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/resolve"
)

// narrow makes the underlay silently drop all packets that are longer than mtu, and "loss" percent of the other
// packets.
func (w *world) narrow(mtu, loss int) {
	random := rand.New(rand.NewPCG(1, 2))
	w.fault(func(frame []byte) *srv6.EchoAnswer {
		if len(frame) > packet.EthernetLen+mtu || random.IntN(100) < loss {
			return &srv6.EchoAnswer{}
		}
		return nil
	})
}

// tooBig simulates an ICMPv6 Packet Too Big error about a workload's frame to node2.
func (w *world) tooBig() {
	w.ask(func() {
		w.underlay.echoes.Put(walk.EchoAnswer{Type: packet.ICMPv6PacketTooBig, MTU: 1280, To: packet.IP{Hi: 0x20010db8_00000002}})
	})
}

func TestPathMTUFollowsThePath(t *testing.T) {
	inWorld(t, func(w *world) {
		w.started()
		for _, step := range []struct{ mtu, want int }{{1400, 1400}, {1399, 1399}, {601, 601}, {1553, 1553}, {9000, 0}, {1280, 1280}} {
			w.narrow(step.mtu, 0)
			w.pass(21 * time.Second)
			if s := w.node2(); s.PathMTU != step.want || (step.want != 0 && s.MTU != step.want-54) {
				t.Errorf("with a path MTU of %d bytes, the node's status has the wrong MTU: %+v", step.mtu, s)
			}
		}
	})
}

func TestLostProbesDoNotLowerThePathMTU(t *testing.T) {
	for mtu, want := range map[int]int{9000: 0, 1400: 1400} {
		inWorld(t, func(w *world) {
			w.started()
			w.narrow(mtu, 0)
			w.pass(time.Minute)
			for _, loss := range []int{5, 100, 0} {
				w.narrow(mtu, loss)
				for range 300 {
					w.pass(time.Second)
					if w.node2().PathMTU != want {
						t.Fatalf("wrong path MTU for a path of %d bytes that loses %d%% of the packets: %+v", mtu, loss, w.node2())
					}
				}
			}
		})
	}
}

func TestPacketTooBigOnlyStartsAProbe(t *testing.T) {
	inWorld(t, func(w *world) {
		w.started()
		w.pass(time.Minute)
		var long atomic.Int64
		w.fault(func(frame []byte) *srv6.EchoAnswer {
			if len(frame) > 1280 {
				long.Add(1)
			}
			return nil
		})
		for range 600 {
			w.tooBig()
			w.pass(100 * time.Millisecond)
		}
		// Without the Packet Too Big errors, the agent would send at most 8 long probes per minute.
		if s, n := w.node2(), long.Load(); s.PathMTU != 0 || s.Error != "" || n < 15 || n > 31 {
			t.Errorf("%d long probes in a minute, want one every two or three seconds: %+v", n, s)
		}
	})
}

// However the agent learns that a native path is too narrow, it reports one finding with the spec.mtu that fits.
func TestNarrowFabricIsOneFindingThatNamesSpecMTU(t *testing.T) {
	gateway := netip.MustParseAddr("fd00::fe")
	for name, c := range map[string]struct{ route, fabric, fits int }{
		"the route":           {1500, 9000, 1446},
		"a switch":            {1600, 1400, 1346},
		"the route, a switch": {1500, 1400, 1346},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.started()
				w.say(model.Diff(good(), changed(func(c *resolve.Candidates) { c.Networks[0].MTU = model.DefaultMTU })))
				w.toNode2(routes.Hop{Link: uplinkIndex, Gateway: gateway, MTU: c.route, Weight: 1})
				w.narrow(c.fabric, 0)
				w.pass(time.Minute)
				for where, texts := range w.told() {
					if len(texts) != 1 || !strings.Contains(texts[0], fmt.Sprint("set spec.mtu to ", c.fits)) {
						t.Errorf("%s: %q, want one finding that advises the MTU %d", where, texts, c.fits)
					}
				}

				w.toNode2(routes.Hop{Link: uplinkIndex, Gateway: gateway, Weight: 1})
				w.narrow(9000, 0)
				w.pass(time.Minute)
				for where, texts := range w.told() {
					if len(texts) > 0 {
						t.Errorf("%s: after the repair the agent still reports %q", where, texts)
					}
				}
			})
		})
	}
}
