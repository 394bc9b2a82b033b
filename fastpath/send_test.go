// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"testing"

	"picot.dev/picot/fastpath/table"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/testkit"
)

func TestAgentsFrameLeavesOnlyByItsPort(t *testing.T) {
	r := newRig(t, Config{Workers: 2})
	for to := range r.kernels {
		r.Must(r.Send(to.Index(), UDPFrame(MACA, MACD, false, 5, 30)))
		for id, k := range r.kernels {
			if n := len(k.Sent()); (n == 1) != (id == to) {
				t.Errorf("port %d got %d frames for port %d", id.Index(), n, to.Index())
			}
		}
	}
}

func TestQueuedReplyDoesNotReachTheNextPortAtItsIndex(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	r.paused(func() {
		r.Must(r.Reply(r.PortA, UDPFrame(MACA, MACD, false, 5, 30)))
		r.DeletePort(r.PortA)
		r.Release(r.Snapshot().Version)
		next := table.NewPortID(r.PortA.Index(), r.PortA.Generation()+1)
		r.Must(r.SetPort(table.Port{ID: next, Network: Blue}))
		r.Publish(r.Snapshot())
	})
	testkit.Until(t, "the worker has taken the reply", func() bool { return r.workers[0].replies.Load() == 0 })
	r.paused(func() {
		if got := r.kernels[r.PortA].Sent(); len(got) != 0 {
			t.Errorf("the new port got %x", got)
		}
	})
}
