// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"picot.dev/picot/fastpath/aggfrag"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
)

// This file receives from the UDP transport, which the rest of the worker sees as one more uplink.
//
//	a lane's socket ─ decrypt ─ unpack ─┬─ single frame ─ copy into a chunk ─ worker.process, as for any uplink
//	                                    └─ segment of a longer packet ─ rx_udp_runs.go

// workerUDP is one worker's state for the UDP transport.
type workerUDP struct {
	// The embedded sock stands for the transport where the worker expects the socket of an uplink. It has no
	// AF_XDP socket and no slot. Its state is SocketDown while the transport is closed.
	sock
	open    []*udp.Sockets // the worker receives on all of these, and sends on the last
	lenders []*udp.Lender  // one for each element of open
	// lanes has one sock for each lane that the worker receives. The scheduler serves them like the queues of a
	// port, so a bulk flow delays only the flows of its own lane. A lane's sock neither sends nor has frames.
	lanes    []*sock
	receiver *udp.Receiver
	opener   esp.Receiver
	unpacker *aggfrag.Reassembler     // nil until the transport is first opened
	messages *outbox.Box[esp.Message] // for dummy packets; only the worker of lane 0 has this
	run      run
	singles  int // the number of frames in worker.frames that wait for their verdicts
	sender   udp.Sender
	asData   bool // true if the agent's latest frame came from Engine.SendAsData
}

// mergedRead is the number of messages that a worker reads at once while the kernel merges many datagrams into each.
// It has then read about one batch.
const mergedRead = 2

// receiveUDP is worker.receive for the lane k of the UDP transport.
func (w *worker) receiveUDP(k *sock, frames int) (total int) {
	u := &w.udp
	w.ledger.SetIngress(u.port)
	// The frames come from the transport's sock, but they get the congestion signals of their lane.
	u.congestionSignals = k.congestionSignals
	k.readable = false
	for i, s := range u.open {
		n, more := 0, true
		for more && n+w.addedFrames < frames {
			limit := udp.MaxRead
			if k.long {
				limit = mergedRead
			}
			messages := u.receiver.Read(s.Receive[k.queue], limit)
			found := w.processDatagrams()
			n, more = n+found, messages == limit
			u.lenders[i].Note(k.queue/u.opener.Workers, u.receiver.Count())
			// A short message is often only the end of a long one, so it takes a full read of them to raise the limit.
			k.long = found*udp.MaxRead > messages*burst || (k.long && !more)
			// A packet of 64 KiB needs two messages, and the second has usually arrived by now.
			more = more || (messages > 0 && u.run.isUnfinished())
		}
		w.endRun()
		total = total + n
		k.readable = k.readable || more
	}
	k.congestionSignals = u.congestionSignals
	return total
}

// processDatagrams processes the datagrams that the worker has just read, and returns the number of frames in them. A
// datagram that completes no frame counts as one, because it costs about as much. It leaves an unfinished run to the
// next read.
func (w *worker) processDatagrams() (n int) {
	u := &w.udp
	keys := w.eng.keys.Load()
	for {
		datagram, ecn, ok := u.receiver.Next()
		if !ok {
			break
		}
		n += w.unpack(keys, datagram, ecn)
	}
	w.processSingles()
	if u.run.isUnfinished() {
		u.run.joined.Keep()
	} else {
		w.endRun()
	}
	u.unpacker.Release()
	return n
}

// unpack decrypts a datagram, and receives each SRv6 packet that it contains or completes. It returns their number, but
// at least 1.
func (w *worker) unpack(keys *esp.Keyring, datagram []byte, ecn byte) (n int) {
	payload, peer, verdict := w.udp.opener.Open(keys, datagram, w.walk.Now)
	if verdict != esp.Data {
		w.refuse(endDatagram(verdict, &w.udp.opener.Message, w.udp.messages), len(datagram))
		return 1
	}
	stream, seq := esp.Position(datagram)
	origin := aggfrag.Origin{Peer: peer.ID(), Stream: stream, Seq: seq, ECN: ecn}
	wellFormed := w.udp.unpacker.Unpack(origin, payload, func(p *aggfrag.Packet) {
		w.receiveSRv6(peer, p)
		n++
	})
	if !wellFormed {
		w.refuse(walk.ReasonOuter, len(datagram))
	}
	return max(n, 1)
}

// receiveSRv6 checks a packet that the peer has sealed, and adds it to the current run or to the single frames.
func (w *worker) receiveSRv6(peer *esp.Peer, p *aggfrag.Packet) {
	u := &w.udp
	var outer outerHeaders
	udp.PutFrame(outer[:], p.Pieces, p.ECN)
	ip := packet.IPv6(outer[packet.EthernetLen:])
	mark := srv6.TakeBatch(ip)
	switch {
	case !w.comesFrom(peer, ip):
		w.refuse(walk.ReasonOuterSource, p.Len)
	case p.Len > table.AnyLength:
		w.refuse(walk.ReasonTooBig, p.Len)
	case mark&srv6.Batched == 0:
		w.addSingle(p)
	case u.signals > 0:
		// A congestion signal costs one segment, and not its whole run.
		w.addSingle(p)
		w.processSingles()
	case !w.joinRun(&outer, mark, p.Pieces):
		w.addSingle(p)
	case p.Transient:
		u.run.joined.Keep()
	}
}

// addSingle copies a packet into a chunk, where it waits for the verdicts of its batch.
func (w *worker) addSingle(p *aggfrag.Packet) {
	u := &w.udp
	w.endRun() // it arrived earlier
	f, src := w.newFrame(u.shard, packet.EthernetLen+p.Len)
	udp.PutFrame(f.Bytes(), p.Pieces, p.ECN)
	srv6.TakeBatch(f.Bytes()[packet.EthernetLen:])
	waited := u.singles + 1
	u.singles = len(w.collect(&u.sock, w.frames[:u.singles], f, src))
	if u.singles == 0 {
		w.noteReceived(waited)
	}
}

// processSingles decides, and sends or drops, the frames that addSingle has collected.
func (w *worker) processSingles() {
	u := &w.udp
	w.process(&u.sock, w.frames[:u.singles])
	w.noteReceived(u.singles)
	u.singles = 0
}

// comesFrom reports whether the source of an SRv6 packet is in the locator of the peer that sealed it.
func (w *worker) comesFrom(peer *esp.Peer, outer packet.IPv6) bool {
	node, ok := w.snap.NodeBySource(outer.Source().Hi)
	return ok && w.snap.Nodes[node].Name == peer.Name
}

// expireFragments gives up the frames whose other datagrams have not arrived in time, and counts them.
func (w *worker) expireFragments() {
	u := &w.udp
	if u.unpacker == nil {
		return
	}
	u.unpacker.Age()
	if lost := u.unpacker.TakeLost(); lost > 0 {
		w.ledger.SetIngress(u.port)
		for range lost {
			w.ledger.Refused(walk.ReasonUDPIncomplete, 0)
		}
		w.ledger.Publish()
	}
}

// endDatagram returns the reason for a datagram without a payload. With the verdict Control, it passes the message to
// the agent.
func endDatagram(verdict esp.Verdict, message *esp.Message, toAgent *outbox.Box[esp.Message]) walk.DropReason {
	if verdict == esp.Control && !toAgent.Put(*message) {
		return walk.ReasonOuterRate
	}
	return datagramReason(verdict)
}

func datagramReason(verdict esp.Verdict) walk.DropReason {
	switch verdict {
	case esp.Control:
		return walk.ReasonUDPHandshake
	case esp.Replayed:
		return walk.ReasonUDPReplayed
	case esp.UnknownSession:
		return walk.ReasonUDPUnknownSession
	case esp.UnknownPeer:
		return walk.ReasonUDPUnknownKey
	case esp.Limited:
		return walk.ReasonOuterRate
	}
	return walk.ReasonUDPForged
}
