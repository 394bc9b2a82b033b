// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"encoding/binary"
	"errors"
	"maps"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// A pod gets the TCP segments in its own VXLAN as packets of many datagrams, so that its kernel handles them together.
func TestSegmentsInsideAPodsOwnTunnelAreMerged(t *testing.T) {
	t.Parallel()
	c := fourPods(t, defaults)
	pods := c.Pods()
	from := pods[0]
	inner := netip.MustParseAddr("172.31.0.2")
	for _, to := range pods[1:3] {
		merged := func() uint64 { return portOf(t, c.status(to.Node), to.Device).TXMerged }
		for _, o := range []overlay{{families[0], false}, {families[0], true}, {families[1], true}} {
			o.between(c, from, to)
			c.must(lab.Upload(from, to, inner, 1))
			before := merged()
			checksumErrors := c.checksumErrors(to)
			testkit.Eventually(t, "a merged stream to "+to.Name, func() error {
				// A worker merges segments only when it falls behind the sender.
				c.must(lab.Upload(from, to, inner, 1<<20+1))
				if merged() == before {
					return errors.New("no segment was merged")
				}
				return nil
			})
			if after := c.checksumErrors(to); !maps.Equal(checksumErrors, after) {
				t.Errorf("%s: checksum errors %v, before %v", to.Name, after, checksumErrors)
			}
			o.remove(c, from, to)
		}
	}
	c.account()
}

// The kernel of a VM may be one whose tunnels lose a packet of many datagrams.
func TestSegmentsInsideAVirtualMachinesTunnelAreNotMerged(t *testing.T) {
	t.Parallel()
	c, from, vm, _ := podsWith(t, "", "instanceID: run-1")
	overlay{families[0], true}.between(c, from, vm)
	c.must(lab.Upload(from, vm, netip.MustParseAddr("172.31.0.2"), 8<<20))
	if n := portOf(t, c.status(vm.Node), vm.Device).TXMerged; n > 0 {
		t.Errorf("%d datagrams were merged", n)
	}
}

func TestWiresharkFollowsAMergedTunnelInACapture(t *testing.T) {
	t.Parallel()
	requireAFXDP(t)
	testkit.RequireTool(t, "tshark")
	c := fourPods(t, defaults)
	from, to := c.Pods()[0], c.Pods()[2]
	overlay{families[0], true}.between(c, from, to)
	file := filepath.Join(t.TempDir(), "pod.pcapng")
	k := c.pcap(to.Node, nil, "--port", to.Device, "-w", file)
	sent := 0
	testkit.Until(t, "a stream is merged", func() bool {
		const size = 256 << 10
		c.must(lab.Upload(from, to, netip.MustParseAddr("172.31.0.2"), size))
		sent += size
		return portOf(t, c.status(to.Node), to.Device).TXMerged > 0
	})
	c.must(k.cmd.Process.Signal(os.Interrupt))
	if err := k.cmd.Wait(); err != nil || !strings.Contains(k.stderr.String(), " 0 missed") {
		t.Fatalf("the capture ended with %v: %s", err, k.stderr)
	}
	// A busy machine may lose segments, but each is then sent again. So count the bytes, and not the gaps.
	out, err := exec.CommandContext(c.ctx, "tshark", "-r", file, "-n", "-Y", "ip.dst == 172.31.0.2", "-T", "fields", "-e", "tcp.len").Output()
	c.must(err)
	found := 0
	for field := range strings.FieldsSeq(string(out)) {
		n, err := strconv.Atoi(field)
		c.must(err)
		found += n
	}
	gaps, err := exec.CommandContext(c.ctx, "tshark", "-r", file, "-n", "-Y", "tcp.analysis.lost_segment").Output()
	c.must(err)
	t.Logf("Wireshark reports %d gaps in %d bytes", strings.Count(string(gaps), "\n"), sent)
	if found < sent {
		t.Errorf("Wireshark finds %d of %d bytes", found, sent)
	}
}

// If a tunnel's MTU is too large, its full segments leave the pod as fragments, and its short ones do not. Of three
// receivers, at least two belong to another worker than the sender.
func TestFragmentedSegmentsOfATunnelKeepTheirOrder(t *testing.T) {
	t.Parallel()
	c := newCluster(t, defaults, lab.Routed)
	n := c.node(lab.NodeOptions{Workers: 4})
	from := c.pod(n, 1)
	receivers := []*lab.Pod{c.pod(n, 2), c.pod(n, 3), c.pod(n, 4)}
	c.start(1 + len(receivers))
	for _, to := range receivers {
		at := startCapture(t, to.Netns(), lab.PodDevice)
		frames := tunnelledStream(t, from, to)
		fd := packetSocket(t, from.Netns(), lab.PodDevice)
		c.must(errors.Join(writeOnOneCPU(fd, frames), unix.Close(fd)))
		var got []captured
		testkit.Until(t, "the frames arrive at "+to.Name, func() bool {
			got = at.all(func(f captured) bool { return bytes.HasPrefix(f.data, frames[0][:packet.EthernetLen]) })
			return len(got) >= len(frames)
		})
		const headers = packet.EthernetLen + packet.IPv4MinLen // picot completes the checksums behind them
		if !slices.EqualFunc(got, frames, func(f captured, b []byte) bool { return bytes.HasPrefix(f.data, b[:headers]) }) {
			t.Errorf("the frames to %s were reordered", to.Name)
		}
	}
}

// tunnelledStream returns the frames of TCP inside VXLAN. A segment in two fragments alternates with a short one.
func tunnelledStream(t *testing.T, from, to *lab.Pod) (frames [][]byte) {
	const segments, cut = 60, 1000
	ether := walktest.Ether(packet.MAC(macBytes(t, to.MAC)), packet.MAC(macBytes(t, from.MAC)), layers.EthernetTypeIPv4)
	for id := range segments {
		_, inner := offloaded{protocol: packet.ProtoTCP, payload: []int{1400, 100}[id%2]}.build(t, from, to, false)
		datagram := slices.Concat([]byte{0xc3, 0x50, 0x12, 0xb5, 0, 0, 0, 0}, []byte{8, 0, 0, 0, 0, 0, 7, 0}, inner)
		binary.BigEndian.PutUint16(datagram[4:], uint16(len(datagram)))
		for at := 0; at < len(datagram); at += cut {
			ip := walktest.IP4(from.IP4(), unownedAddresses[false], layers.IPProtocolUDP)
			ip.Id = uint16(id)
			ip.FragOffset = uint16(at / 8)
			ip.Flags = 0
			if at+cut < len(datagram) {
				ip.Flags = layers.IPv4MoreFragments
			}
			frames = append(frames, walktest.Serialize(t, ether, ip, gopacket.Payload(datagram[at:min(len(datagram), at+cut)])))
		}
	}
	return frames
}
