// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// duo is a cluster of two nodes. Pods a and b run on the first node, and pods c and d on the second. All pods are in
// the network red.
type duo struct {
	*lab.Lab
	t          *testing.T
	n1, n2     *lab.Node
	a, b, c, d *lab.Pod
}

func newDuo(t *testing.T, options lab.Options, spec string, pod func(*lab.PodOptions)) *duo {
	t.Helper()
	return newDuoWith(t, options, []string{"10.0.0.0/24", "fd00:10::/64"}, spec, pod)
}

// newDuoWith is like newDuo, but the caller chooses the network's prefixes.
func newDuoWith(t *testing.T, options lab.Options, prefixes []string, spec string, pod func(*lab.PodOptions)) *duo {
	t.Helper()
	testkit.RequireTool(t, "arping", "ndisc6", "ping")
	d := &duo{Lab: newLab(t, options), t: t}
	testkit.Must(t, d.AddNetwork("red", 100, prefixes, spec))
	var err error
	for i, n := range []**lab.Node{&d.n1, &d.n2} {
		*n, err = d.AddNode(lab.NodeOptions{Name: fmt.Sprintf("node%d", i+1)})
		testkit.Must(t, err)
	}
	for i, p := range []**lab.Pod{&d.a, &d.b, &d.c, &d.d} {
		name := string(rune('a' + i))
		o := lab.PodOptions{
			Name: name, Node: []*lab.Node{d.n1, d.n1, d.n2, d.n2}[i], Network: "red",
			MAC:       fmt.Sprintf("02:00:00:00:00:0%s", name),
			Addresses: []string{fmt.Sprintf("10.0.0.%d", 10+i), fmt.Sprintf("fd00:10::%s", name)},
		}
		if pod != nil {
			pod(&o)
		}
		*p, err = d.AddPod(o)
		testkit.Must(t, err)
	}
	for _, n := range []*lab.Node{d.n1, d.n2} {
		testkit.Must(t, n.Start(testkit.Context(t)))
	}
	for _, n := range []*lab.Node{d.n1, d.n2} {
		testkit.Must(t, n.WaitReady(testkit.Context(t), 2))
	}
	awaitSessions(t, d.n1, d.n2)
	return d
}

// run runs a command in a pod, and fails the test if the command fails.
func (d *duo) run(p *lab.Pod, args ...string) string {
	d.t.Helper()
	out, err := p.Run(testkit.Context(d.t), args[0], args[1:]...)
	if err != nil {
		d.t.Fatalf("pod %s: %s: %v\n%s", p.Name, strings.Join(args, " "), err, out)
	}
	return out
}

// fails runs a command in a pod, and fails the test if the command succeeds.
func (d *duo) fails(p *lab.Pod, args ...string) string {
	d.t.Helper()
	out, err := p.Run(testkit.Context(d.t), args[0], args[1:]...)
	if err == nil {
		d.t.Fatalf("pod %s: %s succeeded:\n%s", p.Name, strings.Join(args, " "), out)
	}
	return out
}

// arping runs arping(8) until it has printed the given number of replies with the target's MAC. It does not use
// arping's own count option, which would allow only one second for each reply.
func (d *duo) arping(from, to *lab.Pod, replies int) {
	d.t.Helper()
	ctx, stop := context.WithCancel(d.t.Context())
	var out lockedBuffer
	cmd := from.Command(ctx, "arping", "-I", lab.PodDevice, to.IP4().String())
	cmd.Stdout = &out
	cmd.Stderr = &out
	testkit.Must(d.t, cmd.Start())
	defer func() {
		stop()
		_ = cmd.Wait() // Wait returns an error, because the test has killed arping
	}()
	testkit.Eventually(d.t, "the replies to arping", func() error {
		if strings.Count(strings.ToLower(out.String()), to.MAC) < replies {
			return fmt.Errorf("it has printed:\n%s", &out)
		}
		return nil
	})
}

func isARP(f []byte) bool { return len(f) >= 42 && f[12] == 8 && f[13] == 6 }

// icmp6 returns the ICMPv6 type of an untagged frame, or 0 if the frame is not ICMPv6.
func icmp6(f []byte) byte {
	if len(f) > 54 && f[12] == 0x86 && f[13] == 0xdd && f[20] == 58 {
		return f[54]
	}
	return 0
}

func isGroup(f []byte) bool { return len(f) > 0 && f[0]&1 != 0 }

func macBytes(t *testing.T, s string) []byte {
	t.Helper()
	m, err := net.ParseMAC(s)
	testkit.Must(t, err)
	return m
}

// watchOthers captures frames in every pod. At the end, it fails the test if a pod received an ARP request or Neighbor
// Solicitation for another MAC. Any broadcast or multicast also fails the test, except a Neighbor Advertisement to all
// nodes.
func (d *duo) watchOthers() {
	d.t.Helper()
	for _, p := range d.Pods() {
		c := startCapture(d.t, p.Netns(), lab.PodDevice)
		mac := macBytes(d.t, p.MAC)
		d.t.Cleanup(func() {
			for _, f := range c.all(func(f captured) bool { return !f.outgoing }) {
				allNodesNA := icmp6(f.data) == 136 && bytes.Equal(f.data[:6], []byte{0x33, 0x33, 0, 0, 0, 1})
				if isGroup(f.data) && !allNodesNA {
					d.t.Errorf("pod %s got a broadcast or multicast frame: %x", p.Name, f.data)
				}
				request := (isARP(f.data) && f.data[21] == 1) || icmp6(f.data) == 135
				if request && !bytes.Equal(f.data[:6], mac) {
					d.t.Errorf("pod %s got a request for another MAC: %x", p.Name, f.data)
				}
			}
		})
	}
}

func TestAddressResolutionToolsAreAnswered(t *testing.T) {
	t.Parallel()
	d := newDuo(t, defaults, "", nil)
	d.watchOthers()
	for _, to := range []*lab.Pod{d.b, d.c} {
		v4, v6 := to.IP4().String(), to.IP6().String()
		d.run(d.a, "ping", "-c", "2", "-W", pingPatience, v4)
		d.run(d.a, "ping", "-6", "-c", "2", "-W", pingPatience, v6)
		d.arping(d.a, to, 3)
		out := d.run(d.a, "ndisc6", "-1", "-w", pingPatience+"000", v6, lab.PodDevice)
		if !strings.Contains(strings.ToLower(out), to.MAC) {
			t.Errorf("ndisc6 %s:\n%s", v6, out)
		}
		// arping -D probes for a duplicate address. It must fail here, because another pod owns the address.
		out = d.fails(d.a, "arping", "-D", "-w", pingPatience, "-I", lab.PodDevice, v4)
		if !strings.Contains(strings.ToLower(out), to.MAC) {
			t.Errorf("arping -D %s does not name the owner:\n%s", v4, out)
		}
	}
	// A pod gets no reply when it announces its own address, or probes for it.
	for _, mode := range []string{"-U", "-A"} {
		out, _ := d.a.Run(testkit.Context(t), "arping", mode, "-c", "2", "-w", "3", "-I", lab.PodDevice, d.a.IP4().String())
		if strings.Contains(out, "reply from") {
			t.Errorf("arping %s was answered:\n%s", mode, out)
		}
	}
	d.run(d.a, "arping", "-D", "-c", "2", "-w", "3", "-I", lab.PodDevice, d.a.IP4().String())
	// A request for an unknown address gets no reply.
	out := d.fails(d.a, "arping", "-c", "2", "-w", "2", "-I", lab.PodDevice, "10.0.0.99")
	if !strings.Contains(out, "Received 0 response") {
		t.Errorf("arping of an unknown address:\n%s", out)
	}
	d.fails(d.a, "ndisc6", "-1", "-r", "2", "-w", "500", "fd00:10::99", lab.PodDevice)
}

// No ping is lost when the sender's neighbour entry is deleted repeatedly.
func TestNeighbourFlushUnderTraffic(t *testing.T) {
	t.Parallel()
	d := newDuo(t, defaults, "", nil)
	d.watchOthers()
	for _, to := range []string{d.b.IP4().String(), d.c.IP4().String(), d.b.IP6().String(), d.c.IP6().String()} {
		done := make(chan error, 1)
		go func() {
			_, err := testnet.Echoes(testkit.Context(t), d.a, 150, "-i", "0.02", "-w", "240", to)
			done <- err
		}()
		for i := 0; i < 10 && len(done) == 0; i++ {
			// Delete only a resolved entry, and only once. Deleting an entry during its resolution ends the ping with
			// "Address unreachable". "ip neigh flush" could delete such an entry, because it repeats the deletion until
			// the table is empty.
			testkit.Eventually(t, to+" is resolved", func() error {
				if len(done) > 0 {
					return nil // on a slow machine the ping ends first
				}
				if state := d.run(d.a, "ip", "neigh", "show", "to", to, "dev", lab.PodDevice); !strings.Contains(state, "lladdr") {
					return fmt.Errorf("it is %q", state)
				}
				return nil
			})
			if len(done) > 0 {
				break
			}
			d.run(d.a, "ip", "neigh", "del", to, "dev", lab.PodDevice)
			time.Sleep(200 * time.Millisecond)
		}
		if err := <-done; err != nil {
			t.Errorf("while flushing: %v", err)
		}
	}
}

// Neighbours stay reachable when the timers of neighbour unreachability detection are short, both with and without
// traffic. The kernel's unicast probes reach the pod that owns the address.
func TestReachabilityIsConfirmed(t *testing.T) {
	t.Parallel()
	d := newDuo(t, defaults, "", nil)
	d.watchOthers()
	for _, family := range []string{"ipv4", "ipv6"} {
		for name, value := range map[string]string{
			"base_reachable_time_ms": "1500", "delay_first_probe_time": "1", "gc_stale_time": "5",
			"ucast_solicit": "60", // with the default of 3 probes, a busy agent would have only three seconds
		} {
			d.run(d.a, "sysctl", "-qw", fmt.Sprintf("net.%s.neigh.%s.%s=%s", family, lab.PodDevice, name, value))
		}
	}
	owner := startCapture(t, d.c.Netns(), lab.PodDevice)
	ping := func() {
		d.run(d.a, "ping", "-c", "1", "-W", pingPatience, d.c.IP4().String())
		d.run(d.a, "ping", "-6", "-c", "1", "-W", pingPatience, d.c.IP6().String())
	}
	ping()
	time.Sleep(testkit.Size(3*time.Second, 20*time.Second)) // without traffic, the neighbour entries become stale
	// Traffic makes the pod probe its stale neighbour entries. A busy machine may need more rounds for that.
	var probes, solicitations int
	for round := 0; round < testkit.Size(6, 40) || (min(probes, solicitations) == 0 && round < 60); round++ {
		ping()
		time.Sleep(time.Second)
		probes = len(owner.all(func(f captured) bool { return !f.outgoing && isARP(f.data) && f.data[21] == 1 }))
		solicitations = len(owner.all(func(f captured) bool { return !f.outgoing && icmp6(f.data) == 135 }))
	}
	if probes == 0 || solicitations == 0 {
		t.Errorf("the owner saw %d unicast ARP requests and %d Neighbor Solicitations, want at least one of each", probes, solicitations)
	}
	state := d.run(d.a, "ip", "neigh", "show", "dev", lab.PodDevice)
	if strings.Contains(state, "FAILED") || strings.Contains(state, "INCOMPLETE") {
		t.Errorf("neighbours:\n%s", state)
	}
	t.Logf("%d ARP probes and %d NS reached the owner", probes, solicitations)
}

// Duplicate address detection (DAD) fails in a pod that configures another pod's address. DAD never fails in the pod
// that owns the address.
func TestDuplicateIsToldAndTheOwnerNever(t *testing.T) {
	t.Parallel()
	for _, optimistic := range []bool{false, true} {
		t.Run(fmt.Sprintf("optimistic=%t", optimistic), func(t *testing.T) {
			d := newDuo(t, defaults, "", func(o *lab.PodOptions) { o.DAD = true })
			if optimistic {
				for _, p := range d.Pods() {
					d.run(p, "sysctl", "-qw", "net.ipv6.conf."+lab.PodDevice+".optimistic_dad=1")
				}
			}
			// Wait until the addresses of every pod have passed DAD.
			for _, p := range d.Pods() {
				testkit.Eventually(t, "DAD of pod "+p.Name, func() error {
					out := d.run(p, "ip", "-6", "addr", "show", "dev", lab.PodDevice)
					if strings.Contains(out, "tentative") || strings.Contains(out, "dadfailed") || !strings.Contains(out, p.IP6().String()) {
						return fmt.Errorf("addresses:\n%s", out)
					}
					return nil
				})
			}
			// Make DAD wait a minute after its only probe. The kernel ignores an answer that arrives after the wait.
			retrans := "net.ipv6.neigh." + lab.PodDevice + ".retrans_time_ms="
			d.run(d.a, "sysctl", "-qw", retrans+"60000")
			// Pod a configures the addresses of pod b (same node) and of pod c (other node).
			for _, victim := range []*lab.Pod{d.b, d.c} {
				taken := victim.IP6().String()
				d.run(d.a, "ip", "-6", "addr", "add", taken+"/64", "dev", lab.PodDevice)
				testkit.Eventually(t, "dadfailed for "+taken, func() error {
					if out := d.run(d.a, "ip", "-6", "addr", "show", "dev", lab.PodDevice, "dadfailed"); !strings.Contains(out, taken) {
						return errNone
					}
					return nil
				})
				if out := d.run(victim, "ip", "-6", "addr", "show", "dev", lab.PodDevice); strings.Contains(out, "dadfailed") {
					t.Errorf("the owner lost its address:\n%s", out)
				}
				d.run(d.a, "ip", "-6", "addr", "del", taken+"/64", "dev", lab.PodDevice)
			}
			// When pod a adds its own address again, DAD must succeed.
			d.run(d.a, "sysctl", "-qw", retrans+"1000")
			own := d.a.IP6().String()
			d.run(d.a, "ip", "-6", "addr", "del", own+"/64", "dev", lab.PodDevice)
			d.run(d.a, "ip", "-6", "addr", "add", own+"/64", "dev", lab.PodDevice)
			testkit.Eventually(t, "own address valid", func() error {
				out := d.run(d.a, "ip", "-6", "addr", "show", "dev", lab.PodDevice)
				if strings.Contains(out, "dadfailed") {
					t.Fatalf("the owner was warned that its own address is taken:\n%s", out)
				}
				if strings.Contains(out, "tentative") {
					return fmt.Errorf("still tentative")
				}
				return nil
			})
		})
	}
}

// The agent answers a duplicate address probe with a Neighbor Advertisement to all nodes (ff02::1). The agent sends
// that advertisement only to the port from which the probe came.
func TestDADAnswerGoesToAllNodesOnThatPortOnly(t *testing.T) {
	t.Parallel()
	d := newDuo(t, defaults, "", nil)
	var captures []*capture
	for _, p := range d.Pods() {
		captures = append(captures, startCapture(t, p.Netns(), lab.PodDevice))
	}
	target := d.c.IP6()
	sendRaw(t, d.a.Netns(), lab.PodDevice, solicitation(t, d.a.MAC, netip.IPv6Unspecified(), target, false))
	na := func(f captured) bool { return !f.outgoing && icmp6(f.data) == 136 }
	testkit.Eventually(t, "NA at the asking port", func() error {
		if len(captures[0].all(na)) == 0 {
			return errNone
		}
		return nil
	})
	f := captures[0].all(na)[0].data
	want := append(macBytes(t, "33:33:00:00:00:01"), macBytes(t, d.c.MAC)...)
	if !bytes.Equal(f[:12], want) {
		t.Errorf("Ethernet addresses %x, want %x", f[:12], want)
	}
	if dst := netip.AddrFrom16([16]byte(f[38:54])); dst != netip.MustParseAddr("ff02::1") {
		t.Errorf("advertisement destination: got %v, want ff02::1", dst)
	}
	if flags := f[58] & 0xe0; flags != 0x20 {
		t.Errorf("advertisement flags: got %#x, want only Override", flags)
	}
	for i, c := range captures[1:] {
		if n := len(c.all(func(f captured) bool { return !f.outgoing && (icmp6(f.data) == 136 || icmp6(f.data) == 135) })); n != 0 {
			t.Errorf("pod %d saw %d ND messages", i+1, n)
		}
	}
	// A solicitation with a unicast source and no source link-layer address option gets a solicited advertisement
	// with the owner's MAC.
	sendRaw(t, d.a.Netns(), lab.PodDevice, solicitation(t, d.a.MAC, d.a.IP6(), target, false))
	testkit.Eventually(t, "solicited NA", func() error {
		for _, c := range captures[0].all(na) {
			f := c.data
			if f[58]&0x40 != 0 {
				if len(f) < 86 || f[78] != 2 || f[79] != 1 || !bytes.Equal(f[80:86], macBytes(t, d.c.MAC)) {
					t.Fatalf("the advertisement lacks the owner's link-layer address: %x", f)
				}
				return nil
			}
		}
		return errNone
	})
}

// solicitation returns a Neighbor Solicitation to the target's solicited-node group. If sllao is true, the message has
// a source link-layer address option.
func solicitation(t *testing.T, mac string, from, target netip.Addr, sllao bool) []byte {
	t.Helper()
	a := target.As16()
	f := append([]byte{0x33, 0x33, 0xff, a[13], a[14], a[15]}, macBytes(t, mac)...)
	f = append(f, 0x86, 0xdd, 0x60, 0, 0, 0, 0, 24, 58, 255)
	src := from.As16()
	f = append(f, src[:]...)
	f = append(f, 0xff, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0xff, a[13], a[14], a[15])
	f = append(f, 135, 0, 0, 0, 0, 0, 0, 0)
	f = append(f, a[:]...)
	if sllao {
		f = append(append(f, 1, 1), macBytes(t, mac)...)
		f[19] = 32
	}
	putICMP6Sum(f)
	return f
}

// putICMP6Sum writes the ICMPv6 checksum of an untagged frame without extension
// headers.
func putICMP6Sum(f []byte) {
	sum := uint32(len(f)-54) + 58
	add := func(b []byte) {
		for i := 0; i+1 < len(b); i += 2 {
			sum += uint32(binary.BigEndian.Uint16(b[i:]))
		}
		if len(b)%2 == 1 {
			sum += uint32(b[len(b)-1]) << 8
		}
	}
	f[56], f[57] = 0, 0
	add(f[22:54])
	add(f[54:])
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	binary.BigEndian.PutUint16(f[56:], ^uint16(sum))
}

// The agent counts a Neighbor Solicitation with a malformed option as a drop, and does not answer it.
func TestMalformedNDIsCountedAndHarmless(t *testing.T) {
	t.Parallel()
	d := newDuo(t, defaults, "", nil)
	c := startCapture(t, d.a.Netns(), lab.PodDevice)
	base := solicitation(t, d.a.MAC, d.a.IP6(), d.b.IP6(), true)
	zero := append([]byte{}, base...)
	zero[79] = 0
	past := append([]byte{}, base...)
	past[79] = 4
	short := append([]byte{}, base[:82]...) // cut the link-layer address option to 4 bytes
	short[19] = 28
	for _, f := range [][]byte{zero, past, short} {
		putICMP6Sum(f)
	}
	sendRaw(t, d.a.Netns(), lab.PodDevice, zero, past, short)
	d.waitDrops(d.n1, d.a, "malformed_nd_option", 3)
	if n := len(c.all(func(f captured) bool { return !f.outgoing && icmp6(f.data) == 136 })); n != 0 {
		t.Errorf("%d malformed solicitations were answered", n)
	}
	// The agent still answers a solicitation that has a nonce and an unknown option.
	nonce := append(append([]byte{}, base...), 14, 1, 1, 2, 3, 4, 5, 6, 250, 1, 0, 0, 0, 0, 0, 0)
	nonce[19] += 16
	putICMP6Sum(nonce)
	sendRaw(t, d.a.Netns(), lab.PodDevice, nonce)
	testkit.Eventually(t, "answer to an NS with nonce and unknown option", func() error {
		if len(c.all(func(f captured) bool { return !f.outgoing && icmp6(f.data) == 136 })) == 0 {
			return errNone
		}
		return nil
	})
}

// waitDrops waits until a pod's port has counted exactly the wanted number of drops for a reason.
func (d *duo) waitDrops(n *lab.Node, p *lab.Pod, reason string, want uint64) {
	d.t.Helper()
	_, err := n.WaitStatus(testkit.Context(d.t), func(s status.Status) error {
		for _, port := range s.Ports {
			if port.Device == p.Device {
				if got := port.Drops[reason]; got != want {
					return fmt.Errorf("%d drops for %s, want %d (all: %v)", got, reason, want, port.Drops)
				}
				return nil
			}
		}
		return fmt.Errorf("no port %s", p.Device)
	})
	testkit.Must(d.t, err)
}

// A unicast ARP request or Neighbor Solicitation gets exactly one reply, which comes from the pod that owns the
// address.
func TestUnicastRequestGetsExactlyTheOwnersReply(t *testing.T) {
	testUnicastRequestGetsExactlyTheOwnersReply(t, defaults)
}

func testUnicastRequestGetsExactlyTheOwnersReply(t *testing.T, options lab.Options) {
	t.Parallel()
	d := newDuo(t, options, "portSecurity: MAC", nil)
	// Delay the pod's own neighbour probes, because their replies would count too.
	testkit.Must(t, d.a.Sysctl("net.ipv4.neigh.eth0.delay_first_probe_time=3600", "net.ipv6.neigh.eth0.delay_first_probe_time=3600"))
	d.watchOthers()
	for _, to := range []*lab.Pod{d.b, d.c} {
		c := startCapture(t, d.a.Netns(), lab.PodDevice)
		owner := startCapture(t, to.Netns(), lab.PodDevice)
		arp := append(macBytes(t, to.MAC), macBytes(t, d.a.MAC)...)
		arp = append(arp, 8, 6, 0, 1, 8, 0, 6, 4, 0, 1)
		arp = append(append(arp, macBytes(t, d.a.MAC)...), d.a.IP4().AsSlice()...)
		arp = append(append(arp, 0, 0, 0, 0, 0, 0), to.IP4().AsSlice()...)
		ns := solicitation(t, d.a.MAC, d.a.IP6(), to.IP6(), true)
		copy(ns[:6], macBytes(t, to.MAC))
		sendRaw(t, d.a.Netns(), lab.PodDevice, arp, ns)
		replies := func(f captured) bool {
			// Check the sender, because the previous round's target may still answer probes from pod a's kernel.
			fromOwner := !f.outgoing && bytes.Equal(f.data[6:12], macBytes(t, to.MAC))
			return fromOwner && ((isARP(f.data) && f.data[21] == 2) || icmp6(f.data) == 136)
		}
		own := func(f captured) bool {
			return f.outgoing && ((isARP(f.data) && f.data[21] == 2) || icmp6(f.data) == 136)
		}
		testkit.Eventually(t, "both replies", func() error {
			if n, sent := len(c.all(replies)), len(owner.all(own)); n < 2 || sent < 2 {
				return fmt.Errorf("%d replies, the owner sent %d", n, sent)
			}
			return nil
		})
		// Send a last frame as a marker: any extra reply would arrive before the marker. The marker is not an IP
		// packet, because an IP packet would make pod a resolve the sender's address.
		last := []byte(strings.Repeat("last frame", 5))
		sendRaw(t, to.Netns(), lab.PodDevice, ether(t, to, d.a, 0x88b5, last))
		testkit.Until(t, "the last frame arrives", func() bool {
			return len(c.all(func(f captured) bool { return bytes.Contains(f.data, last) })) > 0
		})
		if n := len(c.all(replies)); n != 2 {
			t.Errorf("%d replies from %s, want one each", n, to.Name)
		}
		sent := owner.all(own)
		if len(sent) != 2 {
			t.Errorf("the owner %s sent %d replies, want 2", to.Name, len(sent))
		}
	}
}

// The agent does not answer ARP requests for a pod while the link of that pod is down.
func TestOwnerDownIsSilent(t *testing.T) {
	t.Parallel()
	d := newDuo(t, defaults, "", nil)
	d.arping(d.a, d.b, 1)
	d.run(d.b, "ip", "link", "set", lab.PodDevice, "down")
	_, err := d.n1.WaitStatus(testkit.Context(t), func(s status.Status) error {
		for _, p := range s.Ports {
			if p.Device == d.b.Device && p.Up {
				return fmt.Errorf("port of b still up")
			}
		}
		return nil
	})
	testkit.Must(t, err)
	d.fails(d.a, "arping", "-c", "2", "-w", "2", "-I", lab.PodDevice, d.b.IP4().String())
	d.run(d.b, "ip", "link", "set", lab.PodDevice, "up")
	d.arping(d.a, d.b, 1)
}

// A pod is deleted, and a pod on the other node takes its addresses with a new MAC. All other pods must reach the new
// pod, although their neighbour caches would keep the old MAC for an hour.
func TestMovedAddressIsReachedThoughCachesHaveTheOldMAC(t *testing.T) {
	t.Parallel()
	d := newDuo(t, defaults, "", nil)
	v4, v6 := d.b.IP4().String(), d.b.IP6().String()
	others := []*lab.Pod{d.a, d.c, d.d}
	for _, p := range others {
		// Keep neighbour entries valid for an hour, so that the pod does not discover the new MAC by itself.
		for _, f := range []string{"ipv4", "ipv6"} {
			d.run(p, "sysctl", "-qw", fmt.Sprintf("net.%s.neigh.%s.base_reachable_time_ms=3600000", f, lab.PodDevice))
		}
		d.run(p, "ping", "-c", "1", "-W", pingPatience, v4)
		d.run(p, "ping", "-6", "-c", "1", "-W", pingPatience, v6)
	}
	testkit.Must(t, d.DeletePod(testkit.Context(t), d.b))
	e, err := d.AddPod(lab.PodOptions{
		Name: "e", Node: d.n2, Network: "red", MAC: "02:00:00:00:00:ee", Addresses: []string{v4, v6},
	})
	testkit.Must(t, err)
	testkit.Must(t, d.n2.WaitReady(testkit.Context(t), 3))
	up := time.Now()
	for _, p := range others {
		for _, to := range []string{v4, v6} {
			testkit.Eventually(t, fmt.Sprintf("%s reaches %s", p.Name, to), func() error {
				_, err := p.Run(testkit.Context(t), "ping", "-c", "1", "-W", "1", to)
				return err
			})
		}
	}
	t.Logf("all six reached pod %s on its new node %v after it was up", e.Name, time.Since(up))
}

// The reply to an ARP request has the same VLAN tags as the request.
func TestTaggedRequestGetsTheSameTags(t *testing.T) {
	t.Parallel()
	d := newDuo(t, defaults, "", nil)
	c := startCapture(t, d.a.Netns(), lab.PodDevice)
	for _, tags := range [][]byte{{0x81, 0, 0, 100}, {0x88, 0xa8, 0, 5, 0x81, 0, 0, 7}} {
		arp := append(macBytes(t, "ff:ff:ff:ff:ff:ff"), macBytes(t, d.a.MAC)...)
		arp = append(append(arp, tags...), 8, 6, 0, 1, 8, 0, 6, 4, 0, 1)
		arp = append(append(arp, macBytes(t, d.a.MAC)...), d.a.IP4().AsSlice()...)
		arp = append(append(arp, 0, 0, 0, 0, 0, 0), d.c.IP4().AsSlice()...)
		sendRaw(t, d.a.Netns(), lab.PodDevice, arp)
		want := append(append([]byte{}, tags...), 8, 6)
		testkit.Eventually(t, fmt.Sprintf("reply with tags %x", tags), func() error {
			for _, f := range c.all(func(f captured) bool { return !f.outgoing }) {
				if bytes.HasPrefix(f.data[12:], want) && f.data[12+len(tags)+9] == 2 {
					return nil
				}
			}
			return errNone
		})
	}
}
