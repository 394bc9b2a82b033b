// SPDX-License-Identifier: Apache-2.0

package fifo

// This file decides how much each sender may have in a Queue.
//
// The more a sender, its port and the port's Network hold, the more they must leave to others. This is the dynamic
// threshold of Choudhury and Hahne (IEEE/ACM Transactions on Networking 6(2), 1998). It needs only shared counters, so it
// also holds between the queues that different workers have for one port.

const (
	// MaxPackets is the number of short packets with which one sender fills a queue.
	MaxPackets = 16384
	// A packet with a Privilege may exceed the limits by this much, which is several datagrams of 64 KiB.
	extraPages, extraPackets = 64, 512
)

// A Privilege lets a packet enter a full queue.
type Privilege uint8

const (
	Ordinary  Privilege = iota
	Completes           // earlier packets of the queue are useless without this one
	Urgent              // if its sender has no other packet in the queue, the packet also gets the next turn
)

// A holding is what one sender has in a Queue.
type holding struct{ packets, bytes int }

func (q *Queue) holdingAt(sender address) holding {
	if sender == 0 {
		return holding{}
	}
	r := q.pool.record(sender)
	return holding{int(r.get(heldPackets)), int(r.get(heldBytes))}
}

// pressure returns a number of pages that reaches Pool.shared when the queue is full for a sender that holds so many
// bytes. The other arguments are the pages of the whole Pool, the Network and the port.
//
// A single sender thus gets half of the Pool, a port 4/7 and a Network 2/3. The port's pages count in full only from the
// sender's first page on, so an occasional packet finds room beside any number of floods.
func pressure(all, network, port, bytes int) int {
	return all + network/2 + (port*min(bytes, pageSize)+bytes)/(4*pageSize)
}

func (q *Queue) pressure(bytes int) int {
	return pressure(int(q.pool.used.Load()), int(q.network.pages.Load()), int(q.port.pages.Load()), bytes)
}

// packetRoom returns how many more packets a sender may add. Each one counts for the queue and for the sender.
func (q *Queue) packetRoom(h holding) int { return MaxPackets - (q.packets+h.packets)/2 }

// admits reports whether a sender may add a packet of the given size, which needs so many new pages. A packet that needs
// none must not pass a full queue either, or only the first fragments of datagrams would.
func (q *Queue) admits(h holding, size, need int, p Privilege) bool {
	packets, pages := q.packetRoom(h), q.pool.shared()-q.pressure(h.bytes+size)
	if p != Ordinary {
		packets += extraPackets
		pages += extraPages
	}
	return packets > 0 && need <= pages
}

// NearlyFull reports whether the queue has reached three quarters of a limit, and the sender is among those that fill it.
func (q *Queue) NearlyFull(sender uint64) bool {
	h := q.holdingAt(q.find(sender))
	if h.packets == 0 {
		return false
	}
	port := int(q.port.pages.Load())
	room := (q.pool.shared() - q.pressure(h.bytes)) / 2 // each further page counts twice
	average := port * pageSize / int(q.port.senders.Load())
	return h.packets >= 3*q.packetRoom(h) || (port >= 3*room && h.bytes >= average/2)
}

// Crowds reports whether the packet should be dropped, because its sender has filled the queue and the port's other senders
// now need the room. What other ports hold does not count, so they cannot cause the loss of a queued packet. A sender's
// only packet never crowds.
func (c Cursor) Crowds() bool {
	q := c.queue
	h, port := q.holdingAt(c.sender), int(q.port.pages.Load())
	if h.packets == 1 || q.port.senders.Load() == 1 {
		return false
	}
	return q.packetRoom(h) < 0 || pressure(port, port, port, h.bytes) > sharedPages
}
