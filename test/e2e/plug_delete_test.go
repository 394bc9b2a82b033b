// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// remake recreates a pod's veth pair with the same names and addresses, as a CNI plugin would.
func (s *site) remake(p *lab.Pod) {
	s.t.Helper()
	s.on(p.Node, p.PlugScript(p.Device, s.MTU()))
	for _, a := range p.Addresses {
		if a.Is4() {
			s.ip(p.Netns(), fmt.Sprintf("addr add %s/24 dev %s", a, lab.PodDevice))
		} else {
			s.ip(p.Netns(), fmt.Sprintf("addr add %s/64 dev %s nodad", a, lab.PodDevice))
		}
	}
	s.ip(p.Netns(), "link set "+lab.PodDevice+" up")
}

// indexOf returns the interface index of a device.
func (s *site) indexOf(netns, device string) string {
	s.t.Helper()
	index, _, _ := strings.Cut(s.ip(netns, "-o link show "+device), ":")
	return index
}

// When a pod's device is deleted under traffic, the agent releases the device's sockets, file descriptors and BPF pins.
// A new device with the same name then works without manual steps.
func TestPodDeviceDeletedUnderTraffic(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	s.reachAll()
	before := s.held(s.n1)
	stop := s.everywhere()
	for round := range 2 {
		index := s.indexOf(s.n1.Netns(), s.a1.Device)
		s.must(s.a1.DelDevice(s.ctx))
		s.at(s.n1, "the port is gone", func(st status.Status) error {
			p, _ := port(st, s.a1.Device)
			if len(p.Sockets) > 0 || !strings.Contains(p.Error, "does not exist") {
				return fmt.Errorf("%+v", p)
			}
			return nil
		})
		testkit.Eventually(t, fmt.Sprintf("round %d: the pin of the deleted device is gone", round), func() error {
			if p, there := s.pinNames(s.n1)[s.a1.Device]; there {
				return fmt.Errorf("%+v", p)
			}
			return nil
		})
		s.reach(s.b1, s.a2) // the other pods are not affected
		s.cutOff(s.b1, s.a1)
		s.remake(s.a1)
		if s.indexOf(s.n1.Netns(), s.a1.Device) == index {
			t.Fatal("the recreated device has the old interface index, want a new one")
		}
		s.ready()
		s.reachAll()
	}
	stop()
	s.books()
	s.holdsNoMore(s.n1, before)
}

// When the uplink is deleted under traffic, the agent leaks no file descriptor. The recreated uplink has another MAC,
// and works as soon as it has the node's address. With native SRv6, the agent adds the routes again and accepts frames
// to the old MAC.
func TestUplinkDeletedUnderTraffic(t *testing.T) {
	testUplinkDeletedUnderTraffic(t, defaults)
}

func testUplinkDeletedUnderTraffic(t *testing.T, options lab.Options) {
	t.Parallel()
	s := newSite(t, options)
	s.reachAll()
	if s.Transport() == model.Native {
		// Make node2 keep node1's old MAC. Otherwise the neighbour entry expires after about 30 seconds, and frames are
		// lost until the kernel has resolved the new MAC.
		s.ip(s.n2.Netns(), fmt.Sprintf("neigh change %s dev %s nud permanent", s.n1.Address, lab.UplinkDevice))
	}
	before := s.held(s.n1)
	stop := s.everywhere()
	for range 2 {
		s.must(s.n1.DelDevice(s.ctx, lab.UplinkDevice))
		s.at(s.n1, "the uplink is gone", func(st status.Status) error {
			if u := st.Uplinks[0]; u.Queues > 0 || u.Error == "" || st.Ready {
				return fmt.Errorf("ready %t, %+v", st.Ready, u)
			}
			return nil
		})
		s.reach(s.a1, s.a2)
		s.ip(s.n1.Netns(), fmt.Sprintf("link add %s type veth peer name %s netns %s",
			lab.UplinkDevice, s.n1.RouterIf, netnsOf(s.UnderlayNetns())))
		s.ip(s.UnderlayNetns(), fmt.Sprintf("link set %s master br0 up", s.n1.RouterIf))
		s.ip(s.n1.Netns(), fmt.Sprintf("addr add %s/64 dev %s nodad", s.n1.Address, lab.UplinkDevice))
		s.ip(s.n1.Netns(), "link set "+lab.UplinkDevice+" up")
		s.ready()
		s.reachAll()
	}
	stop()
	s.holdsNoMore(s.n1, before)
	s.books()
}
