// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/test/lab/testnet"
)

// TestWhatIsNotLearned: addresses out of the network's prefixes, probes, DAD,
// sources that are zero or a group, what picot itself sent: no Neighbor, and no
// FDBEntry where there is no host. Static bindings are not touched, and a
// migration target that only chatters moves nothing.
func TestWhatIsNotLearned(t *testing.T) {
	t.Parallel()
	l := newLearnLab(t)
	// Else node2 may try to learn c's keys.
	l.eventually(20*time.Second, "node2 to know c", func() error { return l.knows(l.n2, l.c.MAC, true) })
	written := len(l.writes())
	router := hostN(10)
	prober := hostN(11)
	dad := hostN(12)
	zero := hostN(13)
	group := hostN(14)
	last := map[string][]byte{} // by MAC, to send again
	send := func(s host, frame []byte) {
		last[s.mac.String()] = frame
		l.w1.send(frame)
	}
	send(prober, prober.arp(t, netip.IPv4Unspecified(), prober.v4))
	send(dad, dad.dad(t))
	for i := range 50 {
		r := router
		r.v4 = netip.AddrFrom4([4]byte{192, 0, 2, byte(i)})
		send(r, r.udp(t, l.c.MAC, l.c.IP4()))
	}
	at := func(s host, ip netip.Addr) host {
		s.v4 = ip
		return s
	}
	send(zero, at(zero, netip.IPv4Unspecified()).udp(t, l.c.MAC, l.c.IP4()))
	send(group, at(group, netip.MustParseAddr("224.0.0.7")).udp(t, l.c.MAC, l.c.IP4()))
	noHosts := []host{hostN(15), hostN(16)}
	noHosts[0].mac = make(net.HardwareAddr, 6)
	noHosts[1].mac = net.HardwareAddr{3, 0, 0, 0, 0, 1}
	for _, s := range noHosts {
		l.w1.send(s.udp(t, l.c.MAC, l.c.IP4()))
	}
	// c's keys, claimed from everywhere but its own port.
	mac, err := net.ParseMAC(l.c.MAC)
	testnet.Must(t, err)
	thief := host{mac: mac, v4: l.c.IP4(), v6: l.c.IP6()}
	liar := host{mac: hostN(17).mac, v4: l.c.IP4(), v6: l.c.IP6()}
	for _, w := range []*wire{l.w1, l.w2} {
		for _, s := range []host{thief, liar} {
			w.send(s.garp(t))
			w.send(s.rarp(t))
			w.send(s.na(t, 0x20))
		}
	}
	// A silent host is probed; its wire gives every probe back.
	probe := model.ReservedMAC()
	reflected := make(chan struct{}, 100)
	l.w1.onFrame(func(b []byte) {
		if len(b) > 14 && bytes.Equal(b[6:12], probe[:]) {
			_, _ = unix.Write(l.w1.fd, b)
			select {
			case reflected <- struct{}{}:
			default:
			}
		}
	})
	silent := hostN(18)
	hush := l.w1.repeat(50*time.Millisecond, silent.garp(t), silent.na(t, 0x20))
	l.wantHolder(silent, "node1", silent.v4, silent.v6)
	hush()
	// The source of a migration still sends; the target chatters.
	moving := hostN(19)
	stop := l.w1.repeat(20*time.Millisecond, moving.udp(t, l.c.MAC, l.c.IP4()))
	defer stop()
	l.wantHolder(moving, "node1", moving.v4)
	chatter := l.w2.repeat(30*time.Millisecond, moving.chatter(t)...)
	defer chatter()
	for range 2 {
		select {
		case <-reflected:
		case <-time.After(testnet.Patience):
			t.Fatal("no probe came")
		}
	}
	l.staysAt(moving, "node1", 2*time.Second)
	if f := l.fdbEntry(moving.mac); f.Status.Moves != 0 {
		t.Errorf("chatter moved it: %+v", f.Status)
	}
	for _, s := range []host{router, prober, dad, zero, group} {
		l.eventually(10*time.Second, s.mac.String()+" to be learned", func() error {
			if l.holder(s.mac) != "node1" && countWrites(l.writes()[written:], name("red", s.mac.String()))["create fdbentries"] == 0 {
				l.w1.send(last[s.mac.String()]) // an agent that stalled has forgotten it
				return fmt.Errorf("it is not")
			}
			return nil
		})
	}
	hosts := map[string]bool{l.c.MAC: true, liar.mac.String(): true, moving.mac.String(): true, silent.mac.String(): true,
		l.deviceMAC(l.vm1).String(): true, l.deviceMAC(l.vm2).String(): true}
	for _, s := range []host{router, prober, dad, zero, group} {
		hosts[s.mac.String()] = true
	}
	addresses := map[string]bool{l.c.IP4().String(): true, l.c.IP6().String(): true, moving.v4.String(): true, silent.v4.String(): true, silent.v6.String(): true}
	_, fdb, neighbors := l.lists()
	for _, f := range fdb {
		if !hosts[string(f.Spec.MAC)] {
			t.Errorf("learned: %s on %s", f.Name, f.Status.ManagingNode)
		}
	}
	for _, n := range neighbors {
		if ip := netip.MustParseAddr(string(n.Spec.IP)); !addresses[ip.String()] && !ip.IsLinkLocalUnicast() {
			t.Errorf("learned: %s at %s", n.Name, n.Status.MAC)
		}
	}
	for _, key := range []string{l.c.MAC, l.c.IP4().String(), l.c.IP6().String()} {
		if got := countWrites(l.writes()[written:], name("red", key)); len(got) > 0 {
			t.Errorf("the static binding of %s was written: %v", key, got)
		}
	}
}
