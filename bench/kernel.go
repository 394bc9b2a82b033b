// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/bench/gen"
)

// inKernel is a forwarder inside the kernel, such as a bridge. Its frames are processed by a kernel thread
// (threaded NAPI) that is pinned to forwardCPU. It thus has one CPU for itself, like a picot worker.
type inKernel struct {
	passive
	free []func() error
}

// Close implements forwarder.
func (k *inKernel) Close() error {
	var err error
	for _, f := range k.free {
		err = errors.Join(err, f())
	}
	return err
}

// kernelBridge creates a Linux bridge between the devices w.in and w.out, with a static FDB entry for each
// destination host.
func kernelBridge(w wires) (forwarder, error) {
	h := w.host.Netlink()
	attrs := netlink.NewLinkAttrs()
	attrs.Name = uniqueName(w.number, "br")
	br := &netlink.Bridge{LinkAttrs: attrs}
	if err := h.LinkAdd(br); err != nil {
		return nil, fmt.Errorf("make a bridge: %w", err)
	}
	for _, name := range []string{w.in, w.out} {
		l, err := h.LinkByName(name)
		if err == nil {
			err = h.LinkSetMaster(l, br)
		}
		if err != nil {
			return nil, fmt.Errorf("put %s into the bridge: %w", name, err)
		}
	}
	if err := h.LinkSetUp(br); err != nil {
		return nil, fmt.Errorf("set the bridge up: %w", err)
	}
	for i := range targets {
		mac := target(i)
		err := h.NeighSet(&netlink.Neigh{
			LinkIndex: w.outIndex, Family: unix.AF_BRIDGE, Flags: netlink.NTF_MASTER, State: netlink.NUD_NOARP,
			HardwareAddr: mac[:],
		})
		if err != nil {
			return nil, fmt.Errorf("bridge FDB entry: %w", err)
		}
	}
	return &inKernel{}, receiveInThread(w)
}

// receiveInThread makes the forwarder's input device receive in a NAPI thread on forwardCPU.
func receiveInThread(w wires) error {
	if err := w.host.Do(func() error { return gen.ReceiveInNAPI(w.in) }); err != nil {
		return err
	}
	// Turn off TSO on the device that sends the test frames. With TSO, frames that a socket sends would
	// bypass the receiving veth's NAPI thread (veth_skb_is_eligible_for_gro in drivers/net/veth.c).
	if err := runIn(w.from, "ethtool", "-K", w.source, "tso", "off"); err != nil {
		return err
	}
	return receiveOnForwardCPU(w.host, w.in)
}

// kernelRedirect attaches an XDP program that redirects every frame from the device w.in to w.out.
func kernelRedirect(w wires) (forwarder, error) {
	out, err := ebpf.NewMap(&ebpf.MapSpec{Name: "out", Type: ebpf.DevMap, KeySize: 4, ValueSize: 4, MaxEntries: 1})
	if err != nil {
		return nil, fmt.Errorf("make a devmap: %w", err)
	}
	k := &inKernel{free: []func() error{out.Close}}
	err = w.host.Do(func() error {
		if err := out.Put(uint32(0), uint32(w.outIndex)); err != nil {
			return err
		}
		prog, err := ebpf.NewProgram(&ebpf.ProgramSpec{
			Name: "redirect", Type: ebpf.XDP, License: "Apache-2.0",
			Instructions: asm.Instructions{
				asm.LoadMapPtr(asm.R1, out.FD()), asm.Mov.Imm(asm.R2, 0), asm.Mov.Imm(asm.R3, 0),
				asm.FnRedirectMap.Call(), asm.Return(),
			},
		})
		if err != nil {
			return err
		}
		k.free = append([]func() error{prog.Close}, k.free...)
		l, err := link.AttachXDP(link.XDPOptions{Program: prog, Interface: w.inIndex, Flags: link.XDPDriverMode})
		if err != nil {
			return err
		}
		k.free = append([]func() error{l.Close}, k.free...)
		return nil
	})
	if err == nil {
		err = receiveOnForwardCPU(w.host, w.in)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("XDP redirect: %w", err), k.Close())
	}
	return k, nil
}
