// SPDX-License-Identifier: Apache-2.0

package xdp

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/cilium/ebpf"
)

// RemoveSockets makes picot's XDP program on a device drop the frames that it would pass to the sockets of the given
// queues. Closing a socket does that only if no other process has it open.
//
// RemoveSockets needs no pin and no [Program]. It does nothing if the device is gone, or runs no program of picot.
func RemoveSockets(ifindex int, queues []int) error {
	dev, err := queryDevice(ifindex)
	if errors.Is(err, ErrNoDevice) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, id := range dev.programs {
		if err := emptySlots(id, queues); err != nil {
			return fmt.Errorf("remove the sockets from the XDP program of %s: %w", dev.name, err)
		}
	}
	return nil
}

func emptySlots(id ebpf.ProgramID, queues []int) error {
	objs, err := (&pinned{program: id}).objects()
	if errors.Is(err, ErrForeignProgram) || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, queue := range queues {
		if objs.xsks != nil && queue < int(objs.xsks.MaxEntries()) {
			err = errors.Join(err, objs.xsks.Delete(uint32(queue)))
		}
	}
	return errors.Join(err, objs.close())
}
