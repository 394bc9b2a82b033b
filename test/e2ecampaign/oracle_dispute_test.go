// SPDX-License-Identifier: Apache-2.0

package e2ecampaign

import (
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// dispute is two guests that want one pair of addresses, and perhaps one MAC.
type dispute struct {
	guests [2]*twin
	number number
	mac    net.HardwareAddr // nil if the guests keep their own MACs
	winner int              // the index of the guest that should get the traffic
}

// disputeLab has a dispute about addresses and one about a MAC, each on one node and across two. A client sends
// datagrams to all their addresses. Every host has a copy on a Linux bridge.
type disputeLab struct {
	*oracle
	disputes []*dispute
}

func newDisputeLab(t *testing.T) *disputeLab {
	testkit.RequireRoot(t)
	c := kubelab.NewWith(t, apitest.Options{}, append([]string{"--max-ports=10"}, kubelab.NoRoutineProbes...)...)
	c.AddOpenRed()
	l := &disputeLab{oracle: &oracle{campaign: &campaign{Cluster: c}}}
	l.addBridge()
	l.probes.seen = map[probeFlow][2]delivery{}
	l.probes.flows = map[probeFlow]*twin{}
	client := l.addTwin("client", l.N2, 11, true)
	for i, other := range []*lab.Node{l.N1, l.N2, l.N1, l.N2} {
		d := &dispute{number: number(150 + i)}
		for j, n := range []*lab.Node{l.N1, other} {
			d.guests[j] = l.addTwin(fmt.Sprintf("guest%d%c", i, 'a'+j), n, number(100+2*i+j), false)
			if i >= 2 {
				l.release(d.guests[j])
				d.mac = l.newMAC()
			}
		}
		for j, a := range d.number.addresses() {
			l.probes.flows[probeFlow{client.name, client.number.addresses()[j], a}] = client
		}
		l.disputes = append(l.disputes, d)
	}
	l.StartAgents(3)
	var sender sync.WaitGroup
	sender.Go(func() {
		for ; t.Context().Err() == nil; time.Sleep(probeEvery / 5) {
			l.probes.sendRound()
		}
	})
	t.Cleanup(sender.Wait)
	return l
}

// setMAC changes the MAC of a host, whose link stays up.
func (l *disputeLab) setMAC(h *twin, mac net.HardwareAddr) {
	h.mac = mac
	l.both(h, func(c *hostCopy) error { return c.Netlink().LinkSetHardwareAddr(c.link, mac) })
}

// claim gives the guest i what the dispute is about.
func (l *disputeLab) claim(d *dispute, i int) {
	if d.mac != nil {
		l.setMAC(d.guests[i], d.mac)
	}
	l.addAddresses(d.guests[i], d.number)
}

// giveUp undoes claim, without a frame.
func (l *disputeLab) giveUp(d *dispute, i int) {
	l.deleteAddresses(d.guests[i], d.number)
	if d.mac != nil {
		l.setMAC(d.guests[i], l.newMAC())
	}
}

// wantWinners waits until each winner answers the client on the given sides.
func (l *disputeLab) wantWinners(when string, sides ...int) {
	l.T.Helper()
	began := time.Now()
	l.Eventually("the client to reach the right guests "+when, func() error {
		for f, got := range l.probes.current() {
			for _, d := range l.disputes {
				want := d.guests[d.winner].name
				wrong := slices.ContainsFunc(sides, func(side int) bool { return got[side].by != want })
				if wrong && slices.Contains(d.number.addresses(), f.to) {
					return fmt.Errorf("%s is answered by %q on picot and by %q on the bridge, want %s", f, got[onPicot].by, got[onBridge].by, want)
				}
			}
		}
		return nil
	})
	took := time.Since(began).Round(10 * time.Millisecond)
	l.T.Logf("%s, the client reached the right guests after %v", when, took)
}

// Two guests announce the same addresses for a while. picot reports that, and limits its writes. Then the guest that
// has the binding gives up, and picot finds the other, although that one sends nothing.
func TestTrafficFollowsWhenAConflictEnds(t *testing.T) {
	t.Parallel()
	l := newDisputeLab(t)
	began := time.Now()
	for _, d := range l.disputes {
		l.claim(d, 0)
		l.claim(d, 1)
	}
	for round := range testkit.Size(40, 100) {
		for _, d := range l.disputes {
			l.announce(d.guests[round%2], d.number, true)
		}
		time.Sleep(announceEvery)
	}
	for _, d := range l.disputes {
		l.Eventually(fmt.Sprint("an Event about the duplicate ", d.number), func() error {
			got := slices.Concat(l.EventReasons(d.guests[0].name), l.EventReasons(d.guests[1].name))
			if !slices.Contains(got, "DuplicateAddress") {
				return fmt.Errorf("got Events with the reasons %v", got)
			}
			return nil
		})
	}
	for _, d := range l.disputes {
		s := l.Neighbor(d.number.addresses()[0]).Status
		if most := 11 + int32(time.Since(began).Seconds()); s.Moves > most {
			t.Errorf("%d has moved %d times, want at most %d", d.number, s.Moves, most)
		}
		if s.Endpoint.Name == d.guests[0].name {
			d.winner = 1
		}
		l.giveUp(d, 1-d.winner)
	}
	l.wantWinners("after the conflict", onPicot)
	for _, d := range l.disputes {
		l.announce(d.guests[d.winner], d.number, true) // a bridge needs this
	}
	l.wantWinners("after an announcement", onPicot, onBridge)
}

// Two guests take turns as the leader, which announces its addresses once. With PICOT_LONG=1 each leads for 10 s.
func TestTrafficFollowsEachNewLeader(t *testing.T) {
	t.Parallel()
	l := newDisputeLab(t)
	for round := range 9 {
		term := time.After(time.Duration(testkit.Size(1100, 10_000)) * time.Millisecond)
		for _, d := range l.disputes {
			if round > 0 {
				l.giveUp(d, d.winner)
			}
			d.winner = round % 2
			l.claim(d, d.winner)
			l.announce(d.guests[d.winner], d.number, true)
		}
		l.wantWinners(fmt.Sprint("with leader ", round), onPicot, onBridge)
		<-term
	}
}
