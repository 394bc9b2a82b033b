// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"errors"
	"fmt"
	"strings"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/bench/gen"
)

// errNoKernelSRv6 means that the kernel is built without CONFIG_IPV6_SEG6_LWTUNNEL.
var errNoKernelSRv6 = errors.New("this kernel is built without SRv6")

// seg6Error returns errNoKernelSRv6 if err shows that "ip route add" failed because the kernel lacks SRv6.
// Otherwise it returns err.
func seg6Error(err error) error {
	if err != nil && strings.Contains(err.Error(), "encapsulation type not supported") {
		return errNoKernelSRv6
	}
	return err
}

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

// kernelSEG6 returns a constructor for a forwarder that uses the kernel's SRv6 encapsulation. mode is a seg6
// mode of ip-route(8): l2encap, or l2encap.red, which omits the SRH for a single segment.
func kernelSEG6(mode string) func(wires) (forwarder, error) {
	return func(w wires) (forwarder, error) {
		if err := w.host.Sysctl("net.ipv6.conf.all.disable_ipv6=0", "net.ipv6.conf."+w.out+".disable_ipv6=0",
			"net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1",
			"net.ipv4.conf.all.rp_filter=0", "net.ipv4.conf."+w.in+".rp_filter=0"); err != nil {
			return nil, err
		}
		const next, sid = "fd00:99::2", "2001:db8:0:2:d20:0:6400:7"
		for _, args := range [][]string{
			{"-6", "addr", "add", "fd00:99::1/64", "dev", w.out, "nodad"},
			{"-6", "neigh", "replace", next, "lladdr", macSink, "dev", w.out, "nud", "permanent"},
			{"-6", "route", "add", "2001:db8:0:2::/64", "via", next, "dev", w.out},
			{"sr", "tunsrc", "set", "2001:db8:0:1::1"},
			{"addr", "add", "10.0.0.1/24", "dev", w.in},
			{"route", "add", "10.0.9.0/24", "encap", "seg6", "mode", mode, "segs", sid, "dev", w.out},
		} {
			if err := runIn(w.host, "ip", args...); err != nil {
				return nil, seg6Error(err)
			}
		}
		return &inKernel{}, receiveInThread(w)
	}
}
