// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// kernelPeer is a cluster whose second node runs the Linux kernel's SRv6 instead of picot:
//
//	pod1 ── node1 (picot) ── router ── linux ── veth ── host
//
//	picot  -> kernel   End.DX2 removes picot's encapsulation and sends the frame out
//	                   of the veth
//	kernel -> picot    a route with l2encap puts the host's unchanged frame
//	                   behind an SRH; the outer source is in the node's locator
//
// l2encap keeps the Ethernet header of the received frame (net/ipv6/seg6_iptunnel.c), so the inner destination is the
// MAC of the Linux node's veth. The test gives that veth the pod's MAC, so that the pod accepts the frame.
type kernelPeer struct {
	*cluster
	pod, host *lab.Pod
	linux     *lab.Node
}

func newKernelPeer(t *testing.T) *kernelPeer {
	t.Helper()
	testnet.RequireKernelSRv6(t)
	c := newCluster(t, overNative, lab.Routed)
	k := &kernelPeer{cluster: c}
	picot := c.node(lab.NodeOptions{})
	k.linux = c.node(lab.NodeOptions{Name: "linux", NoAgent: true})
	k.pod = c.pod(picot, 1)
	k.host = c.pod(k.linux, 5)
	c.on(k.linux,
		"sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.default.rp_filter=0",
		fmt.Sprintf("ip link set %s address %s up", k.host.Device, k.pod.MAC),
		fmt.Sprintf("sysctl -qw net.ipv4.conf.%s.rp_filter=0", k.host.Device),
		// A veth device never computes an offloaded checksum, but a real network card does. Turn the offload off, so
		// that the kernel computes the checksum.
		"ethtool -K "+lab.UplinkDevice+" tx off")
	c.start(1)
	return k
}

// sid returns the SID on node n for frames of the network red. segment is the number that identifies the sending
// endpoint.
func (c *cluster) sid(n *lab.Node, segment uint32) netip.Addr {
	c.t.Helper()
	l, err := srv6.LocatorFrom(n.Locator)
	c.must(err)
	return srv6.NewSID(l, srv6.DefaultFunction, 100, segment).Addr()
}

// decapsulate adds a route with which the Linux node decapsulates picot's packets from any endpoint.
func (k *kernelPeer) decapsulate() {
	k.t.Helper()
	k.on(k.linux, fmt.Sprintf("ip -6 route add %s/104 encap seg6local action End.DX2 oif %s dev %s",
		k.sid(k.linux, 0), k.host.Device, lab.UplinkDevice))
}

// encapsulate adds routes with which the Linux node sends the host's packets for the pod to picot over SRv6.
func (k *kernelPeer) encapsulate(mode string, source netip.Addr) {
	k.t.Helper()
	via := fmt.Sprintf("encap seg6 mode %s segs %s dev %s", mode, k.sid(k.pod.Node, 7), lab.UplinkDevice)
	k.on(k.linux,
		fmt.Sprintf("ip sr tunsrc set %s", source),
		fmt.Sprintf("ip route add %s/32 %s", k.pod.IP4(), via),
		fmt.Sprintf("ip -6 route add %s/128 %s", k.pod.IP6(), via))
	// The host needs static neighbour entries, because the Linux node does not answer ARP or ND for the pod.
	for _, a := range k.pod.Addresses {
		k.on(k.host, fmt.Sprintf("ip neigh add %s lladdr %s dev %s", a, k.pod.MAC, lab.PodDevice))
	}
}

// on runs commands on a node or in a pod.
func (c *cluster) on(where testnet.Commander, lines ...string) {
	c.t.Helper()
	for _, l := range lines {
		if out, err := where.Command(c.ctx, "sh", "-ec", l).CombinedOutput(); err != nil {
			c.t.Fatalf("%s: %v: %s", l, err, out)
		}
	}
}

// picot exchanges traffic with the Linux kernel's SRv6 in both of the kernel's modes: with a Segment Routing Header,
// and in the reduced mode without one (RFC 8986 sections 5.3 and 5.4).
func TestKernelSRv6BothWays(t *testing.T) {
	t.Parallel()
	for mode, segmentsLeft := range map[string]string{"l2encap": "0", "l2encap.red": ""} {
		t.Run(mode, func(t *testing.T) { kernelBothWays(t, mode, segmentsLeft) })
	}
}

func kernelBothWays(t *testing.T, mode, segmentsLeft string) {
	k := newKernelPeer(t)
	k.decapsulate()
	source := k.linux.Locator.Addr().Next()
	k.encapsulate(mode, source)

	wire := k.dump(k.Underlay(), k.linux.RouterIf, "ip6")
	for _, a := range k.host.Addresses {
		k.ping(k.pod, 20, "-i", "0.01", a.String())
	}
	// Now the host behind the Linux node pings the pod, with small and large packets.
	for _, size := range []string{"0", "56", "1300"} {
		for _, a := range k.pod.Addresses {
			k.ping(k.host, 5, "-i", "0.01", "-s", size, a.String())
		}
	}
	wire.stop()
	for _, a := range k.pod.Addresses {
		k.transfer(k.host, k.pod, a, true)
	}
	ours := wire.tshark(fmt.Sprintf("ipv6.dst == %s/104", k.sid(k.linux, 0)), "ipv6.nxt")
	theirs := wire.tshark(fmt.Sprintf("ipv6.src == %s", source), "ipv6.routing.segleft")
	if len(ours) < 70 || len(theirs) < 70 {
		t.Errorf("on the wire: %d frames from picot and %d from the kernel; want at least 70 of each", len(ours), len(theirs))
	}
	for _, r := range theirs {
		if r[0] != segmentsLeft {
			t.Fatalf("the kernel's Segments Left is %q, want %q", r[0], segmentsLeft)
		}
	}
	for name, n := range k.checksumErrors(k.pod) {
		if n != 0 {
			t.Errorf("the pod's checksum error counter %s is %d, want 0", name, n)
		}
	}
	k.account()
}

// picot drops an SRv6 packet whose outer source address is in no known locator.
func TestKernelSRv6FromUnknownSourceIsRefused(t *testing.T) {
	t.Parallel()
	k := newKernelPeer(t)
	k.decapsulate()
	k.encapsulate("l2encap", netip.MustParseAddr("2001:db8:ff::1"))
	k.must(inBoth(func(f family) error {
		out, err := k.host.Run(k.ctx, "ping", "-q", "-c", "3", "-i", "0.05", "-W", "1", f.of(k.pod).String())
		if err == nil || !strings.Contains(out, "100% packet loss") {
			return fmt.Errorf("want a loss of 100%% for pings from an unknown source:\n%s", out)
		}
		return nil
	}))
	testkit.Until(t, "six packets are dropped as outer_source_unknown", func() bool {
		return k.status(k.pod.Node).Uplinks[0].Drops["outer_source_unknown"] >= 6
	})
	k.account()
}
