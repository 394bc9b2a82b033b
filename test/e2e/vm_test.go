// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"testing"
	"time"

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

// uploads sends n bytes by TCP from a to an address of b.
func uploads(a, b *lab.Pod, to netip.Addr, n int) error {
	var l net.Listener
	if err := b.Do(func() (err error) {
		l, err = net.Listen("tcp", netip.AddrPortFrom(to, 0).String())
		return err
	}); err != nil {
		return err
	}
	defer l.Close()
	sent := make([]byte, n)
	for i := range sent {
		sent[i] = byte(i * i >> 8)
	}
	failed := make(chan error, 1)
	go func() {
		failed <- a.Do(func() error {
			s, err := net.DialTimeout("tcp", l.Addr().String(), time.Minute)
			if err != nil {
				return err
			}
			defer s.Close()
			_ = s.SetDeadline(time.Now().Add(2 * time.Minute))
			_, err = s.Write(sent)
			return err
		})
	}()
	_ = l.(*net.TCPListener).SetDeadline(time.Now().Add(time.Minute))
	s, err := l.Accept()
	if err != nil {
		return err
	}
	defer s.Close()
	_ = s.SetDeadline(time.Now().Add(2 * time.Minute))
	got, err := io.ReadAll(s)
	if err == nil && !bytes.Equal(got, sent) {
		err = fmt.Errorf("%d of %d bytes arrived, or others", len(got), n)
	}
	return errors.Join(err, <-failed)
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
			if err := uploads(vm, p, f.of(p), 4<<20); err != nil {
				t.Errorf("upload, %s %s: %v", name, f.name, err)
			}
			if whole.Load() == before {
				t.Errorf("%s %s: the guest sent no long packet, so nothing is shown", name, f.name)
			}
			if err := uploads(p, vm, f.of(vm), 1<<20); err != nil {
				t.Errorf("download, %s %s: %v", name, f.name, err)
			}
		}
	}
}
