// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"fmt"
	"testing"

	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// The uplink accepts an SRv6 packet only if its frame is addressed to the uplink's own MAC, with or without a priority
// tag (VLAN 0). Frames to other MACs are dropped and counted as outer_wrong_mac.
func TestUplinkTakesFramesToItsOwnMAC(t *testing.T) {
	t.Parallel()
	c := fourPods(t, overNative)
	pods := c.Pods()
	from, to := pods[0], pods[2]
	underlay, device := c.UnderlayNetns(), to.Node.RouterIf
	wire := startCapture(t, underlay, device)
	seen := startCapture(t, to.Netns(), lab.PodDevice)
	sendRaw(t, from.Netns(), lab.PodDevice, probes(t, from, to, 0)...)
	var outers [][]byte
	testkit.Eventually(t, "the outer packets on the underlay", func() error {
		outers = nil
		for _, f := range wire.all(func(f captured) bool { return f.outgoing && bytes.Contains(f.data, []byte("vlan probe")) }) {
			outers = append(outers, f.data)
		}
		if len(outers) != 2 || len(arrived(seen)) != 2 {
			return fmt.Errorf("%d on the underlay, %d at the pod", len(outers), len(arrived(seen)))
		}
		return nil
	})
	to48 := func(mac packet.MAC) func([]byte) []byte {
		return func(f []byte) []byte { return append(append([]byte{}, mac[:]...), f[6:]...) }
	}
	tags := func(tags ...vlanTag) func([]byte) []byte {
		return func(f []byte) []byte { return withTags(f, tags...) }
	}
	hosts := func() uint64 {
		return c.status(to.Node).Uplinks[0].Drops["outer_wrong_mac"]
	}
	for _, x := range []struct {
		name    string
		change  func([]byte) []byte
		arrives bool
	}{
		{"unchanged", to48(packet.MAC(outers[0][:6])), true},
		{"VLAN 0", tags(vlanTag{cTag, 0}), true},
		{"VLAN 0 with priority 3", tags(vlanTag{cTag, 0x6000}), true},
		{"VLAN 0 twice", tags(vlanTag{cTag, 0x6000}, vlanTag{cTag, 0}), true},
		{"another host", to48(packet.MAC{2, 0, 0, 0, 0x77, 0x77}), false},
		{"broadcast", to48(packet.Broadcast), false},
		{"all nodes", to48(packet.MAC{0x33, 0x33, 0, 0, 0, 1}), false},
		{"another host, VLAN 0", func(f []byte) []byte {
			return withTags(to48(packet.MAC{2, 0, 0, 0, 0x77, 0x77})(f), vlanTag{cTag, 0})
		}, false},
	} {
		t.Run(x.name, func(t *testing.T) {
			was, dropped := len(arrived(seen)), hosts()
			for _, f := range outers {
				sendRaw(t, underlay, device, x.change(f))
			}
			wantArrived, wantDropped := was+len(outers), dropped
			if !x.arrives {
				wantArrived, wantDropped = was, dropped+uint64(len(outers))
			}
			testkit.Eventually(t, "the frames are delivered or dropped", func() error {
				if a, d := len(arrived(seen)), hosts(); a != wantArrived || d != wantDropped {
					return fmt.Errorf("%d arrived, want %d; %d dropped, want %d", a, wantArrived, d, wantDropped)
				}
				return nil
			})
		})
	}
	c.account()
}
