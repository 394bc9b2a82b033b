// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"picot.dev/picot/fastpath/aggfrag"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/pool"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/xsk"
)

// An Offer describes the old process's engine to the new process. It is encoded with gob, and is sent
// together with the file descriptors of the memory and of each socket, in the order of Sockets and UDP.
type Offer struct {
	Config  Config
	Sockets []OfferedSocket
	UDP     []OfferedUDP
	InUse   []int32 // the number of queues that each uplink sends on
	// MaxQueues is the number of queues that each uplink can have.
	MaxQueues []int
	// Cells is the number of counters per port. Counted lists the names of the drop reasons that have a
	// counter. If the new process lacks one of these counters, it starts all its counters at 0.
	Cells   int
	Counted string
	// SessionsLen is the number of bytes that the sequence numbers of the sessions take in the state.
	SessionsLen int
}

// OfferedSocket describes the properties of one socket that do not change while it forwards.
type OfferedSocket struct {
	Slot, Port, Uplink, Queue int
	Worker, Shard             int
	Packet                    bool        // true for a socket of an af_packet port
	Whole                     bool        // true if the port delivers whole packets over AF_XDP
	SharesTCP                 bool        // true if the descriptor of the port's packet socket follows that of this AF_XDP socket
	Relay                     int         // see [xsk.PacketSocket.Relay]
	Options                   xsk.Options // set only for an AF_XDP socket
}

// kind returns the kind of the socket that s describes.
func (s *OfferedSocket) kind() kind {
	switch {
	case s.Uplink >= 0:
		return xdpUplink
	case s.Whole:
		return xdpGSOPort
	case !s.Packet:
		return xdpPort
	case s.Queue > 0:
		return packetFanout
	}
	return packetPort
}

// descriptors returns the number of file descriptors that belong to s.
func (s *OfferedSocket) descriptors() int {
	if s.SharesTCP {
		return 2
	}
	return 1
}

// OfferedUDP describes one [udp.Sockets] to the new process. Its file descriptors are those of [udp.Sockets.FDs].
type OfferedUDP struct {
	Port uint16
	IPv6 bool
}

// Descriptors returns the number of file descriptors that [Engine.Offer] returned with the offer.
func (offer *Offer) Descriptors() int {
	n := len(offer.UDP) * udp.Descriptors
	for i := range offer.Sockets {
		n += offer.Sockets[i].descriptors()
	}
	return n
}

// Freeze writes the state of a takeover, and Adopt reads it. All numbers are little-endian. The rings themselves
// hold the remaining state.
//
//	8 bytes       when the workers were asked to stop (CLOCK_MONOTONIC, ns)
//	4 per chunk   the chunk's place
//
// Then, for each socket in the order of Offer.Sockets:
//
//	1             the socket's state
//	1             the number of parts of an incomplete frame
//	8 + 8         the numbers of received packets and sent descriptors
//	8 per counter the counters of its port
//	16 per part   the descriptors of the incomplete frame
//
// The counters of the UDP transport follow, with 8 bytes for each. Then come the fragments of each worker
// (aggfrag.Reassembler.Save), and last the sequence numbers of the sessions (esp.Keyring.Save).

const (
	stateHead  = 8
	stateFixed = 18
	statePart  = 16
)

// StateLen returns the maximum size in bytes of the state that Freeze writes.
func (offer *Offer) StateLen() (int, error) {
	o, err := offer.Config.MemoryOptions()
	chunks := pool.SavedLen * o.Shards * o.ChunksPerShard
	sockets := len(offer.Sockets) * (stateFixed + 8*offer.Cells + maxParts*statePart)
	transport := 8*offer.Cells + fragmentsLen(offer.Config.Workers, len(offer.UDP)) + offer.SessionsLen
	return stateHead + chunks + sockets + transport, err
}

// writeState serialises the location of all frame buffers and the state of all sockets into b, for the new
// process in a takeover. All workers must be paused; the argument since is the time at which they were asked
// to pause.
func (e *Engine) writeState(b []byte, since int64) {
	binary.LittleEndian.PutUint64(b, uint64(since))
	b = e.pool.Save(b[stateHead:])
	for _, s := range e.slots {
		if s == nil {
			continue
		}
		k := s.sock
		parts := k.parts
		if len(parts) > maxParts {
			// The socket is in the middle of receiving a frame that already spans more buffers than any valid
			// frame. Do not save these buffers, so that the new process frees them.
			parts = nil
		}
		b[0] = byte(k.state)
		b[1] = byte(len(parts))
		binary.LittleEndian.PutUint64(b[2:], k.received)
		binary.LittleEndian.PutUint64(b[10:], k.sent)
		b = e.writeCounters(b[stateFixed:], k.port)
		for _, d := range parts {
			binary.LittleEndian.PutUint64(b, uint64(d.Addr))
			binary.LittleEndian.PutUint32(b[8:], d.Len)
			binary.LittleEndian.PutUint32(b[12:], d.Options)
			b = b[statePart:]
		}
	}
	b = e.writeCounters(b, e.firstUplinkRow()+e.UDPUplink())
	n := fragmentsLen(len(e.workers), len(e.udp))
	e.saveFragments(b[:n])
	e.keys.Load().Save(b[n:])
}

// writeCounters writes the counters of one port, summed over all workers, into b. It returns the rest of b.
func (e *Engine) writeCounters(b []byte, row int) []byte {
	for i := range ledger.RowLen {
		sum := uint64(0)
		for _, w := range e.workers {
			sum += w.ledger.Row(row)[i].Load()
		}
		if row == e.firstUplinkRow()+e.UDPUplink() {
			sum += e.outside.row[i].Load()
		}
		binary.LittleEndian.PutUint64(b[8*i:], sum)
	}
	return b[8*ledger.RowLen:]
}

// readCounters restores the counters of one port into the first worker only. That is enough, because readers
// add up the counters of all workers. Each socket of a port was saved with the same totals, so it is harmless
// to call this once per socket.
func (e *Engine) readCounters(b []byte, row int, cells map[int]int) {
	for old, cell := range cells {
		e.workers[0].ledger.Row(row)[cell].Store(binary.LittleEndian.Uint64(b[8*old:]))
	}
}

// inheritedCells maps each counter of the old process to the counter of this one. Drop reasons are matched by
// name. It returns nil if a counter has no match, because the others would then not add up.
func inheritedCells(offer *Offer) map[int]int {
	old := strings.Fields(offer.Counted)
	own := strings.Fields(counterNames())
	if offer.Cells != ledger.FirstDrop+len(old) {
		return nil
	}
	cells := map[int]int{}
	for i := range ledger.FirstDrop {
		cells[i] = i
	}
	for i, name := range old {
		reason := slices.Index(own, name)
		if reason < 0 {
			return nil
		}
		cells[ledger.FirstDrop+i] = ledger.FirstDrop + reason
	}
	return cells
}

// readState restores the state in b, which the old process wrote with writeState. It validates every index in
// b before using it. The workers must not be forwarding yet.
func (e *Engine) readState(offer *Offer, b []byte) (since int64, err error) {
	want, err := offer.StateLen()
	if err != nil {
		return 0, fmt.Errorf("%w: %w", ErrTakeover, err)
	}
	if offer.Cells < 0 || offer.SessionsLen < 0 || len(b) < want || len(offer.Sockets) != e.sockets() {
		return 0, fmt.Errorf("%w: the state has %d bytes for %d sockets, want %d bytes for %d", ErrTakeover, len(b), len(offer.Sockets), want, e.sockets())
	}
	since = int64(binary.LittleEndian.Uint64(b))
	b = b[stateHead:]
	places := b[:pool.SavedLen*e.chunks()]
	b = b[len(places):]
	partial := map[xsk.Addr]bool{}
	quotas := make([]*pool.Quota, len(e.slots))
	cells := inheritedCells(offer)
	for _, s := range e.slots {
		if s == nil {
			continue
		}
		k := s.sock
		quotas[k.slot] = &k.quota
		n := int(b[1])
		if n > maxParts {
			return 0, fmt.Errorf("%w: port %d: an incomplete frame has too many parts (%d)", ErrTakeover, k.port, n)
		}
		k.state = SocketState(b[0] & 3)
		k.received = binary.LittleEndian.Uint64(b[2:])
		k.sent = binary.LittleEndian.Uint64(b[10:])
		b = b[stateFixed:]
		e.readCounters(b, k.port, cells)
		b = b[8*offer.Cells:]
		for range n {
			d := xsk.Desc{
				Addr: xsk.Addr(binary.LittleEndian.Uint64(b)), Len: binary.LittleEndian.Uint32(b[8:]), Options: binary.LittleEndian.Uint32(b[12:]),
			}
			if d.Addr.Chunk() >= xsk.Addr(e.mem.Len()) || int(d.Addr%xsk.ChunkSize)+int(d.Len) > xsk.ChunkSize {
				return 0, fmt.Errorf("%w: port %d: a part of a frame is outside its chunk (address %d, %d bytes)", ErrTakeover, k.port, d.Addr, d.Len)
			}
			partial[d.Addr.Chunk()] = true
			k.parts = append(k.parts, d)
			b = b[statePart:]
		}
	}
	e.readCounters(b, e.firstUplinkRow()+e.UDPUplink(), cells)
	b = b[8*offer.Cells:]
	n := fragmentsLen(offer.Config.Workers, len(offer.UDP))
	e.restoreFragments(b[:n])
	e.keys.Load().Restore(b[n:][:offer.SessionsLen])
	e.pool.Restore(places, quotas, partial, e.clock())
	for _, s := range e.slots {
		if s != nil {
			s.worker.rebalance(s.sock)
			s.worker.adoptSocket(s.sock)
		}
	}
	return since, nil
}

// counterNames lists the drop reasons in the order of their counters.
func counterNames() string {
	var b strings.Builder
	for r := range walk.NumReasons {
		b.WriteString(r.String() + " ")
	}
	return b.String()
}

func (e *Engine) sockets() (n int) {
	for _, s := range e.slots {
		if s != nil {
			n++
		}
	}
	return n
}

// fragmentsLen returns the number of bytes that saveFragments writes, for these numbers of workers and open UDP
// ports. Only a worker with a lane has fragments.
func fragmentsLen(workers, ports int) int {
	if ports == 0 {
		return 0
	}
	return min(workers, esp.Lanes) * aggfrag.StateLen
}

// saveFragments writes the parts of the frames that the workers have not received completely.
func (e *Engine) saveFragments(b []byte) {
	for i := 0; len(b) >= aggfrag.StateLen; i++ {
		e.workers[i].udp.unpacker.Save(b[:aggfrag.StateLen])
		b = b[aggfrag.StateLen:]
	}
}

// restoreFragments reads what saveFragments has written in the old process.
func (e *Engine) restoreFragments(b []byte) {
	for i := 0; len(b) >= aggfrag.StateLen; i++ {
		e.workers[i].udp.unpacker.Restore(b[:aggfrag.StateLen])
		b = b[aggfrag.StateLen:]
	}
}
