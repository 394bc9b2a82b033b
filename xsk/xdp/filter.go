// SPDX-License-Identifier: Apache-2.0

package xdp

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// This file attaches programs as tc filters. A filter needs no pin, and lasts as long as its device.

// filterProgram begins the name of each of picot's tc filters.
const filterProgram = prefix + "tc_"

// The handle of picot's filter records who created the qdisc, so that StopDropping removes only picot's own.
const (
	handleInOwnQdisc = 1 + iota
	handleInForeignQdisc
)

// DropAll closes a device to the node by a tc ingress filter that drops every frame. Packet sockets still get the
// frames, because the kernel serves them first (__netif_receive_skb_core in net/core/dev.c). Use it only for frames that
// come from hardware: a pod can make the frames of its veth skip tc.
func DropAll(ifindex int) error {
	const name = filterProgram + "drop"
	program, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Name: name, Type: ebpf.SchedCLS, License: "Apache-2.0",
		Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, int32(netlink.TC_ACT_SHOT)), asm.Return()},
	})
	if err != nil {
		return fmt.Errorf("load tc program %s: %w", name, err)
	}
	return errors.Join(addFilter(ifindex, netlink.HANDLE_MIN_INGRESS, name, program), program.Close())
}

// DropsAll reports whether a device has the filter of [DropAll].
func DropsAll(ifindex int) bool {
	filters, _ := listFilters(ifindex, netlink.HANDLE_MIN_INGRESS) // after an error the list is empty
	return slices.ContainsFunc(filters, isOwnFilter)
}

// StopDropping undoes [DropAll]. It also removes the qdisc, if picot created it and no other filter uses it.
func StopDropping(ifindex int) error {
	ingress, err := listFilters(ifindex, netlink.HANDLE_MIN_INGRESS)
	i := slices.IndexFunc(ingress, isOwnFilter)
	if i < 0 {
		return err
	}
	own := ingress[i].Attrs()
	if err := netlink.FilterDel(&netlink.BpfFilter{FilterAttrs: *own, Fd: -1}); err != nil {
		return fmt.Errorf("remove the tc filter: %w", err)
	}
	egress, err := listFilters(ifindex, netlink.HANDLE_MIN_EGRESS)
	hasOthers := len(ingress) > 1 || len(egress) > 0
	if err != nil || hasOthers || own.Handle != handleInOwnQdisc {
		return err
	}
	return netlink.QdiscDel(clsact(ifindex))
}

func clsact(ifindex int) *netlink.Clsact {
	return &netlink.Clsact{LinkIndex: ifindex, Parent: netlink.HANDLE_CLSACT, Handle: netlink.MakeHandle(0xffff, 0)}
}

// addFilter adds a filter with the highest priority. It replaces an earlier filter of picot.
func addFilter(ifindex int, direction uint32, name string, program *ebpf.Program) error {
	const remedy = "load the kernel modules sch_ingress and cls_bpf"
	f := &netlink.BpfFilter{Fd: program.FD(), Name: name, DirectAction: true,
		LinkIndex: ifindex, Parent: direction, Priority: 1, Protocol: unix.ETH_P_ALL, Handle: handleInOwnQdisc}
	if err := netlink.QdiscAdd(clsact(ifindex)); errors.Is(err, unix.EEXIST) {
		f.Handle = handleInForeignQdisc
	} else if err != nil {
		return fmt.Errorf("add a clsact qdisc: %w: %s", err, remedy)
	}
	others, err := listFilters(ifindex, direction)
	if err != nil {
		return err
	}
	for _, other := range others {
		if isOwnFilter(other) {
			f.Handle = other.Attrs().Handle
		} else if other.Attrs().Priority == f.Priority {
			return fmt.Errorf("a foreign tc ingress filter of the type %s has the priority 1, which picot needs: remove that filter, or give it a higher number", other.Type())
		}
	}
	if err := netlink.FilterReplace(f); err != nil {
		return fmt.Errorf("add a tc filter: %w: %s", err, remedy)
	}
	return nil
}

// listFilters returns a device's tc filters for one direction, by priority. A missing device has none.
func listFilters(ifindex int, direction uint32) ([]netlink.Filter, error) {
	filters, err := netlink.FilterList(&netlink.Device{Index: ifindex}, direction)
	if err != nil {
		return nil, fmt.Errorf("list the tc filters of interface index %d: %w", ifindex, err)
	}
	return filters, nil
}

func isOwnFilter(f netlink.Filter) bool {
	b, ok := f.(*netlink.BpfFilter)
	return ok && strings.HasPrefix(b.Name, filterProgram)
}

func programOfFilter(f netlink.Filter) uint32 {
	if b, ok := f.(*netlink.BpfFilter); ok {
		return uint32(b.Id)
	}
	return 0
}
