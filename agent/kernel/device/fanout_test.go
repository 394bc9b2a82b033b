// SPDX-License-Identifier: Apache-2.0

package device

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xdp"
)

// fanoutPair returns the four sockets of each end of a veth pair, and a socket that sends on each end.
func fanoutPair(t *testing.T, ns *testnet.NS) (sockets []*xsk.PacketSocket, senders [2]*xsk.PacketSocket) {
	t.Helper()
	ns.Sysctl(t, "net.ipv6.conf.default.disable_ipv6", "1")
	ns.IP(t, "link add a0 up type veth peer name b0")
	ns.Up(t, "b0")
	awaitCarrier(t, ns)
	fanout := xdp.NewFanout(2)
	defer fanout.Close()
	for i, name := range []string{"a0", "b0"} {
		index := ns.Link(t, name).Attrs().Index
		testkit.Must(t, ns.Do(func() error {
			first, openErr := xsk.OpenPromiscuous(index)
			program, err := fanout.ProgramFor(i+1, index)
			if err := errors.Join(openErr, err); err != nil {
				return err
			}
			others, err := first.Fanout(index, 3, program)
			sockets = append(append(sockets, first), others...)
			if err == nil {
				senders[i], err = xsk.OpenPacket(index)
			}
			return err
		}))
	}
	for _, s := range slices.Concat(sockets, senders[:]) {
		t.Cleanup(func() { _ = s.Close() })
	}
	return sockets, senders
}

func awaitCarrier(t *testing.T, ns *testnet.NS) {
	t.Helper()
	for _, name := range []string{"a0", "b0"} {
		testkit.Until(t, name+" can send", func() bool { return ns.Link(t, name).Attrs().RawFlags&unix.IFF_RUNNING != 0 })
	}
}

// Each end of a veth pair has a group of its own. Its sockets get each incoming frame once, also after the device was
// down, and they get no outgoing frame and no frame of a VLAN.
func TestFanoutDividesOnlyTheUnicastFlowsOfItsPort(t *testing.T) {
	ns := testnet.New(t, "fanout")
	sockets, senders := fanoutPair(t, ns)
	ns.IP(t, "link set a0 down")
	ns.Up(t, "a0")
	awaitCarrier(t, ns)

	const flows = 64
	spread := func(firstByte, ipFlags byte) []int {
		_, frame := trialPacket(packet.ProtoUDP, 100, 0)
		frame[0] = firstByte
		frame[packet.EthernetLen+6] = ipFlags
		for flow := range flows {
			binary.BigEndian.PutUint16(frame[packet.EthernetLen+packet.IPv4MinLen:], uint16(flow))
			for _, tag := range [][]byte{{0x81, 0, 0, 7}, nil} {
				_, err := unix.Write(senders[1].FD(), slices.Concat(make([]byte, xsk.VirtioHeaderLen), frame[:12], tag, frame[12:]))
				testkit.Must(t, err)
			}
		}
		got, total := make([]int, len(sockets)), 0
		reader := xsk.NewPacketReader(2 * flows)
		testkit.Until(t, "all frames arrive", func() bool {
			for i, s := range sockets {
				n, _ := reader.Receive(s, 2*flows)
				got[i] += n
				total += n
			}
			return total >= flows
		})
		if total != flows || slices.Max(got[4:]) > 0 {
			t.Errorf("the sockets got %v frames, want %d in the first four", got, flows)
		}
		return got[:4]
	}
	if got := spread(2, 0); slices.Min(got) == 0 || slices.Max(got) > flows/2 {
		t.Errorf("the sockets got %v unicast flows", got)
	}
	const moreFragments = 0x20
	if got, want := spread(2, moreFragments), spread(2, 0); !slices.Equal(got, want) {
		t.Errorf("the sockets got %v first fragments with the same ID, want %v as for their flows", got, want)
	}
	if got := spread(1, 0); got[0] != flows {
		t.Errorf("the sockets got %v frames to a group, want all in the first", got)
	}
}

// The ports share one program. Between the two fragments of each datagram, the other port gets a first fragment with
// the same addresses and ID, but of another flow.
func TestFanoutKeepsFragmentsTogetherDespiteAnotherPort(t *testing.T) {
	sockets, senders := fanoutPair(t, testnet.New(t, "fanout"))
	reader := xsk.NewPacketReader(1)
	socketOf := func(sender *xsk.PacketSocket, id, fragment, sourcePort uint16) (socket int) {
		_, frame := trialPacket(packet.ProtoUDP, 100, 0)
		binary.BigEndian.PutUint16(frame[packet.EthernetLen+4:], id)
		binary.BigEndian.PutUint16(frame[packet.EthernetLen+6:], fragment)
		binary.BigEndian.PutUint16(frame[packet.EthernetLen+packet.IPv4MinLen:], sourcePort)
		_, err := unix.Write(sender.FD(), slices.Concat(make([]byte, xsk.VirtioHeaderLen), frame))
		testkit.Must(t, err)
		testkit.Until(t, "the fragment arrives", func() bool {
			socket = slices.IndexFunc(sockets, func(s *xsk.PacketSocket) bool {
				n, _ := reader.Receive(s, 1)
				return n > 0
			})
			return socket >= 0
		})
		return socket
	}
	const firstFragment, laterFragment = 0x2000, 10
	for id := range uint16(32) {
		first := socketOf(senders[1], id, firstFragment, id)
		socketOf(senders[0], id, firstFragment, 1000+id)
		if later := socketOf(senders[1], id, laterFragment, 0); later != first {
			t.Errorf("the fragments of datagram %d went to the sockets %d and %d", id, first, later)
		}
	}
}
