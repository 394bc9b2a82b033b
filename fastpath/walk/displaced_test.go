// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
)

// twoRouters is a node whose default route has the next hops B and D.
type twoRouters struct {
	*Node
	walk *walk.Walk
}

func newTwoRouters(t *testing.T) twoRouters {
	n := twoRouters{NewNode(t), walk.New(16, walk.DefaultLimits())}
	red := n.Snapshot().Networks[1].Network
	red.Gateway.Addresses, red.Gateway.MAC = []netip.Addr{GatewayIP}, GatewayMAC
	n.SetRoutes(red, Route("0.0.0.0/0", IPB, IPD))
	n.SetDisplaced(Red, new(table.Displaced))
	return n
}

func (n twoRouters) setAlive(b, d bool) {
	n.SetRouters(Red, []table.Router{{Address: IPB, MAC: MACB, Alive: b}, {Address: IPD, MAC: MACD, Alive: d}})
}

// send sends one packet of each of 64 flows, and returns the next hops that get them.
func (n twoRouters) send(t *testing.T, proto layers.IPProtocol, tcpFlags byte) (hops []packet.MAC) {
	for port := range uint16(64) {
		header := []byte{3: 80, 5: 20, 12: 5 << 4, 13: tcpFlags, 19: 0} // valid for both TCP and UDP
		binary.BigEndian.PutUint16(header, 1000+port)
		s, frame := n.Snapshot(), Serialize(t, Ether(GatewayMAC, MACA, layers.EthernetTypeIPv4), IP4(IPA, Addr("192.0.2.1"), proto), gopacket.Payload(header))
		switch f := Run(t, s, s.Ports[n.PortA.Index()], n.walk, Case{Frame: frame}); f.Verdict {
		case walk.Local:
			hops = append(hops, packet.MAC(f.Bytes()))
		case walk.Remote:
			hops = append(hops, packet.MAC(f.Bytes()[srv6.BaseOverhead:]))
		default:
			t.Fatalf("the verdict is %v, %v", f.Verdict, f.Reason)
		}
	}
	return hops
}

func TestReturningNextHopTakesNoFlowThatBeganElsewhere(t *testing.T) {
	const syn, ack = 0x02, 0x10
	onlyB, onlyD := slices.Repeat([]packet.MAC{MACB}, 64), slices.Repeat([]packet.MAC{MACD}, 64)
	for name, c := range map[string]struct {
		proto layers.IPProtocol
		flags byte // of the packets that are sent while a next hop is away
		stays bool
	}{
		"new TCP connection": {layers.IPProtocolTCP, syn, true},
		"old TCP connection": {layers.IPProtocolTCP, ack, false},
		"UDP":                {layers.IPProtocolUDP, 0, true},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTwoRouters(t)
			usual := n.send(t, c.proto, syn)
			if !slices.Contains(usual, MACB) || !slices.Contains(usual, MACD) {
				t.Fatalf("the flows are not spread: %v", usual)
			}
			for _, survivor := range [][]packet.MAC{onlyB, onlyD} {
				n.setAlive(survivor[0] == MACB, survivor[0] == MACD)
				if got := n.send(t, c.proto, c.flags); !slices.Equal(got, survivor) {
					t.Fatalf("with only %v alive, the flows take %v", survivor[0], got)
				}
				n.setAlive(true, true)
				want := usual
				if c.stays {
					want = survivor
				}
				if got := n.send(t, c.proto, ack); !slices.Equal(got, want) {
					t.Fatalf("after the return the flows take %v, want %v", got, want)
				}
			}
		})
	}
}

// The cache is full of the flows of an earlier failure, which must not keep new ones out.
func TestNewDisplacedFlowsReplaceOldOnes(t *testing.T) {
	n := newTwoRouters(t)
	n.setAlive(true, false)
	red, flow := &n.Snapshot().Networks[1], uint64(0)
	if allocs := testing.AllocsPerRun(100_000, func() { flow++; red.Steer(0, flow, true) }); allocs != 0 {
		t.Errorf("%v allocations for each flow", allocs)
	}
	n.setAlive(true, true)
	red = &n.Snapshot().Networks[1]
	for recent := flow - 4000; recent <= flow; recent++ {
		if got := red.Steer(0, recent, false); got.MAC != MACB {
			t.Fatalf("flow %d has moved to %v", recent, got.Address)
		}
	}
}
