// SPDX-License-Identifier: Apache-2.0

package xdp

import (
	"fmt"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"

	"picot.dev/picot/internal/usertext"
)

// CheckForeign returns a [ForeignProgramError] if a device runs an XDP program that is not pinned in pinDir, so
// that [Attach] would fail. It changes nothing.
func CheckForeign(ifindex int, pinDir string) error {
	dev, err := queryDevice(ifindex)
	if err != nil || len(dev.programs) == 0 {
		return err
	}
	pins, err := List(pinDir)
	if err != nil {
		return err
	}
	for _, pin := range pins {
		if pin.IfIndex == ifindex && pin.ProgramID == uint32(dev.programs[0]) {
			return nil
		}
	}
	return foreignError(dev)
}

// foreignError returns an error that names the device's foreign XDP program and how to remove it.
func foreignError(dev *device) error {
	e := occupiedError(dev)
	e.Cause += ", which picot did not pin"
	if _, ours := kindOf(nameOf(dev.programs[0])); ours {
		e.Remedy = "stop the other picot agent that uses it, and run picot cleanup with that agent's --node-name and --bpffs"
	}
	return e
}

// occupiedError is like foreignError, for a caller that is no agent and has no pins.
func occupiedError(dev *device) *ForeignProgramError {
	id := dev.programs[0]
	cause := fmt.Sprintf("%v: %s runs XDP program %d", ErrForeignProgram, dev.name, id)
	if name := nameOf(id); name != "" {
		cause += " (" + name + ")"
	}
	return &ForeignProgramError{Cause: cause, Remedy: detachRemedy(dev)}
}

// nameOf returns the name of a BPF program, or "" if it has none or cannot be read.
func nameOf(id ebpf.ProgramID) string {
	p, err := ebpf.NewProgramFromID(id)
	if err != nil {
		return ""
	}
	defer p.Close()
	info, err := p.Info()
	if err != nil {
		return ""
	}
	return info.Name
}

// detachRemedy returns the instruction that removes the device's XDP program. The ip command cannot detach a program that a
// bpf_link attaches, and for other programs it must name the mode in which they were attached.
func detachRemedy(dev *device) string {
	id, err := linkOf(dev)
	if id != 0 {
		return fmt.Sprintf("stop its owner, or remove the pin of its link (bpftool -f link show id %d shows it)", id)
	}
	mode := "xdp"
	switch {
	case dev.offloaded:
		mode = "xdpoffload"
	case dev.inStack:
		mode = "xdpgeneric"
	}
	remedy := "remove it with its owner's tool, or run: ip link set dev " + usertext.Shell(dev.name) + " " + mode + " off"
	if err != nil { // listing the links needs CAP_SYS_ADMIN
		remedy += "; if a bpf_link attaches it, stop its owner instead"
	}
	return remedy
}

// linkOf returns the ID of the bpf_link that attaches the device's XDP program, or 0 if there is none.
func linkOf(dev *device) (link.ID, error) {
	var all link.Iterator
	defer all.Close()
	for all.Next() {
		info, err := all.Link.Info()
		if err != nil {
			return 0, fmt.Errorf("read bpf link %d: %w", all.ID, err)
		}
		if x := info.XDP(); x != nil && int(x.Ifindex) == dev.index && info.Program == dev.programs[0] {
			return all.ID, nil
		}
	}
	return 0, all.Err()
}
