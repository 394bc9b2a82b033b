// SPDX-License-Identifier: Apache-2.0

package learner

import (
	"net/netip"
	"slices"
	"testing"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/learning"
)

// arpRecorder records the sender's address of each ARP request.
type arpRecorder struct {
	Workers
	senders []string
}

func (r *arpRecorder) Send(_ int, frame []byte) error {
	r.senders = append(r.senders, packet.ARP(frame[packet.EthernetLen:]).SenderIP().String())
	return nil
}

func TestAProbeComesFromTheGatewayOrFromAddressesOfNoHost(t *testing.T) {
	n := &model.Network{ID: 100}
	for _, prefix := range []string{"10.0.0.0/24", "10.0.1.0/24", "10.0.2.0/31"} {
		n.Prefixes = append(n.Prefixes, netip.MustParsePrefix(prefix))
	}
	n.Gateway.Addresses = []netip.Addr{netip.MustParseAddr("10.0.0.1")}
	l := &Learner{portNetworks: map[table.PortID]*model.Network{benchPort: n}}
	for target, want := range map[string][]string{
		"10.0.0.7": {"10.0.0.1"},
		"10.0.1.7": {"10.0.1.0", "169.254.192.101"},
		"10.0.2.1": {"169.254.192.101"},
	} {
		var r arpRecorder
		l.probe(&r, learning.Probe{Port: benchPort, IP: packet.IPFromAddr(netip.MustParseAddr(target)), MAC: packet.MAC{2}})
		if !slices.Equal(r.senders, want) {
			t.Errorf("the probes for %s come from %v, want %v", target, r.senders, want)
		}
	}
}

func TestWithoutPrefixesOnlyADecisiveProbeComesFromTheHostsSubnet(t *testing.T) {
	const linkLocal = "169.254.192.101"
	n := &model.Network{ID: 100, External: model.External{Device: "eth1"}}
	l := &Learner{portNetworks: map[table.PortID]*model.Network{benchPort: n}}
	for _, c := range []struct {
		target   string
		decisive bool
		want     []string
	}{
		{"10.0.1.7", false, []string{linkLocal}},
		{"10.0.1.7", true, []string{"10.0.1.0", linkLocal}},
		{"10.0.1.0", true, []string{linkLocal}},
	} {
		var r arpRecorder
		target := packet.IPFromAddr(netip.MustParseAddr(c.target))
		l.probe(&r, learning.Probe{Port: benchPort, IP: target, MAC: packet.MAC{2}, Decisive: c.decisive})
		if !slices.Equal(r.senders, c.want) {
			t.Errorf("%+v: the probes come from %v", c, r.senders)
		}
	}
}
