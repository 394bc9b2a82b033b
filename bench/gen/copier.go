// SPDX-License-Identifier: Apache-2.0

package gen

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// ErrNoNAPI means that an XDP program cannot redirect frames to a veth device. That requires NAPI polling on
// the device's peer, which is enabled only if the peer has GRO or an XDP program.
var ErrNoNAPI = errors.New("the device takes no XDP frames: give its peer an XDP program or GRO")

// Copier is the in-kernel frame source for kernels that refuse BPF_F_TEST_XDP_LIVE_FRAMES. It writes the
// template frame to its own tap device. The tap's XDP program broadcasts the frame to a devmap that lists the
// output device many times (dev_map_enqueue_multi in kernel/bpf/devmap.c). So one system call sends a whole
// batch, without allocating an skb.
type Copier struct {
	options Options
	objects *ebpf.Collection
	tap     *netlink.Tuntap
	link    link.Link
	sent    uint64
}

var _ Source = (*Copier)(nil)

// NewCopier creates a Copier that sends through the device with the given index.
func NewCopier(ifindex int, o Options) (*Copier, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	o.Batch = max(2, o.Batch)
	objects, err := loadSource(ifindex, &o, uint32(o.Batch))
	if err != nil {
		return nil, err
	}
	c := &Copier{options: o, objects: objects, tap: &netlink.Tuntap{
		LinkAttrs: netlink.NewLinkAttrs(), Mode: netlink.TUNTAP_MODE_TAP, Flags: netlink.TUNTAP_NO_PI, NonPersist: true, Queues: 1,
	}}
	err = netlink.LinkAdd(c.tap)
	if err == nil {
		err = netlink.LinkSetUp(c.tap)
	}
	if err == nil {
		c.link, err = link.AttachXDP(link.XDPOptions{Program: objects.Programs[genProgGenSeed], Interface: c.tap.Index, Flags: link.XDPDriverMode})
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("make the source's tap device: %w", err), c.Close())
	}
	return c, nil
}

// Run implements [Source]. It returns [ErrNoNAPI] if the device's veth peer does not receive in NAPI.
func (c *Copier) Run(ctx context.Context, l Load) (Result, error) {
	// Make the tap device non-blocking, because the kernel runs a tap's XDP program without allocating an skb
	// only for non-blocking writes (tun_can_build_skb in drivers/net/tun.c).
	fd := int(c.tap.Fds[0].Fd())
	if err := unix.SetNonblock(fd, true); err != nil {
		return Result{}, fmt.Errorf("set up the source's tap device: %w", err)
	}
	surplus := c.objects.Variables[genVarSurplus]
	produced := c.objects.Variables[genVarProduced]
	return pace(ctx, l, c.options.Batch, func(n int) (int, error) {
		before := c.sent
		err := surplus.Set(uint32(c.options.Batch - n))
		if err == nil {
			_, err = unix.Write(fd, c.options.Frame)
		}
		err = errors.Join(err, produced.Get(&c.sent))
		if err != nil {
			return 0, fmt.Errorf("send: %w", err)
		}
		if c.sent == before {
			return 0, ErrNoNAPI
		}
		if l.Rate > 0 && n < c.options.Batch {
			// Sleep after a partial batch, so that the next batch is larger. Otherwise this loop would never
			// sleep, because one system call takes so long that the next frame is already due.
			time.Sleep(time.Millisecond)
		}
		return int(c.sent - before), nil
	})
}

// Close frees the source and its tap device.
func (c *Copier) Close() (err error) {
	if c.link != nil {
		err = c.link.Close()
	}
	for _, f := range c.tap.Fds {
		err = errors.Join(err, f.Close())
	}
	c.objects.Close()
	return err
}
