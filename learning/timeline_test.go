// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"net/netip"
	"testing"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
)

const (
	strong = arpnd.Strong
	weak   = arpnd.Weak
	data   = arpnd.Packet

	sec = time.Second
)

func runTimelines(t *testing.T, o Options, all map[string]func(*timeline)) {
	for name, run := range all {
		t.Run(name, func(t *testing.T) { run(newTimeline(t, o)) })
	}
}

func TestTimelineOfSilence(t *testing.T) {
	runTimelines(t, Options{}, map[string]func(*timeline){
		"a silent host is probed, then the data path is asked, then the bindings are deleted": func(l *timeline) {
			l.learn(1)
			l.until(101 * sec)
			// Setting the port up makes the Core check the port's bindings again. The check must cause no extra probe.
			l.setUp(7, true)
			l.until(time.Hour)
			l.want("1m40s probe ip1 mac1 7, 2m30s probe ip1 mac1 7, 3m20s probe ip1 mac1 7, 4m10s probe ip1 mac1 7, 5m0s probe ip1 mac1 7, " +
				"5m0s ask mac1, 5m0s ask ip1, 5m0s delete mac1, 5m0s delete ip1")
		},
		"the Core ignores a last-seen time that it did not ask for": func(l *timeline) {
			l.learn(0)
			l.mute = true
			l.until(100 * sec)
			l.LastSeen(macKey(1), l.time().Mono, true, l.time())
			l.until(301500 * time.Millisecond)
			l.setUp(7, true)
			l.want("5m0s ask mac1, 5m1s ask mac1")
			// The data path reports a time in the future. The Core must use the current time instead.
			l.LastSeen(macKey(1), l.time().Mono+second, true, l.time())
			l.mute = false
			l.until(time.Hour)
			l.want("5m1.5s refresh mac1 7, 10m1.5s ask mac1, 10m1.5s delete mac1")
		},
		"the data path is asked again before each delete": func(l *timeline) {
			l.learn(0)
			l.mute = true
			l.until(300 * sec)
			l.LastSeen(macKey(1), l.time().Mono-299_500_000_000, true, l.time())
			l.until(301 * sec)
			l.want("5m0s ask mac1, 5m0s refresh mac1 7, 5m0.5s ask mac1")
		},
		"a stored binding's expiry counts from when the Core first sees it": func(l *timeline) {
			l.until(10 * sec)
			l.put(macKey(1), model.Binding{Node: "A", Endpoint: refOf(7)})
			l.until(20 * sec)
			l.frame(weak, 7, 1, 0)
			l.until(80 * sec)
			if got := l.stored[macKey(1)].LastObserved - simWall; got != 20e6 {
				l.t.Errorf("last observed after %d µs, want 20 s", got)
			}
			l.until(time.Hour)
			l.want("1m10s refresh mac1 7, 5m20s ask mac1, 5m20s delete mac1")
		},
		"a binding without a port expires without a question to the data path": func(l *timeline) {
			l.SetEndpoint(model.Endpoint{EndpointRef: refOf(6), Network: modelNet}, l.time())
			l.put(ipKey(1), model.Binding{Node: "A", Endpoint: refOf(6), MAC: macN(1)})
			l.until(time.Hour)
			l.want("5m0s delete ip1")
			l.EndpointGone(refOf(6).EndpointKey, l.time())
		},
		"nothing expires while the gate is closed": func(l *timeline) {
			l.learn(0)
			l.Gate(false, l.time())
			l.until(400 * sec)
			l.Gate(true, l.time())
			l.want("6m40s ask mac1, 6m40s delete mac1")
		},
	})
}

func TestTimelineOfIgnoredFrames(t *testing.T) {
	runTimelines(t, Options{}, map[string]func(*timeline){
		"no port, endpoint or network": func(l *timeline) {
			l.frame(arpnd.None, 7, 1, 1)
			l.frame(strong, 9, 1, 1)
			l.setUp(8, false)
			l.frame(strong, 8, 1, 1)
			l.SetNetwork(model.Network{Name: modelNet}, l.time())
			l.frame(strong, 7, 1, 1)
			l.NetworkGone(modelNet, l.time())
			l.frame(strong, 7, 1, 1)
			l.EndpointGone(refOf(7).EndpointKey, l.time())
			l.frame(strong, 7, 1, 1)
			l.want("0s NoPort 1, 0s NoPort 2, 0s Off 1, 0s Off 2, 0s NoPort 3")
		},
		"the gateway, and addresses outside the network": func(l *timeline) {
			l.SetNetwork(model.Network{
				Name: modelNet, Prefixes: []netip.Prefix{netip.PrefixFrom(ipN(9).Addr(), 32)},
				Learning: model.Learning{Enabled: true}, Gateway: model.Gateway{Addresses: addrs(ipN(9)), MAC: macN(9)},
			}, l.time())
			l.frame(strong, 7, 9, 1)
			l.frame(strong, 7, 1, 9)
			l.frame(strong, 7, 1, 1)
			l.want("0s Gateway 1, 0s create mac1 7, 0s Gateway 2, 0s OutOfPrefix 1")
		},
		"static MACs and addresses are not learned, even before they are stored": func(l *timeline) {
			l.SetEndpoint(model.Endpoint{EndpointRef: refOf(8), Network: modelNet, MAC: macN(8), Addresses: addrs(ipN(8))}, l.time())
			l.frame(strong, 7, 8, 8)
			l.frame(strong, 7, 1, 8)
			l.frame(strong, 8, 8, 2)
			l.put(macKey(3), model.Binding{Node: "B", Static: true, Endpoint: refOf(7)})
			l.frame(strong, 7, 3, 3)
			l.want("0s Static 1, 0s create mac1 7, 0s Static 2, 0s create ip2 8, 0s Static 3")
		},
		"a static claim cancels pending claims of the same address": func(l *timeline) {
			l.Gate(false, l.time())
			l.learn(1)
			l.frame(weak, 7, 1, 2, snoop.DAD)
			l.SetEndpoint(model.Endpoint{EndpointRef: refOf(8), Network: modelNet, MAC: macN(8), Addresses: addrs(ipN(1), ipN(2))}, l.time())
			l.Gate(true, l.time())
			l.until(10 * sec)
			l.want("0s create mac1 7")
		},
		"weak evidence takes nothing that is stored or being written": func(l *timeline) {
			l.put(macKey(2), atB(0))
			l.frame(weak, 7, 2, 2)
			l.hold = true
			l.frame(weak, 7, 1, 1)
			l.frame(weak, 8, 1, 1)
			l.frame(weak, 8, 3, 0)
			l.want("0s Weak 1, 0s create mac1 7, 0s Weak 2, 0s Weak 3, 0s create mac3 8")
			l.store(macKey(3), atB(0))
			l.release()
			l.want("0s Conflicts 1, 0s Weak 4")
		},
	})
}

func TestTimelineOfLimits(t *testing.T) {
	runTimelines(t, Options{MaxMACs: 8, MaxAddresses: 1}, map[string]func(*timeline){
		"a second limit event needs a fall below three quarters of the limit": func(l *timeline) {
			oldest, next := 1, 1
			for _, x := range []struct {
				free          int
				count, report string
			}{{0, "0s MACLimit 1", "5s MAC limit mac99 7"}, {2, "5s MACLimit 2", ""}, {3, "10s MACLimit 3", "15s MAC limit mac99 7"}} {
				for range x.free {
					l.put(macKey(oldest), atB(0))
					oldest++
				}
				for ; l.ports[7].macs < 8 && next < 20; next++ {
					l.frame(strong, 7, next, 0)
				}
				l.log = nil
				l.frame(weak, 7, 99, 99)
				l.want(x.count)
				l.elapsed += roomWait
				l.Tick(l.time())
				l.want(x.report)
			}
		},
		"the address limit applies to each MAC": func(l *timeline) {
			l.learn(1)
			l.frame(strong, 7, 1, 2)
			l.frame(strong, 7, 2, 1)
			l.frame(strong, 7, 1, 2)
			l.frame(strong, 7, 1, 4)
			l.want("0s AddressLimit 1, 0s create mac2 7, 0s update ip1 7, 0s create ip2 7, 0s AddressLimit 2")
		},
		"dropped observations cause at most one event in ten minutes": func(l *timeline) {
			for _, at := range []time.Duration{0, 599 * sec, 600 * sec} {
				l.until(at)
				l.ObservationsDropped(7, 0, l.time())
				l.ObservationsDropped(9, 0, l.time())
			}
			l.want("0s observation limit ip0 7, 10m0s observation limit ip0 7")
		},
	})
}

func TestTimelineOfMoves(t *testing.T) {
	runTimelines(t, Options{}, map[string]func(*timeline){
		"the old port is probed once": func(l *timeline) {
			l.learn(2)
			l.learn(1)
			l.put(macKey(1), atB(0))
			l.put(ipKey(1), atB(1))
			l.put(ipKey(2), model.Binding{Node: "B", Static: true})
			l.want("0s lost mac1 7, 0s probe ip1 mac1 7, 0s lost ip1 7")
			if m := l.Moves(); len(m) != 2 || m[0].Key != ipKey(1) || m[0].From.Node != "A" || m[0].To.Node != "B" {
				l.t.Errorf("got the moves %+v, want 2, the newest being that of ip1 from A to B", m)
			}
		},
		"an address written elsewhere follows its MAC after 30 s": func(l *timeline) {
			l.learn(0)
			l.put(ipKey(1), atB(2))
			l.until(10 * sec)
			l.put(ipKey(1), atB(1))
			l.until(20 * sec)
			// Node B refreshes the binding. The refresh must not restart the wait of 30 s, which began at 10 s.
			l.put(ipKey(1), atB(1))
			l.until(50 * sec)
			l.want("40s takeover ip1 7, 40s moved ip1 7")
		},
		"an address does not follow its MAC to an endpoint without a port": func(l *timeline) {
			l.SetEndpoint(model.Endpoint{EndpointRef: refOf(6), Network: modelNet}, l.time())
			l.put(macKey(1), model.Binding{Node: "A", Endpoint: refOf(6)})
			l.put(ipKey(1), atB(1))
			l.until(50 * sec)
			l.EndpointGone(refOf(6).EndpointKey, l.time())
			l.want("50s delete mac1")
		},
		"an address follows its MAC at once if it was written before the MAC moved": func(l *timeline) {
			old := l.store(ipKey(1), atB(1))
			l.learn(0)
			l.onStored(ipKey(1), new(old), l.time())
			l.want("0s takeover ip1 7, 0s moved ip1 7")
		},
		"an address follows 30 s after its MAC was learned from a weak frame": func(l *timeline) {
			l.put(ipKey(1), atB(1))
			l.until(10 * sec)
			l.frame(weak, 7, 1, 0)
			l.until(50 * sec)
			l.want("10s create mac1 7, 40s takeover ip1 7, 40s moved ip1 7")
		},
		"a move above the limit waits for a second, and the latest claim wins": func(l *timeline) {
			l.learn(0)
			for range moveBurst / 2 {
				l.frame(strong, 8, 1, 0)
				l.frame(strong, 7, 1, 0)
			}
			l.log = nil
			l.frame(strong, 8, 1, 0)
			l.until(sec)
			l.want("1s takeover mac1 8, 1s moved mac1 8")
			l.frame(strong, 7, 1, 0)
			l.frame(strong, 8, 1, 0)
			l.until(10 * sec)
		},
	})
}

func TestTimelineOfQuestions(t *testing.T) {
	contested := func(l *timeline) {
		l.frame(strong, 8, 2, 0)
		l.learn(1)
		l.until(sec)
		l.frame(data, 8, 2, 1)
		l.frame(data, 8, 2, 1)
		l.want("1s Contested 1, 1s probe ip1 mac1 7, 1s Contested 2")
	}
	answer := func(l *timeline, port table.PortID, mac int) {
		l.Signal(snoop.Signal{Kind: snoop.Answer, Network: modelNet, Port: port, MAC: macN(mac), IP: ipN(1)}, l.time())
	}
	runTimelines(t, Options{}, map[string]func(*timeline){
		"a claimant that answers gets the address of a silent host": func(l *timeline) {
			contested(l)
			l.until(2050 * time.Millisecond)
			l.want("1.35s ask ip1, 1.35s probe ip1 mac1 7, 1.7s ask ip1, 1.7s probe ip1 mac1 7, 2.05s ask ip1, " +
				"2.05s probe ip1 ip0 7, 2.05s probe ip1 ip0 8, 2.05s probe ip1 mac2 8")
			answer(l, 8, 2)
			l.want("2.05s Observations 5, 2.05s takeover ip1 8, 2.05s moved ip1 8")
		},
		"a host does not count as silent until the data path confirms it": func(l *timeline) {
			contested(l)
			l.mute = true
			l.until(3 * sec)
			answer(l, 8, 2)
			l.want("1.35s ask ip1, 2.35s ask ip1")
		},
		"an owner that answers is probed at most once per second": func(l *timeline) {
			contested(l)
			answer(l, 7, 1)
			l.frame(data, 8, 2, 1)
			l.until(2 * sec)
			answer(l, 7, 1)
			l.until(20 * sec)
			l.want("1s Contested 3, 2s probe ip1 mac1 7, 4s probe ip1 mac2 8")
		},
		"the owner keeps the address if the data path has seen it": func(l *timeline) {
			contested(l)
			l.mute = true
			l.until(2 * sec)
			l.LastSeen(ipKey(1), l.time().Mono-second, true, l.time())
			l.until(20 * sec)
			l.want("1.35s ask ip1, 4s probe ip1 mac2 8")
		},
		"the owner is no longer probed after the address has moved": func(l *timeline) {
			contested(l)
			l.put(ipKey(1), model.Binding{Node: "A", Endpoint: refOf(7), MAC: macN(3)})
			l.until(20 * sec)
			l.want("4s probe ip1 mac2 8")
		},
		"a data packet takes another node's address only if that node is dead": func(l *timeline) {
			l.learn(0)
			l.put(ipKey(2), model.Binding{Node: "B", Endpoint: refOf(8), MAC: macN(2)})
			l.frame(data, 7, 1, 2)
			l.NodeAlive("B", false, l.time())
			l.frame(data, 7, 1, 2)
			l.want("0s Contested 1, 0s takeover ip2 7, 0s moved ip2 7")
		},
		"an address in duplicate address detection is probed three times": func(l *timeline) {
			l.learn(0)
			l.frame(weak, 7, 1, 1, snoop.DAD)
			l.frame(weak, 7, 1, 1) // this frame comes before the first probe, so it is no answer
			l.until(6 * sec)
			l.frame(weak, 7, 1, 1) // this frame comes too long after the last probe to be an answer
			l.want("0s Weak 1, 1.5s probe ip1 mac1 7, 3s probe ip1 mac1 7, 4.5s probe ip1 mac1 7, 6s Weak 2")
		},
		"the probe follows the host's last ARP probe, and only an answer counts": func(l *timeline) {
			l.learn(0)
			l.frame(weak, 7, 1, 1, snoop.ARPProbe)
			l.until(sec)
			l.frame(weak, 7, 1, 1, snoop.ARPProbe)
			l.until(3 * sec)
			l.frame(weak, 7, 2, 1)
			l.frame(weak, 7, 1, 1, snoop.Solicited)
			l.until(20 * sec)
			l.want("2.5s probe ip1 mac1 7, 3s create mac2 7, 3s Weak 1, 3s create ip1 7")
		},
		"no probe is sent if the address or the host has moved to another node": func(l *timeline) {
			l.frame(weak, 7, 1, 1, snoop.DAD)
			l.frame(weak, 7, 2, 2, snoop.DAD)
			l.put(ipKey(1), atB(9))
			l.put(macKey(2), atB(0))
			l.until(10 * sec)
			l.want("0s create mac1 7, 0s create mac2 7, 0s lost mac2 7")
		},
	})
}
