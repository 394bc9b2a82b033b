// SPDX-License-Identifier: Apache-2.0

package fastpath

import "sync/atomic"

// This file keeps the order of a port's frames when it begins to skip the tx rings (tx_datagrams.go). Its earlier frames
// may then wait in a queue of the receiver's worker, and its own worker must hold the later ones back until those have
// left. The frames of other senders do not wait for that.

// sockOrder is the state for that order in a socket that sends to an AF_XDP port.
type sockOrder struct {
	// atOwner describes the queue of the port's own worker, for each device that the packets came from. It is indexed like
	// the counters. All sockets that send to the port share it, and it is nil unless the port's own has sharesTCP.
	atOwner []ownerCount
	// following is true if a sender's frames may have to wait for that queue. All frames then pass this socket's queue.
	following bool
}

// An ownerCount holds the number of packets in its lower half. The upper half is the number of those that must leave
// before another worker may send. A queue has fewer than 65,536 packets.
type ownerCount struct{ atomic.Uint32 }

const oneAhead = 1 << 16

func (c *ownerCount) isAhead() bool { return c.Load() >= oneAhead }

// putAhead makes other workers wait for all present packets, and reports whether there are any.
func (c *ownerCount) putAhead() bool {
	for {
		old := c.Load()
		if n := old % oneAhead; n == 0 || c.CompareAndSwap(old, n*oneAhead+n) {
			return n > 0
		}
	}
}

// leave counts the departure of the oldest packet.
func (c *ownerCount) leave() {
	for {
		old := c.Load()
		if c.CompareAndSwap(old, old-1-min(old/oneAhead, 1)*oneAhead) {
			return
		}
	}
}

// countEntering records that a packet from the device with the row "ingress" has entered the queue of k.
func (w *worker) countEntering(k *sock, ingress uint16) {
	w.eng.queues.rows[ingress].from.Add(1)
	if k.is(anyXDP) && k.atOwner != nil {
		k.atOwner[ingress].Add(1)
	}
}

// countLeaving undoes countEntering.
func (w *worker) countLeaving(k *sock, ingress uint16) {
	w.eng.queues.rows[ingress].from.Add(-1)
	if k.is(anyXDP) && k.atOwner != nil {
		k.atOwner[ingress].leave()
	}
}

// followOwners makes the next frames from a port wait for those that other workers have queued for their AF_XDP ports.
func (w *worker) followOwners(port int) {
	for _, k := range w.byPort {
		if k != nil && k.is(toXDPPort) && k.atOwner[port].putAhead() {
			k.following = true
		}
	}
}

// awaitsOwner reports whether the frames from the device with the row "ingress" must not leave through k yet.
func (k *sock) awaitsOwner(ingress uint16) bool { return k.following && k.atOwner[ingress].isAhead() }

// stillFollows updates k.following, which must be true, and returns it.
func (k *sock) stillFollows() bool {
	for i := range k.atOwner {
		if k.atOwner[i].isAhead() {
			return true
		}
	}
	k.following = false
	return false
}
