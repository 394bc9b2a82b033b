// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"

	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// setAllOffloads returns a script that turns every offload of a pod's device on or off.
func setAllOffloads(state string) string {
	return `ethtool -K eth0 $(ethtool -k eth0 | awk -F: '/^\t?[rt]x-/ && !/fixed|summing|offload/ { print $1, "` + state + `" }')
		ethtool -K eth0 txvlan ` + state + " gro " + state + " gso " + state
}

// deviceIndex returns the index of one of a pod's devices.
func (c *cluster) deviceIndex(p *lab.Pod, name string) int {
	var device *net.Interface
	c.must(p.Do(func() (err error) {
		device, err = net.InterfaceByName(name)
		return err
	}))
	return device.Index
}

// runInPod attaches an XDP program or a tc egress program to one of a pod's devices, until the test ends.
func (c *cluster) runInPod(p *lab.Pod, device string, hook ebpf.AttachType, code asm.Instructions) {
	kind := ebpf.SchedCLS
	if hook == ebpf.AttachXDP {
		kind = ebpf.XDP
	}
	program, err := ebpf.NewProgram(&ebpf.ProgramSpec{Type: kind, AttachType: hook, Instructions: code, License: "GPL"})
	c.must(err)
	defer program.Close()
	options := link.RawLinkOptions{Target: c.deviceIndex(p, device), Program: program, Attach: hook}
	var attached *link.RawLink
	c.must(p.Do(func() (err error) {
		attached, err = link.AttachRawLink(options)
		return err
	}))
	c.t.Cleanup(func() { attached.Close() })
}

// redirectToPort returns an XDP or tc program that sends each frame to the pod's port.
func (c *cluster) redirectToPort(p *lab.Pod) asm.Instructions {
	return asm.Instructions{
		asm.Mov.Imm(asm.R1, int32(c.deviceIndex(p, lab.PodDevice))).WithSymbol("redirect"),
		asm.Mov.Imm(asm.R2, 0),
		asm.FnRedirect.Call(),
		asm.Return(),
	}
}

// skipXDPAndTC sends the frames of an intruder's device in0 through an ifb device, after which they skip tc once.
// A BPF program then redirects them, so that they also skip generic XDP.
func (c *cluster) skipXDPAndTC(p *lab.Pod) {
	const mark = 8 // the offset in struct __sk_buff
	c.on(p, `ip link add ifb9 up type ifb; tc qdisc add dev in0 clsact
		tc filter add dev in0 egress u32 match u32 0 0 action mirred egress redirect dev ifb9`)
	c.runInPod(p, "in0", ebpf.AttachTCXEgress, append(asm.Instructions{
		asm.LoadMem(asm.R0, asm.R1, mark, asm.Word),
		asm.JNE.Imm(asm.R0, 0, "redirect"),
		asm.Mov.Imm(asm.R0, -1), // TCX_NEXT
		asm.StoreMem(asm.R1, mark, asm.R0, asm.Word),
		asm.Return(),
	}, c.redirectToPort(p)...))
}

// A pod cannot use tc, ethtool or XDP to send IP to the node, with or without an agent.
func TestWholePortIsClosedToAHostilePod(t *testing.T) {
	requireAFXDP(t)
	t.Parallel()
	s := buildSite(t, defaults)
	c := &s.cluster
	tricks := []func(*lab.Pod){
		func(p *lab.Pod) { c.on(p, setAllOffloads("on")) },
		func(p *lab.Pod) { c.on(p, setAllOffloads("off")) },
		func(*lab.Pod) {}, // every intruder redirects with tc mirred
		func(p *lab.Pod) {
			c.on(p, `ip link add ifb9 up type ifb; tc qdisc add dev eth0 clsact
				tc filter add dev eth0 egress u32 indev in1 match u32 0 0 action mirred egress redirect dev ifb9`)
		},
		func(p *lab.Pod) {
			c.on(p, "ethtool -K in0 tx off")
			c.runInPod(p, "in1", ebpf.AttachXDP, c.redirectToPort(p))
		},
	}
	var intruders []*intruder
	for i, trick := range tricks {
		pod := s.addPod(s.n1, 4+i)
		intruders = append(intruders, c.newIntruder(pod, 1+i))
		trick(pod)
	}
	// The frames of this pod skip the packet socket too, so they are not forwarded.
	skipper := c.newIntruder(s.addPod(s.n1, 20), 20)
	c.skipXDPAndTC(skipper.pod)
	got := c.listenOnNode(s.n1)
	s.startAll()
	// The XDP program passes the long packets of a tunnel on. This tunnel leads to the node's socket.
	tunneller := intruders[0].pod
	c.on(tunneller, `sysctl -qw net.ipv6.conf.default.disable_ipv6=1
		ip link add vx0 up mtu 1350 type vxlan id 1 dstport 9 remote 192.0.2.2`)
	attack := func(when string) {
		for _, i := range intruders {
			i.send(when)
		}
		skipper.send(when)
		passed := s.pinnedCounters(s.n1, tunneller.Device).Passed
		h, frame := offloaded{protocol: packet.ProtoTCP, payload: 5000, size: 1000}.build(t, tunneller, s.a1, false)
		c.sendOffloadedPacket(tunneller, "vx0", h, frame)
		testkit.Until(t, "the XDP program passes a packet", func() bool { return s.pinnedCounters(s.n1, tunneller.Device).Passed > passed })
	}
	for _, i := range intruders {
		s.reach(i.pod, s.a1)
		c.must(lab.Upload(i.pod, s.b1, s.b1.IP4(), 1<<20))
		seen := startCapture(t, s.a1.Netns(), lab.PodDevice)
		frames := probes(t, i.pod, s.a1, 1)
		sendRaw(t, i.pod.Netns(), "in0", frames...)
		testkit.Eventually(t, "the redirected frames of "+i.pod.Name+" arrive once", func() error { return whole(seen, frames) })
	}
	attack("running")
	s.must(s.n1.Kill())
	attack("killed")
	s.must(s.n1.Start(s.ctx))
	s.ready()
	attack("restarted")
	s.checkOnlyPicotKeptThemOut(got, append(intruders, skipper)...)
}

// The frames that a pod's own XDP program sends back (XDP_TX) are forwarded, and never reach the node.
func TestWholePortForwardsTheFramesOfAPodsXDPProgram(t *testing.T) {
	requireAFXDP(t)
	t.Parallel()
	s := newOpenSite(t, defaults)
	s.reachAll()
	// The program removes the Ethernet header, and sends the payload as a frame.
	s.runInPod(s.a2, lab.PodDevice, ebpf.AttachXDP, asm.Instructions{
		asm.Mov.Imm(asm.R2, packet.EthernetLen),
		asm.FnXdpAdjustHead.Call(),
		asm.Mov.Imm(asm.R0, 3), // XDP_TX
		asm.Return(),
	})
	atNode := startCapture(t, s.n1.Netns(), s.a2.Device)
	atPod := startCapture(t, s.b1.Netns(), lab.PodDevice)
	frames := probes(t, s.a2, s.b1, 1)
	for _, f := range frames {
		toNode := slices.Concat(s.hostMAC(s.a2.Device), f[6:])
		s.sendFromA1([][]byte{ether(t, s.a1, s.a2, 0x88b5, toNode), ether(t, s.a1, s.a2, 0x88b5, f)})
	}
	testkit.Eventually(t, "the frames arrive", func() error { return whole(atPod, frames) })
	if n := len(arrived(atNode)); n > 0 {
		t.Errorf("%d frames passed the port's XDP program", n)
	}
}

// A packet above 64 KiB (BIG TCP) is a counted drop, and harms no other packet.
func TestWholePortRefusesBIGTCP(t *testing.T) {
	requireAFXDP(t)
	t.Parallel()
	s := newSite(t, defaults)
	s.reachAll()
	// With these settings, TCP builds long packets on any machine.
	s.on(s.a1, "ip link set eth0 gso_max_size 185000", "sysctl -qw net.ipv4.tcp_min_tso_segs=100",
		fmt.Sprintf("ip route add %s dev eth0 initcwnd 400 congctl cubic", s.a2.IP6()))
	s.on(s.a2, "sysctl -qw net.ipv4.tcp_rmem='4096 4000000 6000000'")
	seenByIPv6 := func() []byte {
		out, err := s.n1.Command(s.ctx, "grep", "Ip6In", "/proc/net/dev_snmp6/"+s.a1.Device).Output()
		s.must(err)
		return out
	}
	before := seenByIPv6()
	testkit.Until(t, "picot refuses a packet", func() bool {
		s.must(lab.Upload(s.a1, s.a2, s.a2.IP6(), 1<<20))
		return s.portOfPod(s.a1).Drops["unsupported_offload"] > 0
	})
	if after := seenByIPv6(); !bytes.Equal(before, after) {
		t.Errorf("packets reached the node's IPv6 stack:\n%s", after)
	}
	s.account()
}
