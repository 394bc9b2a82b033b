// SPDX-License-Identifier: Apache-2.0

// Package trunk joins several veths of a pod into one interface, on which each has its own VLAN tag (bpf/trunk.c).
//
// It promises that the workload gets a tag only on the frames of that tag's veth. It drops the frames that arrive
// with a tag, and those that the workload sends with an unknown one. Every pod's start runs the CNI plugin, so this
// package imports nothing else of xsk. Any goroutine may call it.
package trunk

import (
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

//go:generate go run github.com/cilium/ebpf/cmd/bpf2go -target bpfel -strip llvm-strip-14 -cc clang-14 trunk bpf/trunk.c -- -O2 -Wall -Werror -mcpu=v3 -I/usr/include/x86_64-linux-gnu -I/usr/include/aarch64-linux-gnu

// maxVLANs is MAX_VLANS of the programs.
const maxVLANs = 32

// VLAN is one tagged member of a trunk.
type VLAN struct {
	ID   uint32 // from 1 to 4094
	Veth uint32 // the interface index of the veth whose frames get the tag
}

// Attach makes the device with the interface index card the trunk of up to 32 VLANs. It works in the calling thread's
// network namespace. The devices keep the programs loaded, so deleting them removes everything.
func Attach(card int, vlans []VLAN) error {
	programs, err := load(card, vlans)
	if err != nil {
		return fmt.Errorf("load the programs of the trunk: %w", err)
	}
	defer programs.Close()
	errs := []error{
		addFilter(card, netlink.HANDLE_MIN_INGRESS, programs.PicotAdmit),
		addFilter(card, netlink.HANDLE_MIN_EGRESS, programs.PicotUntag),
	}
	for _, v := range vlans {
		errs = append(errs, addFilter(int(v.Veth), netlink.HANDLE_MIN_INGRESS, programs.PicotTag))
	}
	for _, err := range errs {
		if err != nil {
			return fmt.Errorf("attach the programs of the trunk: %w: load the kernel modules sch_ingress and cls_bpf", err)
		}
	}
	return nil
}

func load(card int, vlans []VLAN) (*trunkPrograms, error) {
	var table [maxVLANs]VLAN
	if copy(table[:], vlans) < len(vlans) {
		return nil, fmt.Errorf("%d VLANs are more than %d", len(vlans), maxVLANs)
	}
	spec, err := loadTrunk()
	if err != nil {
		return nil, err
	}
	set := func(name string, value any) error { return spec.Variables[name].Set(value) }
	if err := errors.Join(set("card", uint32(card)), set("count", uint32(len(vlans))), set("vlans", table)); err != nil {
		return nil, err
	}
	programs := &trunkPrograms{}
	return programs, spec.LoadAndAssign(programs, nil)
}

// addFilter attaches a program before all other filters of a hook.
func addFilter(ifindex int, hook uint32, program *ebpf.Program) error {
	qdisc := netlink.QdiscAttrs{LinkIndex: ifindex, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT}
	if err := netlink.QdiscAdd(&netlink.Clsact{QdiscAttrs: qdisc}); err != nil && !errors.Is(err, unix.EEXIST) {
		return err
	}
	filter := netlink.FilterAttrs{LinkIndex: ifindex, Parent: hook, Priority: 1, Protocol: unix.ETH_P_ALL}
	return netlink.FilterAdd(&netlink.BpfFilter{FilterAttrs: filter, Fd: program.FD(), Name: "picot_trunk", DirectAction: true})
}
