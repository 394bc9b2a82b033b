// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// renewer opens a DHCP client's socket in a pod, and connects it to picot's DHCP server. It returns the socket and a
// request that renews the pod's address.
func (s *site) renewer(p *lab.Pod) (conn *net.UDPConn, request []byte) {
	s.t.Helper()
	server := (&model.Network{ID: 100}).ServerLinkLocal4()
	s.ip(p.Netns(), fmt.Sprintf("route add %s dev %s", server, lab.PodDevice))
	s.must(p.Do(func() (err error) {
		conn, err = net.DialUDP("udp4", &net.UDPAddr{Port: 68}, net.UDPAddrFromAddrPort(netip.AddrPortFrom(server, 67)))
		return err
	}))
	s.t.Cleanup(func() { _ = conn.Close() })
	mac, err := net.ParseMAC(p.MAC)
	s.must(err)
	return conn, testkit.Serialize(s.t, &layers.DHCPv4{
		Operation: layers.DHCPOpRequest, HardwareType: layers.LinkTypeEthernet, ClientIP: p.IP4().AsSlice(), ClientHWAddr: mac,
		Options: layers.DHCPOptions{layers.NewDHCPOption(layers.DHCPOptMessageType, []byte{byte(layers.DHCPMsgTypeRequest)})},
	})
}

// While three ports flood the agent with DHCP requests, a fourth port never has to repeat a request, and every frame is
// counted. The network has no gateway. TestAFloodOfRequestsDelaysNoOtherPort in fastpath/walk checks how long a port
// waits for its answer.
func TestAFloodOfDHCPRequestsCostsOnlyItsSenders(t *testing.T) {
	t.Parallel()
	s := buildSite(t, defaults)
	flooders := []*lab.Pod{s.a1, s.addPod(s.n1, 4), s.addPod(s.n1, 5)}
	s.startAll()
	ctx, stop := context.WithCancel(s.ctx)
	var floods sync.WaitGroup
	defer floods.Wait()
	defer stop()
	for _, p := range flooders {
		conn, request := s.renewer(p)
		floods.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
				for range 16 {
					_, _ = conn.Write(request) // the test checks below that the flood arrives
				}
			}
		})
	}
	const reason = "unanswered_dhcp_rate_limit"
	s.at(s.n1, "the floods exceed their limit", func(st status.Status) error {
		for _, f := range flooders {
			if p, _ := port(st, f.Device); p.Drops[reason] < 1000 {
				return fmt.Errorf("%s: drops %v", f.Name, p.Drops)
			}
		}
		return nil
	})
	conn, request := s.renewer(s.a2)
	s.must(conn.SetDeadline(time.Now().Add(patience)))
	var waits []time.Duration
	for range 40 {
		began := time.Now()
		_, err := conn.Write(request)
		s.must(err)
		_, err = conn.Read(make([]byte, 1500))
		s.must(err)
		waits = append(waits, time.Since(began))
	}
	slices.Sort(waits)
	t.Logf("answers took %v in the median, and at most %v", waits[len(waits)/2], waits[len(waits)-1])
	stop()
	floods.Wait()
	s.books()
}
