// SPDX-License-Identifier: Apache-2.0

package gen

import (
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Mirror is a tc program that swaps the MACs and the addresses of the IPv4 frames that devices receive. A bridge with
// hairpin mode can then return them to their senders. While it is stopped, it counts and drops them instead.
type Mirror struct {
	objects struct {
		Program   *ebpf.Program  `ebpf:"gen_mirror"`
		On        *ebpf.Variable `ebpf:"mirror_on"`
		Collected *ebpf.Variable `ebpf:"mirror_collected"`
	}
}

// NewMirror loads a Mirror, which is stopped.
func NewMirror() (*Mirror, error) {
	m := &Mirror{}
	if err := loadGenObjects(&m.objects, nil); err != nil {
		return nil, fmt.Errorf("load the mirror: %w", err)
	}
	return m, nil
}

// Attach attaches the mirror to a device in the calling thread's namespace, for as long as the device exists.
func (m *Mirror) Attach(device string) error {
	link, err := netlink.LinkByName(device)
	if err == nil {
		qdisc := netlink.QdiscAttrs{LinkIndex: link.Attrs().Index, Parent: netlink.HANDLE_CLSACT}
		filter := netlink.FilterAttrs{LinkIndex: link.Attrs().Index, Parent: netlink.HANDLE_MIN_INGRESS, Protocol: unix.ETH_P_IP}
		err = errors.Join(
			netlink.QdiscAdd(&netlink.Clsact{QdiscAttrs: qdisc}),
			netlink.FilterAdd(&netlink.BpfFilter{FilterAttrs: filter, Fd: m.objects.Program.FD(), DirectAction: true}))
	}
	if err != nil {
		return fmt.Errorf("attach the mirror to %s: %w", device, err)
	}
	return nil
}

// Start makes the mirror return frames.
func (m *Mirror) Start() error {
	return errors.Join(m.objects.On.Set(uint32(1)), m.objects.Collected.Set(uint64(0)))
}

// Stop makes the mirror count and drop frames.
func (m *Mirror) Stop() error { return m.objects.On.Set(uint32(0)) }

// Collected returns the number of frames that have arrived since Stop.
func (m *Mirror) Collected() (n uint64, err error) {
	err = m.objects.Collected.Get(&n)
	return n, err
}

// Close releases the program.
func (m *Mirror) Close() error { return m.objects.Program.Close() }
