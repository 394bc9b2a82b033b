// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"

	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// vlanTag is a VLAN tag: its protocol identifier (TPID), and its control information (TCI) with priority and VLAN ID.
type vlanTag struct{ tpid, tci uint16 }

const (
	cTag = 0x8100
	sTag = 0x88a8
)

// withTags returns a copy of a frame with the VLAN tags inserted, the outermost first.
func withTags(frame []byte, tags ...vlanTag) []byte {
	out := append([]byte{}, frame[:12]...)
	for _, t := range tags {
		out = binary.BigEndian.AppendUint16(out, t.tpid)
		out = binary.BigEndian.AppendUint16(out, t.tci)
	}
	return append(out, frame[12:]...)
}

// vlanCases lists the tags to test: a tag with a priority, a tag with all bits set, an 802.1ad tag, and double tags
// (QinQ) with either type of outer tag.
var vlanCases = [][]vlanTag{
	{{cTag, 0x6064}},
	{{cTag, 0xffff}},
	{{sTag, 7}},
	{{sTag, 100}, {cTag, 200}},
	{{cTag, 0xb00a}, {cTag, 11}},
}

// probes returns an IPv4 and an IPv6 UDP frame. Their payload is "vlan probe" and the given number.
func probes(t *testing.T, from, to *lab.Pod, number int) [][]byte {
	t.Helper()
	var all [][]byte
	for _, v6 := range []bool{false, true} {
		udp := []byte{0x30, 0x39, 0x30, 0x39, 0, 24, 0, 0} // the UDP checksum is optional in IPv4
		udp = fmt.Appendf(udp, "vlan probe %4d ", number)
		if v6 {
			pseudo := packet.PseudoHeader6(packet.IPFromAddr(from.IP6()), packet.IPFromAddr(to.IP6()), 17, len(udp))
			binary.BigEndian.PutUint16(udp[6:], ^packet.Fold(packet.Add(pseudo, packet.Sum(udp))))
		}
		all = append(all, ipFrame(t, from, to, v6, 17, 0, udp))
	}
	return all
}

// arrived returns the incoming frames of a capture that contain the text "vlan probe".
func arrived(k *capture) []captured {
	return k.all(func(f captured) bool { return !f.outgoing && bytes.Contains(f.data, []byte("vlan probe")) })
}

// whole returns an error unless exactly the wanted frames have arrived. The order does not matter, because the frames
// belong to several flows, and the UDP transport sends different flows from different ports.
func whole(k *capture, want [][]byte) error {
	var wanted, got []string
	for _, f := range want {
		wanted = append(wanted, fmt.Sprintf("% x", f))
	}
	for _, f := range arrived(k) {
		got = append(got, fmt.Sprintf("% x", f.data))
	}
	return testnet.Changed(wanted, got)
}

// VLAN tags that the sender writes into the frame's bytes arrive unchanged.
func TestVLANInlineTagsSurvive(t *testing.T) {
	t.Parallel()
	c := fourPods(t, defaults)
	pods := c.Pods()
	for _, to := range []*lab.Pod{pods[1], pods[2]} {
		seen := startCapture(t, to.Netns(), lab.PodDevice)
		var frames [][]byte
		for i, tags := range vlanCases {
			for _, f := range probes(t, pods[0], to, i) {
				frames = append(frames, withTags(f, tags...))
			}
		}
		sendRaw(t, pods[0].Netns(), lab.PodDevice, frames...)
		testkit.Eventually(t, "tags at "+to.Name, func() error { return whole(seen, frames) })
	}
	c.account()
}

// pushTags attaches a tc program that adds VLAN tags to each frame that a pod sends. The kernel keeps the outermost tag
// in the packet's metadata, as with VLAN offload. The returned function detaches the program.
func pushTags(t *testing.T, p *lab.Pod, tags []vlanTag) (remove func()) {
	t.Helper()
	code := asm.Instructions{asm.Mov.Reg(asm.R6, asm.R1)}
	for i := range tags {
		tag := tags[len(tags)-1-i] // push the innermost tag first
		code = append(code,
			asm.Mov.Reg(asm.R1, asm.R6),
			asm.Mov.Imm(asm.R2, int32(tag.tpid>>8|tag.tpid<<8)),
			asm.Mov.Imm(asm.R3, int32(tag.tci)),
			asm.FnSkbVlanPush.Call())
	}
	return onEgress(t, p, lab.PodDevice, code...)
}

// onEgress runs BPF instructions for each packet that a pod's device sends, until remove is called.
func onEgress(t *testing.T, p *lab.Pod, name string, code ...asm.Instruction) (remove func()) {
	t.Helper()
	code = append(code, asm.Mov.Imm(asm.R0, -1), asm.Return()) // -1 is TCX_NEXT, which passes the frame on
	prog, err := ebpf.NewProgram(&ebpf.ProgramSpec{Type: ebpf.SchedCLS, AttachType: ebpf.AttachTCXEgress, Instructions: code, License: "GPL"})
	testkit.Must(t, err)
	defer prog.Close()
	var l link.Link
	err = p.Do(func() error {
		device, err := net.InterfaceByName(name)
		if err != nil {
			return err
		}
		l, err = link.AttachTCX(link.TCXOptions{Interface: device.Index, Program: prog, Attach: ebpf.AttachTCXEgress})
		return err
	})
	if errors.Is(err, ebpf.ErrNotSupported) {
		t.Skip(err)
	}
	testkit.Must(t, err)
	// Detach explicitly. Close alone would leave the program attached while another test's child process holds a copy
	// of the descriptor, between fork and exec.
	return func() { testkit.Must(t, errors.Join(l.Detach(), l.Close())) }
}

// sendOffloaded sends test frames to which a tc program adds the VLAN tags. It returns the tagged frames that the
// receiver must get.
func sendOffloaded(t *testing.T, from, to *lab.Pod) [][]byte {
	t.Helper()
	var want [][]byte
	for i, tags := range vlanCases {
		remove := pushTags(t, from, tags)
		for _, f := range probes(t, from, to, i) {
			sendRaw(t, from.Netns(), lab.PodDevice, f)
			want = append(want, withTags(f, tags...))
		}
		remove()
	}
	return want
}

// With VLAN offload, the kernel keeps a tag in the packet's metadata. picot inserts that tag into the frame, so the
// receiver gets it.
func TestVLANOffloadedTagsSurvive(t *testing.T) {
	testVLANOffloadedTagsSurvive(t, defaults)
}

func testVLANOffloadedTagsSurvive(t *testing.T, options lab.Options) {
	t.Parallel()
	c := fourPods(t, options)
	pods := c.Pods()
	for _, to := range []*lab.Pod{pods[1], pods[2]} {
		seen := startCapture(t, to.Netns(), lab.PodDevice)
		want := sendOffloaded(t, pods[0], to)
		testkit.Eventually(t, "tags at "+to.Name, func() error { return whole(seen, want) })
	}
	if p := c.portOfPod(pods[0]); p.Mode == "native" && p.XDP.Tags < uint64(4*len(vlanCases)) {
		t.Errorf("%d tags were reinserted, want %d at least", p.XDP.Tags, 4*len(vlanCases))
	}
	c.account()
}

// This is the negative control for TestVLANOffloadedTagsSurvive. With an XDP program that only redirects, the frames
// lose their outer tag. Both tests use the same check, and here that check must detect the missing tag.
func TestControlVLANWithoutReinsertionLeaks(t *testing.T) {
	requireAFXDP(t)
	t.Parallel()
	c := fourPods(t, withPlainVeths(defaults))
	from, to := c.Pods()[0], c.Pods()[2]
	var seen *capture
	var want [][]byte
	// The agent restores its own XDP program within a second. If that happened during the attempt, try again.
	for replaced := func() bool { return false }; !replaced(); {
		replaced = c.replaceByBareRedirect(from)
		seen = startCapture(t, to.Netns(), lab.PodDevice)
		want = sendOffloaded(t, from, to)
		testkit.Eventually(t, "the frames without a tag", func() error {
			if n := len(arrived(seen)); n != len(want) {
				return fmt.Errorf("%d of %d", n, len(want))
			}
			return nil
		})
	}
	if whole(seen, want) == nil {
		t.Error("the frames kept their tags, so TestVLANOffloadedTagsSurvive could not detect a lost tag")
	}
	for i, f := range arrived(seen) {
		if outer := want[i][12:16]; bytes.Equal(f.data[12:16], outer) {
			t.Errorf("frame %d arrived with its outer tag, want the tag lost: % x", i, f.data[:22])
		}
	}
}

// replaceByBareRedirect replaces the XDP program of a pod's port with one that only redirects and does not reinsert
// VLAN tags. The returned function reports whether that program is still attached.
func (c *cluster) replaceByBareRedirect(p *lab.Pod) (replaced func() bool) {
	c.t.Helper()
	dir := filepath.Join(c.BPFFS(), p.Node.Name, p.Device)
	xsks, err := ebpf.LoadPinnedMap(filepath.Join(dir, "xsks"), nil)
	c.must(err)
	defer xsks.Close()
	prog, err := ebpf.NewProgram(&ebpf.ProgramSpec{Type: ebpf.XDP, AttachType: ebpf.AttachXDP, Flags: 1 << 5 /* BPF_F_XDP_HAS_FRAGS */, License: "GPL",
		Instructions: asm.Instructions{
			asm.LoadMem(asm.R2, asm.R1, 16, asm.Word), // load the field rx_queue_index
			asm.LoadMapPtr(asm.R1, xsks.FD()),
			asm.Mov.Imm(asm.R3, 1), // 1 is XDP_DROP, the action if the queue has no socket
			asm.FnRedirectMap.Call(),
			asm.Return(),
		}})
	c.must(err)
	defer prog.Close()
	program := func(then func(l link.Link)) (id ebpf.ProgramID) {
		l, err := link.LoadPinnedLink(filepath.Join(dir, "link"), nil)
		c.must(err)
		defer l.Close()
		then(l)
		info, err := l.Info()
		c.must(err)
		return info.Program
	}
	bare := program(func(l link.Link) { c.must(l.Update(prog)) })
	return func() bool { return program(func(link.Link) {}) == bare }
}

// A packet of the full MTU arrives with one VLAN tag. With two tags the packet is too long, and the sender gets an ICMP
// error with an MTU that is 4 bytes smaller.
func TestVLANTagsAtFullMTU(t *testing.T) {
	testVLANTagsAtFullMTU(t, defaults)
}

func testVLANTagsAtFullMTU(t *testing.T, options lab.Options) {
	t.Parallel()
	c := fourPods(t, options, lab.NodeOptions{MTU: 1600}, lab.NodeOptions{MTU: 1600})
	if from := c.Pods()[0]; !options.PlainVeths {
		// The pod's kernel puts all tags into the frame, so the node's end needs the MTU that the CNI plugin gives it.
		c.on(from.Node, fmt.Sprint("ip link set ", from.Device, " mtu ", cniapi.PortMTU(c.MTU())))
	}
	for _, to := range c.Pods()[1:3] {
		c.checkTagsAtFullMTU(c.Pods()[0], to)
	}
	c.account()
}

func (c *cluster) checkTagsAtFullMTU(from, to *lab.Pod) {
	t := c.t
	mtu := c.MTU()
	for _, tags := range vlanCases {
		room := mtu - 4*(len(tags)-1)
		if c.AFPacket() && tags[0].tpid == sTag {
			// The kernel allows a packet socket 4 extra bytes for an 802.1Q tag, but not for an 802.1ad tag.
			room -= 4
		}
		for _, v6 := range []bool{false, true} {
			header := 20
			kind := byte(3)
			flags := uint16(0x4000) // the IPv4 flag Don't Fragment
			if v6 {
				header = 40
				kind = 2
				flags = 0
			}
			packetOf := func(size int) []byte {
				return ipFrame(t, from, to, v6, 253, flags, append([]byte("vlan probe"), make([]byte, size-header-10)...))
			}
			seen := startCapture(t, to.Netns(), lab.PodDevice)
			told := startCapture(t, from.Netns(), lab.PodDevice)
			remove := pushTags(t, from, tags)
			full, fits := packetOf(mtu), packetOf(room)
			sendRaw(t, from.Netns(), lab.PodDevice, full, fits)
			want := [][]byte{withTags(fits, tags...)}
			if room == mtu {
				want = append(want, want[0])
			}
			testkit.Eventually(t, fmt.Sprintf("%x v6=%t: the packets that fit arrive", tags, v6), func() error { return whole(seen, want) })
			errors := 2 - len(want)
			testkit.Eventually(t, fmt.Sprintf("%x v6=%t: ICMP errors with the MTU %d", tags, v6, room), func() error {
				got := told.all(func(f captured) bool {
					icmp := 14 + 4*len(tags) + header
					return !f.outgoing && len(f.data) > icmp+8 && f.data[icmp] == kind && int(binary.BigEndian.Uint16(f.data[icmp+6:])) == room
				})
				if len(got) != errors {
					return fmt.Errorf("%d, want %d", len(got), errors)
				}
				return nil
			})
			remove()
		}
	}
}
