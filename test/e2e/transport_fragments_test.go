// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// newLongPair returns a pair whose pods have the given MTU, and does not start its agents. The Network sets spec.mtu
// only if that is not 1500.
func newLongPair(t *testing.T, o lab.Options, node lab.NodeOptions, mtu int) *pair {
	t.Helper()
	testkit.RequireTool(t, "ping", "ethtool", "nft")
	p := &pair{cluster: &cluster{Lab: newLab(t, o), t: t, ctx: testkit.Within(t, wholeTest)}}
	spec := ""
	if mtu != 1500 {
		spec = fmt.Sprint("mtu: ", mtu)
	}
	p.must(p.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, spec))
	for number := 1; number <= 2; number++ {
		n := p.node(node)
		// Without this, a veth passes a batch of datagrams as one packet, and does not check their length.
		p.on(n, "ethtool -K "+lab.UplinkDevice+" tx-udp-segmentation off")
		pod := podOptions(n, number)
		pod.MTU = mtu
		_, err := p.AddPod(pod)
		p.must(err)
	}
	p.n1, p.n2 = p.Nodes()[0], p.Nodes()[1]
	p.a, p.b = p.Pods()[0], p.Pods()[1]
	return p
}

// pingWhole sends pings of exactly "length" bytes from pod a, which nobody may fragment.
func (p *pair) pingWhole(length int, targets ...netip.Addr) {
	p.t.Helper()
	for _, to := range targets {
		headers := 20 + 8
		if to.Is6() {
			headers = 40 + 8
		}
		p.ping(p.a, 3, "-i", "0.01", "-M", "do", "-s", fmt.Sprint(length-headers), to.String())
	}
}

// Packets of the Network's full MTU cross an underlay whose MTU is no larger, as they would cross a switch.
func TestFullMTUCrossesAnyUnderlay(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name          string
		mtu, underlay int
		lab           lab.Options
	}{
		{"1500 over 1500 of IPv4", 1500, 1500, lab.Options{Families: lab.IPv4}},
		{"1500 over 1280 of IPv6", 1500, 1280, lab.Options{Families: lab.IPv6}},
		{"1500 over 1500 of IPv6 with af_packet", 1500, 1500, lab.Options{Families: lab.IPv6, AFPacket: true}},
		{"1500 over 1280 of IPv4 with af_packet", 1500, 1280, lab.Options{Families: lab.IPv4, AFPacket: true}},
		{"9000 over 1500 of IPv4", 9000, 1500, lab.Options{Families: lab.IPv4}},
		{"9000 over 1280 of IPv6", 9000, 1280, lab.Options{Families: lab.IPv6}},
		{"9000 over 1500 of IPv4 with native XDP", 9000, 1500, lab.Options{Families: lab.IPv4, PlainVeths: true}},
		{"9000 over 1280 of IPv6 with af_packet", 9000, 1280, lab.Options{Families: lab.IPv6, AFPacket: true}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p := newLongPair(t, c.lab, lab.NodeOptions{MTU: c.underlay}, c.mtu)
			p.start(1)
			p.bothUse(model.UDP)
			p.pingWhole(c.mtu, p.b.Addresses...)
			p.checkTaggedPackets(c.mtu)
			p.carriesTCP()
			for _, pod := range p.Pods() {
				p.on(pod, "ethtool -K eth0 tx off tso off gso off")
			}
			p.carriesTCP()
			if n := p.sizeDrops(); n > 0 {
				t.Errorf("picot refused %d frames because of their size", n)
			}
			p.account()
		})
	}
}

// checkTaggedPackets checks that packets of the full MTU arrive with a VLAN tag, in the frame or offloaded.
func (p *pair) checkTaggedPackets(mtu int) {
	const dontFragment = 0x4000
	t := p.t
	tag := vlanTag{cTag, 5}
	payload := append([]byte("vlan probe"), make([]byte, mtu)...)
	v4 := ipFrame(t, p.a, p.b, false, 253, dontFragment, payload[:mtu-20])
	v6 := ipFrame(t, p.a, p.b, true, 253, 0, payload[:mtu-40])
	tagged := [][]byte{withTags(v4, tag), withTags(v6, tag)}
	seen := startCapture(t, p.b.Netns(), lab.PodDevice)
	sendRaw(t, p.a.Netns(), lab.PodDevice, tagged...)
	remove := pushTags(t, p.a, []vlanTag{tag})
	defer remove()
	sendRaw(t, p.a.Netns(), lab.PodDevice, v4, v6)
	testkit.Eventually(t, "the tagged packets arrive", func() error { return whole(seen, slices.Repeat(tagged, 2)) })
}

// Two guests with an MTU of 1500 run VXLAN with its usual MTU of 1450, whose outer packets thus have 1500 bytes.
func TestGuestsRunVXLANOverAnyUnderlay(t *testing.T) {
	t.Parallel()
	for underlay, families := range map[int]lab.Families{1500: lab.IPv4, 1280: lab.IPv6} {
		t.Run(fmt.Sprint(underlay), func(t *testing.T) {
			t.Parallel()
			p := newLongPair(t, lab.Options{Families: families}, lab.NodeOptions{MTU: underlay}, 1500)
			for _, pod := range p.Pods() {
				virtualize(p.cluster, pod, tunAll)
				p.on(pod, "ip link set eth0 mtu 1500")
				p.on(pod.Node, "ip link set "+pod.Device+" mtu 1500")
			}
			p.start(1)
			p.bothUse(model.UDP)
			p.pingWhole(1500, p.b.Addresses...)
			for i, pod := range p.Pods() {
				p.on(pod, fmt.Sprintf(`ip link add vx up mtu 1450 type vxlan id 1 dstport 4789 df set remote %[1]s
					ip addr add 172.31.0.%[2]d/24 dev vx; ip addr add fd31::%[2]d/64 dev vx nodad`, p.Pods()[1-i].IP4(), i+1))
			}
			for _, inner := range []string{"172.31.0.2", "fd31::2"} {
				to := netip.MustParseAddr(inner)
				p.pingWhole(1450, to)
				p.must(lab.Upload(p.a, p.b, to, 1<<20))
			}
			if n := p.sizeDrops(); n > 0 {
				t.Errorf("picot refused %d frames because of their size", n)
			}
		})
	}
}

// udpFlow is a UDP flow between two pods, whose datagrams have numbers.
type udpFlow struct {
	from, to       *net.UDPConn
	sent, received uint32
}

func (p *pair) udpFlow(to netip.Addr) *udpFlow {
	p.t.Helper()
	return p.udpBetween(p.a, p.b, netip.AddrPortFrom(to, 0))
}

func (f *udpFlow) send(length int) error {
	b := make([]byte, length)
	binary.BigEndian.PutUint32(b, f.sent)
	f.sent++
	_, err := f.from.Write(b)
	return err
}

// receive returns an error unless the next datagram has the next number.
func (f *udpFlow) receive() error {
	if err := f.to.SetReadDeadline(time.Now().Add(patience)); err != nil {
		return err
	}
	var b [4]byte
	if _, err := f.to.Read(b[:]); err != nil {
		return fmt.Errorf("datagram %d is lost: %w", f.received, err)
	}
	if got := binary.BigEndian.Uint32(b[:]); got != f.received {
		return fmt.Errorf("to %s: datagram %d arrived in place of %d", f.to.LocalAddr(), got, f.received)
	}
	f.received++
	return nil
}

// A UDP flow keeps its order although its sender fragments every fourth datagram.
func TestFlowWithFragmentsKeepsItsOrder(t *testing.T) {
	t.Parallel()
	for _, transport := range []model.Transport{model.UDP, model.Native} {
		t.Run(string(transport), func(t *testing.T) {
			t.Parallel()
			const queues = 4
			node := lab.NodeOptions{Workers: 2, Queues: queues}
			p := newLongPair(t, lab.Options{Transport: transport, Underlay: lab.Shared}, node, 1400)
			p.direct(queues)
			p.start(1)
			p.bothUse(transport)
			p.pingWhole(1400, p.b.Addresses...)
			// One flow could get the same queue for its fragments by chance.
			for _, to := range slices.Repeat(p.b.Addresses, 8) {
				f := p.udpFlow(to)
				for range 10 {
					for range 10 {
						p.must(f.send([]int{100, 100, 100, 4000}[f.sent%4]))
					}
					for range 10 {
						p.must(f.receive())
					}
				}
			}
		})
	}
}

// delayByOneDatagram makes the router keep each datagram for node2 until the next one arrives.
func (p *pair) delayByOneDatagram() {
	p.t.Helper()
	var conn *net.UDPConn
	p.must(p.Underlay().Do(func() (err error) {
		conn, err = net.ListenUDP("udp4", &net.UDPAddr{Port: 9})
		return err
	}))
	var relay sync.WaitGroup
	p.t.Cleanup(func() {
		conn.Close()
		relay.Wait()
	})
	to := netip.AddrPortFrom(p.n2.Addresses[0], model.DefaultUDPPort)
	relay.Go(func() {
		var kept []byte
		for b := make([]byte, 1<<16); ; {
			n, err := conn.Read(b)
			if err != nil {
				return
			}
			if kept != nil {
				_, _ = conn.WriteToUDPAddrPort(kept, to) // a failure shows as a lost frame
			}
			kept = bytes.Clone(b[:n])
		}
	})
	p.on(p.Underlay(), fmt.Sprintf("nft 'table ip delay { chain in { type nat hook prerouting priority -100; ip daddr %s udp dport %d redirect to :9; }; }'",
		to.Addr(), to.Port()))
}

// An upgrade loses no frame of which only some datagrams have arrived. The router keeps the last datagram of each frame
// until the next frame follows, so node2 nearly always has such a frame.
func TestUpgradeKeepsHalfReceivedFrames(t *testing.T) {
	t.Parallel()
	p := newLongPair(t, lab.Options{Families: lab.IPv4}, lab.NodeOptions{Workers: 2}, 9000)
	p.start(1)
	p.bothUse(model.UDP)
	p.pingWhole(9000, p.b.IP4())
	f := p.udpFlow(p.b.IP4())
	p.delayByOneDatagram()
	var upgrading sync.WaitGroup
	defer upgrading.Wait()
	upgraded := make(chan error, 1)
	upgrading.Go(func() {
		var err error
		for i := 0; i < 4 && err == nil; i++ {
			err = p.n2.TakeOver(p.ctx)
		}
		upgraded <- err
	})
	pace := time.NewTicker(5 * time.Millisecond)
	defer pace.Stop()
	p.must(f.send(9000 - 28))
	for done := false; !done; <-pace.C {
		done = len(upgraded) > 0
		p.must(f.send([]int{9000, 1500}[f.sent%2] - 28))
		p.must(f.receive())
	}
	p.must(<-upgraded)
	if n := len(pausePattern.FindAllString(p.n2.Log(), -1)); n != 4 {
		t.Errorf("node2 logged %d takeovers, want 4", n)
	}
}
