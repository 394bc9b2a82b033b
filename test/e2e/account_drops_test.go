// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// When the agent drops a frame at a workload port, it counts the frame under the right drop reason. The accounting
// check fails if a frame is not counted.
func TestEveryFrameIsAccountedForByItsReason(t *testing.T) {
	testEveryFrameIsAccountedForByItsReason(t, defaults)
}

func testEveryFrameIsAccountedForByItsReason(t *testing.T, options lab.Options) {
	t.Parallel()
	s := newOpenSite(t, options)
	s.reachAll()
	before := s.still(s.n1)
	s.base[s.n1] = before
	const times = 50
	src := macBytes(t, s.a1.MAC)
	host := s.hostMAC(s.a1.Device)
	unknown := macBytes(t, "02:00:00:00:99:99")
	frame := func(dst, from []byte, rest ...byte) []byte {
		f := append(append(append([]byte{}, dst...), from...), rest...)
		return append(f, make([]byte, max(0, 60-len(f)))...)
	}
	for _, c := range []struct {
		reason string
		frame  []byte
	}{
		{"unknown_unicast", frame(unknown, src, 0x88, 0xb5)},
		{"unknown_unicast", frame(host, src, 0x88, 0xb5)},
		{"not_flooded_other", frame(macBytes(t, "ff:ff:ff:ff:ff:ff"), src, 0x88, 0xb5)},
		{"not_flooded_stp", frame(macBytes(t, "01:80:c2:00:00:00"), src, 0, 38, 0x42, 0x42, 3)},
		{"not_flooded_lldp", frame(macBytes(t, "01:80:c2:00:00:0e"), src, 0x88, 0xcc)},
		{"invalid_source_mac", frame(unknown, macBytes(t, "03:00:00:00:00:01"), 0x88, 0xb5)},
		{"same_port", frame(src, macBytes(t, "02:00:00:00:77:77"), 0x88, 0xb5)},
		{"malformed", frame(unknown, src, 0x08, 0x00, 0x4f)},
		{"not_flooded_rarp", frame(macBytes(t, "ff:ff:ff:ff:ff:ff"), src, 0x80, 0x35, 0, 1, 8, 0, 6, 4, 0, 3)},
	} {
		t.Run(c.reason, func(t *testing.T) {
			was, _ := port(s.status(s.n1), s.a1.Device)
			frames := make([][]byte, times)
			for i := range frames {
				frames[i] = c.frame
			}
			s.sendFromA1(frames)
			testkit.Eventually(t, "the drops are counted", func() error {
				now, _ := port(s.status(s.n1), s.a1.Device)
				if n := now.Ended(c.reason) - was.Ended(c.reason); n != times {
					return fmt.Errorf("got %d drops, want %d; all drops: %v", n, times, now.Drops)
				}
				return nil
			})
		})
	}
	s.books()

	// To prove that the check can fail, falsify the counters as if a frame had vanished, in each possible way.
	// lab.Account must notice every falsification.
	good := s.still(s.n1)
	testkit.Must(t, lab.Account(before, good))
	if s.portOfPod(s.a1).Mode != "native" {
		return // the remaining checks need native XDP; test/lab tests the accounting of whole packets
	}
	for what, tamper := range map[string]func(*status.Port, *status.Frames, *lab.Device){
		"a verdict missing": func(p *status.Port, _ *status.Frames, _ *lab.Device) { p.Local-- },
		"a drop without reason": func(p *status.Port, _ *status.Frames, _ *lab.Device) {
			p.Dropped++
			p.RX++
		},
		"lost before the agent":  func(p *status.Port, _ *status.Frames, _ *lab.Device) { p.XDP.Redirected++ },
		"lost before the socket": func(_ *status.Port, _ *status.Frames, d *lab.Device) { d.XDPRedirect++ },
		"lost when sent":         func(p *status.Port, _ *status.Frames, _ *lab.Device) { p.TX++ },
		"a leaked frame": func(_ *status.Port, f *status.Frames, _ *lab.Device) {
			f.Free--
			f.Total--
		},
		"a frame in flight": func(_ *status.Port, f *status.Frames, _ *lab.Device) { f.Batch++ },
	} {
		bad := s.still(s.n1)
		for i := range bad.Status.Ports {
			if bad.Status.Ports[i].Device == s.a1.Device {
				d := bad.Devices[s.a1.Device]
				tamper(&bad.Status.Ports[i], &bad.Status.Frames, &d)
				bad.Devices[s.a1.Device] = d
			}
		}
		if lab.Account(before, bad) == nil {
			t.Errorf("lab.Account returned no error for the case %q", what)
		}
	}
}
