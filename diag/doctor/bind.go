// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/xsk"
)

// releaseTime is how long a busy kernel may take to free the queue of a closed socket. The kernel waits for
// an RCU grace period (xsk_release in net/xdp/xsk.c) and sends no event afterwards.
const releaseTime = 2 * time.Second

// tryQueues binds an AF_XDP socket to each queue of a device, and closes it again. The error wraps unix.EBUSY if
// another socket is bound to a queue. Call it only for devices that no agent uses.
func tryQueues(index, queues int) error {
	for q := range queues {
		err := bindOnce(index, q)
		if q > 0 && errors.Is(err, unix.EINVAL) {
			break // the device has no further active queues
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// bindOnce binds an AF_XDP socket to a queue in copy mode and closes it again.
func bindOnce(index, queue int) (err error) {
	mem, err := xsk.NewMemory(xsk.MemoryOptions{ChunksPerShard: 1})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, mem.Close()) }()
	s, err := xsk.Open(mem, mem.Whole(), xsk.Options{
		IfIndex: index, Queue: queue, Fill: 1, RX: 1, TX: 1, Completion: 1, NeedWakeup: true, BindTimeout: releaseTime,
	})
	if err != nil {
		return err
	}
	if err := s.Close(); err != nil && !errors.Is(err, os.ErrClosed) {
		return err
	}
	return nil
}
