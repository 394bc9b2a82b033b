// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// These are the offload flags of a tap device (linux/if_tun.h). With a flag set, the kernel leaves the checksum or the
// segmentation to the program that reads the tap.
const (
	tunTCP     = unix.TUN_F_CSUM | unix.TUN_F_TSO4 | unix.TUN_F_TSO6 | unix.TUN_F_TSO_ECN
	tunUDP     = unix.TUN_F_USO4 | unix.TUN_F_USO6 // these flags exist since Linux 6.2
	tunTunnels = 0x80 | 0x100                      // TUN_F_UDP_TUNNEL_GSO and TUN_F_UDP_TUNNEL_GSO_CSUM (Linux 6.17)
	tunAll     = tunTCP | tunUDP | tunTunnels
)

// tapHeaderLen is the length of the virtio header on the tests' taps. A shorter header cannot describe tunnels (see
// struct virtio_net_hdr_v1_hash_tunnel in linux/virtio_net.h).
const tapHeaderLen = 24

// openTap opens one more queue of a tap device, and creates the device if it is missing. The function "do" runs code in
// the device's network namespace. openTap leaves out the offloads that the kernel lacks.
func openTap(t *testing.T, do func(func() error) error, device string, offloads int) (f *os.File) {
	t.Helper()
	testkit.Must(t, do(func() error {
		r, err := unix.NewIfreq(device)
		if err != nil {
			return err
		}
		fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
		if err != nil {
			return err
		}
		r.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR | unix.IFF_MULTI_QUEUE)
		err = errors.Join(unix.IoctlIfreq(fd, unix.TUNSETIFF, r), unix.IoctlSetPointerInt(fd, unix.TUNSETVNETHDRSZ, tapHeaderLen))
		for _, known := range []int{tunAll, tunTCP | tunUDP, tunTCP} {
			if unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, offloads&known) == nil {
				break
			}
		}
		// epoll can watch the file descriptor only after the descriptor is attached to a device.
		f = os.NewFile(uintptr(fd), device)
		return err
	}))
	t.Cleanup(func() { f.Close() })
	return f
}

// guest is a pod that acts as a virtual machine. The pod's device and its port on the node are both taps. A relay
// copies the frames and their virtio headers between the two taps, as a hypervisor does.
type guest struct {
	*lab.Pod
	t        *testing.T
	onHost   func(func() error) error // runs a function in the network namespace of the outer tap
	offloads int                      // the offloads of the packets that the guest accepts
	port     *os.File                 // the first queue of the node's tap
	whole    atomic.Int64             // the number of unsegmented (GSO) packets that the guest has sent
}

// virtualize turns a pod into a guest with one queue. The guest uses all offloads when it sends.
func virtualize(c *cluster, p *lab.Pod, offloads int) *guest {
	c.t.Helper()
	c.must(p.DelDevice(c.ctx))
	g := &guest{Pod: p, t: c.t, onHost: p.Node.Do, offloads: offloads}
	g.boot(c)
	c.on(p.Node, fmt.Sprintf("ip link set %s mtu %d", p.Device, c.MTU()))
	return g
}

// virtualizeBehindBridge is like virtualize, but the port stays a veth.
func virtualizeBehindBridge(c *cluster, p *lab.Pod) *guest {
	c.t.Helper()
	launcher := c.bridgeToTap(p)
	g := &guest{Pod: p, t: c.t, onHost: launcher.Do, offloads: tunAll}
	g.boot(c)
	return g
}

// bridgeToTap moves a pod's veth into a new namespace, where a bridge joins it to a tap with the name of the port.
// KubeVirt connects its guests in this way.
func (c *cluster) bridgeToTap(p *lab.Pod) *testnet.NS {
	launcher := testnet.New(c.t, "launcher")
	c.on(launcher, "sysctl -qew net.ipv6.conf.default.disable_ipv6=1 net.bridge.bridge-nf-call-iptables=0 net.bridge.bridge-nf-call-ip6tables=0")
	c.on(p, "ip link set eth0 netns "+launcher.Name)
	c.on(launcher, fmt.Sprintf(`ip link add br0 up type bridge mcast_snooping 0
		ip link set eth0 address 02:00:00:00:fe:01 master br0 up
		ip tuntap add %s mode tap vnet_hdr multi_queue
		ip link set %[1]s mtu %d master br0 up`, p.Device, c.MTU()))
	return launcher
}

// boot gives the guest its first queue and its addresses.
func (g *guest) boot(c *cluster) {
	g.port = g.addQueue()
	c.must(g.WaitLongerForNeighbours())
	c.on(g, fmt.Sprintf("ip link set eth0 address %s mtu %d up; ip addr add %s/24 dev eth0; ip addr add %s/64 dev eth0 nodad", g.MAC, c.MTU(), g.IP4(), g.IP6()))
}

// addQueue adds a queue to both taps, and returns the new queue of the node's tap.
func (g *guest) addQueue() *os.File {
	g.t.Helper()
	var relays sync.WaitGroup
	g.t.Cleanup(relays.Wait)
	inner := openTap(g.t, g.Do, lab.PodDevice, tunAll)
	outer := openTap(g.t, g.onHost, g.Device, g.offloads)
	relays.Go(func() { relay(inner, outer, &g.whole) })
	relays.Go(func() { relay(outer, inner, &atomic.Int64{}) })
	return outer
}

// relay copies packets from one tap to another until the first tap is closed. It counts the unsegmented (GSO) packets
// in the counter "whole".
func relay(from, to *os.File, whole *atomic.Int64) {
	for b := make([]byte, 1<<17); ; {
		n, err := from.Read(b)
		if err != nil {
			return
		}
		if b[1] != unix.VIRTIO_NET_HDR_GSO_NONE {
			whole.Add(1)
		}
		_, _ = to.Write(b[:n]) // a tap that is down refuses the packet
	}
}
