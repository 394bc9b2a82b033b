// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"regexp"
	"strconv"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

var mtuSaid = regexp.MustCompile(`mtu[ =:]+(\d+)`)

// The agent applies a device's new MTU while traffic flows. The agent drops and counts a packet that is too big, and
// reports the MTU to the sender by ICMP. When the old MTU is restored, such packets pass again.
func TestMTUChangeUnderTraffic(t *testing.T) {
	testMTUChangeUnderTraffic(t, defaults)
}

func testMTUChangeUnderTraffic(t *testing.T, options lab.Options) {
	t.Parallel()
	s := newSite(t, options)
	s.reachAll()
	stop := s.everywhere()
	type change struct {
		name, device string
		mtu, fits    int // the device's new MTU, and the longest IP packet that the pod can then send
		back         int
		to           *lab.Pod
	}
	changes := []change{{"port", s.a2.Device, 1300, 1300, s.MTU(), s.a2}}
	if s.Transport() == model.Native { // the UDP transport carries any packet over any uplink
		changes = append(changes, change{"uplink", lab.UplinkDevice, 1402, 1402 - model.SRv6Overhead, 1500, s.b1})
	}
	for _, c := range changes {
		t.Run(c.name, func(t *testing.T) {
			s := *s
			s.t = t
			dropped := func() uint64 {
				p, _ := port(s.status(s.n1), s.a1.Device)
				return p.Drops["too_big"]
			}
			before := dropped()
			s.ip(s.n1.Netns(), fmt.Sprintf("link set %s mtu %d", c.device, c.mtu))
			s.at(s.n1, "the agent reports the new MTU", func(st status.Status) error {
				mtu := st.Uplinks[0].MTU
				if p, ok := port(st, c.device); ok {
					mtu = p.MTU
				}
				if mtu != c.mtu {
					return fmt.Errorf("%d", mtu)
				}
				return nil
			})
			headers := map[string]int{"v4": 28, "v6": 48} // the length of the IP and ICMP headers together
			probe := func(f family, length int) (string, error) {
				s.forget()
				return s.a1.Run(s.ctx, "ping", "-c1", "-W", pingPatience, "-M", "do", "-s", strconv.Itoa(length-headers[f.name]), f.of(c.to).String())
			}
			for _, f := range families {
				a := f.of(c.to).String()
				testkit.Eventually(t, "the sender learns the MTU to "+a, func() error {
					out, err := probe(f, c.fits+1)
					if m := mtuSaid.FindStringSubmatch(out); err == nil || m == nil || m[1] != strconv.Itoa(c.fits) {
						return fmt.Errorf("%v: %s", err, out)
					}
					return nil
				})
				if out, err := probe(f, c.fits); err != nil {
					t.Errorf("%d bytes to %s: %v: %s", c.fits, a, err, out)
				}
			}
			if n := dropped() - before; n < 2 {
				t.Errorf("%d frames counted as too big, want at least 2", n)
			}
			s.ip(s.n1.Netns(), fmt.Sprintf("link set %s mtu %d", c.device, c.back))
			for _, f := range families {
				testkit.Eventually(t, "the long packet passes again over "+f.name, func() error {
					_, err := probe(f, c.fits+1)
					return err
				})
			}
		})
	}
	stop()
	s.reachAll()
	s.books()
}

// forget clears the path MTUs that pod a1 has learned.
func (s *site) forget() {
	s.t.Helper()
	s.ip(s.a1.Netns(), "route flush cache")
	s.ip(s.a1.Netns(), "-6 route flush cache")
}
