// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// The capture of a pod has the same packets as tcpdump in that pod: both directions without SRv6 headers, picot's ARP
// replies, and whole and merged TCP packets in one piece.
func TestPcapOfAPodEqualsTcpdumpInThePod(t *testing.T) {
	afPacket := overNative
	afPacket.AFPacket = true
	for name, options := range map[string]lab.Options{"defaults": defaults, "af_packet over native SRv6": afPacket} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, n, a, b, far := pcapCluster(t, options)
			file := filepath.Join(t.TempDir(), "pod.pcapng")
			k := c.pcap(n, nil, "--port", a.Device, "-w", file)
			control := c.dump(a, lab.PodDevice)
			for _, other := range []*lab.Pod{b, far} {
				c.ping(a, 2, other.IP4().String())
				c.must(lab.Upload(a, other, other.IP4(), 500_000))
				c.must(lab.Upload(other, a, a.IP4(), 500_000))
			}
			testkit.Eventually(t, "the connections to close", func() error {
				for _, pod := range []*lab.Pod{a, b, far} {
					out, err := pod.Run(c.ctx, "ss", "-Htn", "exclude", "time-wait")
					c.must(err)
					if len(out) > 0 {
						return fmt.Errorf("%s has %s", pod.Name, out)
					}
				}
				return nil
			})
			c.ping(a, 1, far.IP4().String()) // when this ping returns, the agents have sent all earlier frames
			control.stop()
			c.must(k.cmd.Process.Signal(os.Interrupt))
			if err := k.cmd.Wait(); err != nil || !strings.Contains(k.stderr.String(), " 0 missed") {
				t.Fatalf("the capture ended with %v: %s", err, k.stderr)
			}
			got, want := c.packetsIn(file), c.packetsIn(control.File)
			if !slices.Equal(got, want) || len(want) < 20 {
				missing := slices.DeleteFunc(slices.Clone(want), func(p string) bool { return slices.Contains(got, p) })
				t.Errorf("picot has %d packets and tcpdump has %d; picot lacks %.2000s", len(got), len(want), strings.Join(missing, ""))
			}
		})
	}
}

// packetsIn returns a sorted list that describes each IPv4 and ARP packet of a capture file. It leaves out those that
// picot dropped on their way to the first pod.
func (c *cluster) packetsIn(file string) []string {
	c.t.Helper()
	const filter = `(ip || arp) && !(frame.comment matches "verdict=dropped.*to-endpoint=default/pod1")`
	args := []string{"-r", file, "-n", "-Y", filter, "-T", "fields"}
	for field := range strings.FieldsSeq("frame.len frame.cap_len eth.src eth.dst arp.opcode ip.src ip.id ip.len icmp.type tcp.seq_raw tcp.flags") {
		args = append(args, "-e", field)
	}
	out, err := exec.CommandContext(c.ctx, "tshark", args...).Output()
	c.must(err)
	return slices.Sorted(strings.Lines(string(out)))
}
