// SPDX-License-Identifier: Apache-2.0

package udp

import "picot.dev/picot/xsk"

// MaxRead is the maximum number of messages that a Receiver reads in one system call. Each needs a buffer
// of 64 KiB, because the kernel may have merged many datagrams into it.
const MaxRead = 16

// Receiver reads datagrams from a socket.
type Receiver struct {
	reader      *xsk.DatagramReader
	next, count int // the index of the next message in reader, and the number of messages there
	// rest is the part of the current message that Next has not returned yet. It consists of datagrams of
	// "segment" bytes.
	rest    []byte
	segment int
	tos     byte
	// returned is the number of datagrams that Next has returned since the last Read.
	returned int
}

// NewReceiver returns a Receiver that holds no datagrams.
func NewReceiver() *Receiver { return &Receiver{reader: xsk.NewDatagramReader(MaxRead)} }

// Read takes at most limit messages from the socket fd, and returns their number. limit must not exceed MaxRead.
// Call Next until it returns false before calling Read again.
func (r *Receiver) Read(fd, limit int) int {
	r.next = 0
	r.returned = 0
	r.count = r.reader.Receive(fd, limit)
	r.rest = nil
	return r.count
}

// Next returns the payload of the next datagram, and the ECN field of its IP header. The payload is
// valid until the next Read. Any host can have sent it, so pass it to an esp.Receiver.
func (r *Receiver) Next() (payload []byte, ecn byte, ok bool) {
	if len(r.rest) == 0 {
		if r.next == r.count {
			return nil, 0, false
		}
		r.rest, r.segment, r.tos = r.reader.Message(r.next)
		r.next++
	}
	n := min(r.segment, len(r.rest))
	payload = r.rest[:n]
	r.rest = r.rest[n:]
	r.returned++
	return payload, r.tos & 3, true
}

// Count returns the number of datagrams that the last Read took. It is cheapest after Next has returned them all.
func (r *Receiver) Count() int {
	rest := *r
	for ok := true; ok; {
		_, _, ok = rest.Next()
	}
	return rest.returned
}
