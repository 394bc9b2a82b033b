// SPDX-License-Identifier: Apache-2.0

package manager

import (
	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/control/status"
)

// Traffic converts the counters of a port or uplink for the status.
func Traffic(c ledger.Counters) status.Traffic {
	t := status.Traffic{
		RX: c.RX, RXBytes: c.RXBytes, TX: c.TX, TXBytes: c.TXBytes, TXBusy: c.TXBusy, TXMerged: c.TXMerged,
		Local: c.Verdicts[walk.Local], Remote: c.Verdicts[walk.Remote],
		Answered: c.Verdicts[walk.Answered], Consumed: c.Verdicts[walk.Consumed], Dropped: c.Verdicts[walk.Dropped],
		ICMPErrors: c.Errors, ECNMarked: c.Marked, Bogus: c.Bogus,
		Drops: map[string]uint64{}, ConsumedAs: map[string]uint64{},
	}
	for i, n := range c.Drops {
		switch r := walk.DropReason(i); {
		case n == 0:
		case r.Verdict() == walk.Consumed:
			t.ConsumedAs[r.String()] = n
		default:
			t.Drops[r.String()] = n
		}
	}
	return t
}

// AddKernel adds the kernel's counters to t: those of the program p, which may be nil, and those of the sockets
// that the function mine selects.
func AddKernel(t *status.Traffic, p device.Program, sockets []fastpath.SocketInfo, mine func(fastpath.SocketInfo) bool) {
	if p != nil {
		if c, err := p.Counters(); err == nil {
			t.XDP = &status.XDP{Redirected: c.Redirected, DroppedEmpty: c.DroppedEmpty, Passed: c.Passed, Errors: c.Errors, Tags: c.VLANReinserted}
		}
	}
	for _, s := range sockets {
		if mine(s) {
			t.Socket.RXDropped += s.Stats.RXDropped
			t.Socket.RingFull += s.Stats.RXRingFull
			t.Socket.FillEmpty += s.Stats.RXFillEmpty
			t.Socket.RXInvalid += s.Stats.RXInvalid
			t.Socket.TXInvalid += s.Stats.TXInvalid
		}
	}
}

// SocketStatus converts the state of a socket for the status.
func SocketStatus(k fastpath.SocketInfo) status.Socket {
	return status.Socket{
		Queue: k.Queue, Worker: k.Worker, State: k.State.String(), ZeroCopy: k.ZeroCopy,
		Received: k.Received, Sent: k.Sent, Filled: k.Filled, Outstanding: k.Outstanding,
	}
}
