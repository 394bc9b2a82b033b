// SPDX-License-Identifier: Apache-2.0

package trunk

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
)

func TestMain(m *testing.M) { os.Exit(testnet.Main(m)) }

// The words of a frame after its MACs: tags, and EtherTypes.
const (
	data  = "88b5" // reserved for experiments
	rarp  = "8035"
	tag0  = "81000000 "
	tag20 = "81000014 "
	tag30 = "8100001e "
	tag40 = "81000028 "
)

// rig has a packet socket on the ports lan, iot and lab of a node, and one on the device "guest". That is behind a
// bridge in the pod, as with KubeVirt.
type rig map[string]int

func newRig(t *testing.T) rig {
	node := testnet.New(t, "node")
	pod := testnet.New(t, "pod")
	r := rig{}
	for _, name := range []string{"lan", "iot", "lab", "guest"} {
		testnet.Veth(t, testnet.End{NS: node, Name: name}, testnet.End{NS: pod, Name: name})
		node.Run(t, func() { r[name] = listen(t, name) })
	}
	pod.IP(t, "link add br0 up type bridge")
	pod.IP(t, "link set lan master br0")
	pod.IP(t, "link set guest master br0")
	testkit.Until(t, "the bridge to forward", func() bool {
		return strings.Count(pod.IP(t, "-details link show master br0"), "state forwarding") == 2
	})
	index := func(name string) int { return pod.Link(t, name).Attrs().Index }
	card := index("lan")
	vlans := []VLAN{{20, uint32(index("iot"))}, {30, uint32(index("lab"))}}
	testkit.Must(t, pod.Do(func() error { return Attach(card, vlans) }))
	return r
}

func listen(t *testing.T, name string) int {
	device, err := net.InterfaceByName(name)
	testkit.Must(t, err)
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = unix.Close(fd) })
	all := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ALL))
	testkit.Must(t,
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_AUXDATA, 1),
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1),
		unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: device.Index}))
	return fd
}

// Every frame of the test is a broadcast with this payload.
const (
	macs    = "ffffffffffff 020000000001 "
	payload = "the payload, which is long enough for any Ethernet"
)

func (r rig) send(t *testing.T, device, words string) {
	header, err := hex.DecodeString(strings.ReplaceAll(macs+words, " ", ""))
	testkit.Must(t, err)
	_, err = unix.Write(r[device], append(header, payload...))
	testkit.Must(t, err)
}

// received returns "DEVICE:WORDS" for each frame of the test that has arrived since the last call.
func (r rig) received(t *testing.T) (got []string) {
	frame := make([]byte, 2048)
	control := make([]byte, 128)
	for device, fd := range r {
		for {
			n, controlLen, _, _, err := unix.Recvmsg(fd, frame, control, 0)
			if errors.Is(err, unix.EAGAIN) {
				break
			}
			testkit.Must(t, err)
			if header, ours := bytes.CutSuffix(testnet.WithTag(frame[:n], control[:controlLen]), []byte(payload)); ours {
				got = append(got, device+":"+hex.EncodeToString(header[12:]))
			}
		}
	}
	return got
}

func TestFramesStayInTheirVLAN(t *testing.T) {
	r := newRig(t)
	for _, c := range []struct {
		name, from, words string
		want              []string
	}{
		{"untagged in", "lan", data, []string{"guest:" + data}},
		{"VLAN 20 in", "iot", data, []string{"guest:" + tag20 + data}},
		{"VLAN 30 in", "lab", data, []string{"guest:" + tag30 + data}},
		{"untagged out", "guest", data, []string{"lan:" + data}},
		{"VLAN 20 out", "guest", tag20 + data, []string{"iot:" + data}},
		{"VLAN 20 out, with a priority", "guest", "8100e014" + data, []string{"iot:" + data}},
		{"only a priority", "guest", tag0 + data, []string{"lan:" + data}},
		{"a migration is announced in all VLANs", "guest", rarp, []string{"iot:" + rarp, "lab:" + rarp, "lan:" + rarp}},
		{"a tagged RARP stays in its VLAN", "guest", tag30 + rarp, []string{"lab:" + rarp}},

		{"a VLAN that is not listed", "guest", tag40 + data, nil},
		{"a listed VLAN inside one that is not", "guest", tag40 + tag20 + data, nil},
		{"a service tag of the guest", "guest", "88a80014" + data, nil},
		{"an old QinQ tag of the guest", "guest", "91000014" + data, nil},
		{"an inner tag selects no Network", "guest", tag20 + tag30 + data, []string{"iot:" + tag30 + data}},
		{"nor does one behind a priority", "guest", tag0 + tag30 + data, []string{"lan:" + tag30 + data}},

		{"a member's tag", "lan", tag20 + data, nil},
		{"a member's tag behind a priority", "lan", tag0 + tag20 + data, nil},
		{"a member's service tag", "lan", "88a80014" + data, nil},
		{"a member's old QinQ tag", "lan", "91000014" + data, nil},
		{"a member's tag in a VLAN", "iot", tag30 + data, nil},
		{"a member's priority in a VLAN", "iot", tag0 + data, nil},
		{"a member's service tag in a VLAN", "iot", "88a8001e" + data, nil},
		{"a member's old QinQ tag in a VLAN", "iot", "9100001e" + data, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			r.send(t, c.from, c.words)
			// A second frame follows the same way, so that the test need not wait for one that must not arrive.
			const marker = "88b6"
			r.send(t, c.from, marker)
			var got []string
			testkit.Until(t, "the frames to arrive", func() bool {
				got = append(got, r.received(t)...)
				return len(got) > len(c.want) && slices.ContainsFunc(got, func(s string) bool { return strings.HasSuffix(s, marker) })
			})
			got = slices.DeleteFunc(got, func(s string) bool { return strings.HasSuffix(s, marker) })
			slices.Sort(got)
			if strings.Join(got, ",") != strings.ReplaceAll(strings.Join(c.want, ","), " ", "") {
				t.Errorf("received %q, want %q", got, c.want)
			}
		})
	}
}
