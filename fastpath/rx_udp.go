// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"picot.dev/picot/fastpath/aggfrag"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
)

// This file receives from the UDP transport, which the rest of the worker sees as one more uplink.
//
//	a lane's socket ─ decrypt ─ unpack the frames into chunks ─ worker.process, like a frame of any uplink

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
	sender   udp.Sender
	asData   bool // true if the agent's latest frame came from Engine.SendAsData
}

// mergedRead is the number of messages that a worker reads at once while the kernel merges many datagrams into each.
// It has then read about one batch.
const mergedRead = 2

// receiveUDP is worker.receive for the lane k of the UDP transport.
func (w *worker) receiveUDP(k *sock, frames int) (total int) {
	u := &w.udp
	w.setIngress(u.port)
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
		}
		total = total + n
		k.readable = k.readable || more
	}
	k.congestionSignals = u.congestionSignals
	return total
}

// processDatagrams processes the datagrams that the worker has just read, and returns the number of frames in them. A
// datagram that completes no frame counts as one, because it costs about as much.
func (w *worker) processDatagrams() (n int) {
	k := &w.udp.sock
	keys := w.eng.keys.Load()
	frames := w.frames[:0]
	noted := 0 // the part of n that worker.noteReceived has got
	for {
		datagram, ecn, ok := w.udp.receiver.Next()
		if !ok {
			break
		}
		before := n
		w.unpack(keys, datagram, ecn, func(srv6 []byte, ecn byte) {
			f, src := w.newFrame(k.shard, packet.EthernetLen+len(srv6))
			udp.PutFrame(f.Bytes(), srv6, ecn)
			frames = w.collect(k, frames, f, src)
			n++
			if len(frames) == 0 {
				w.noteReceived(n - noted)
				noted = n
			}
		})
		n = max(n, before+1)
	}
	w.process(k, frames)
	w.noteReceived(n - noted)
	return n
}

// unpack decrypts a datagram, and calls deliver for each SRv6 packet that it contains or completes.
func (w *worker) unpack(keys *esp.Keyring, datagram []byte, ecn byte, deliver func(srv6 []byte, ecn byte)) {
	payload, peer, verdict := w.udp.opener.Open(keys, datagram, w.walk.Now)
	if verdict != esp.Data {
		w.refuseUDP(len(datagram), endDatagram(verdict, &w.udp.opener.Message, w.udp.messages))
		return
	}
	stream, seq := esp.Position(datagram)
	origin := aggfrag.Origin{Peer: peer.ID(), Stream: stream, Seq: seq, ECN: ecn}
	wellFormed := w.udp.unpacker.Unpack(origin, payload, func(srv6 []byte, ecn byte) {
		switch {
		case !w.comesFrom(peer, srv6):
			w.refuseUDP(len(srv6), walk.ReasonOuterSource)
		case len(srv6) > table.AnyLength:
			w.refuseUDP(len(srv6), walk.ReasonTooBig)
		default:
			deliver(srv6, ecn)
		}
	})
	if !wellFormed {
		w.refuseUDP(len(datagram), walk.ReasonOuter)
	}
}

// comesFrom reports whether the source of an SRv6 packet is in the locator of the peer that sealed it.
func (w *worker) comesFrom(peer *esp.Peer, srv6 []byte) bool {
	node, ok := w.snap.NodeBySource(packet.IPv6(srv6).Source().Hi)
	return ok && w.snap.Nodes[node].Name == peer.Name
}

// refuseUDP counts a datagram or packet of the given length that does not reach the walk. It is not captured.
func (w *worker) refuseUDP(length int, reason walk.DropReason) {
	w.tally.bytes += uint64(length)
	w.tally.add(cellRX, 1)
	w.tally.drop(reason)
	w.logUnread(reason, 1)
}

// expireFragments gives up the frames whose other datagrams have not arrived in time, and counts them.
func (w *worker) expireFragments() {
	u := &w.udp
	if u.unpacker == nil {
		return
	}
	u.unpacker.Age()
	if lost := u.unpacker.TakeLost(); lost > 0 {
		w.setIngress(u.port)
		w.tally.add(cellRX, int32(lost))
		w.tally.dropMany(walk.ReasonUDPIncomplete, lost)
		w.logUnread(walk.ReasonUDPIncomplete, lost)
		w.tally.publish(u.row)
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
