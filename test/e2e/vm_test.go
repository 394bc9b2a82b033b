// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"errors"
	"net/netip"
	"os"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/lab"
)

// Offloads of a tap device (linux/if_tun.h): checksums and segmentation are left to who reads it.
const tunChecksumTSO4TSO6 = 1 | 2 | 4

// openTap makes a tap device with a vnet header in the namespace that do enters.
func openTap(do func(func() error) error, device string, offloads int) (f *os.File, err error) {
	err = do(func() error {
		fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
		if err != nil {
			return err
		}
		r, err := unix.NewIfreq(device)
		if err != nil {
			return err
		}
		r.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
		err = errors.Join(unix.IoctlIfreq(fd, unix.TUNSETIFF, r), unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, offloads))
		f = os.NewFile(uintptr(fd), device) // not before: epoll watches no tap without a device
		return err
	})
	return f, err
}

// virtualize makes a pod a virtual machine: a tap device on the node takes its veth's
// place, and what the guest sends comes there as virtio-net has it, with TCP
// packets of up to 64 KiB. whole counts these. offloads is what the guest takes.
func virtualize(c *cluster, p *lab.Pod, offloads int) (whole *atomic.Int64) {
	c.t.Helper()
	whole = &atomic.Int64{}
	c.must(p.DelDevice(c.ctx))
	guest, err := openTap(p.Do, lab.PodDevice, tunChecksumTSO4TSO6)
	c.must(err)
	host, err := openTap(p.Node.Do, p.Device, offloads)
	c.must(err)
	ipIn(c, p, "link", "set", lab.PodDevice, "address", p.MAC, "mtu", "1446")
	for _, a := range p.Addresses {
		bits := map[bool]int{true: 24, false: 64}[a.Is4()]
		args := []string{"addr", "add", netip.PrefixFrom(a, bits).String(), "dev", lab.PodDevice}
		if a.Is6() {
			args = append(args, "nodad")
		}
		ipIn(c, p, args...)
	}
	ipIn(c, p, "link", "set", lab.PodDevice, "up")
	_, err = p.Node.Run(c.ctx, "ip", "link", "set", p.Device, "mtu", "1446")
	c.must(err)
	done := make(chan struct{}, 2)
	pump := func(from, to *os.File, count *atomic.Int64) {
		defer func() { done <- struct{}{} }()
		frame := make([]byte, 1<<17)
		for {
			n, err := from.Read(frame)
			if errors.Is(err, os.ErrClosed) {
				return
			}
			if n > 1600 {
				count.Add(1)
			}
			_, _ = to.Write(frame[:max(n, 0)]) // a device that is down takes none
		}
	}
	go pump(guest, host, whole)
	go pump(host, guest, &atomic.Int64{})
	c.t.Cleanup(func() {
		_, _ = guest.Close(), host.Close()
		<-done
		<-done
	})
	return whole
}

// A virtual machine leaves the segmentation of TCP to its host (TSO): its uploads arrive
// at pods of both nodes, in both families, as do downloads.
func TestVirtualMachineWithSegmentationOffload(t *testing.T) {
	t.Parallel()
	c := newCluster(t, lab.Routed)
	n1, n2 := c.node(lab.NodeOptions{}), c.node(lab.NodeOptions{})
	vm, local, remote := c.pod(n1, 1), c.pod(n1, 2), c.pod(n2, 3)
	whole := virtualize(c, vm, 0)
	c.must(n1.Start(c.ctx))
	c.must(n2.Start(c.ctx))
	c.must(n1.WaitReady(c.ctx, 2))
	c.must(n2.WaitReady(c.ctx, 1))
	for name, p := range map[string]*lab.Pod{"local": local, "remote": remote} {
		for _, f := range families {
			before := whole.Load()
			if err := lab.Upload(vm, p, f.of(p), 4<<20); err != nil {
				t.Errorf("upload, %s %s: %v", name, f.name, err)
			}
			if whole.Load() == before {
				t.Errorf("%s %s: the guest sent no long packet, so nothing is shown", name, f.name)
			}
			if err := lab.Upload(p, vm, f.of(vm), 1<<20); err != nil {
				t.Errorf("download, %s %s: %v", name, f.name, err)
			}
		}
	}
}
