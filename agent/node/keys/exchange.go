// SPDX-License-Identifier: Apache-2.0

package keys

import (
	"crypto/rand"
	"encoding/binary"
	"time"

	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/internal/retry"
)

// This file sends and answers the messages of handshakes.

const (
	// firstRetry and lastRetry are the shortest and the longest wait for an answer.
	firstRetry, lastRetry = 50 * time.Millisecond, time.Second
	// idleRetry replaces them for an unreachable node that no workload waits for.
	idleRetry = 30 * time.Second
	// attemptFor is how long the initiator repeats the messages of one handshake before it begins another.
	attemptFor = 10 * time.Second
	// Each message leaves from the next source port. Most paths may be bad, so the initiator sends one of
	// spreadEvery repetitions from all ports. The responder repeats its answer from all ports, at most once in
	// spreadPause.
	spreadEvery = 4
	spreadPause = 2 * time.Second
	// A node that is only slow is silent too, and the copies of all its peers would overflow its queue. So each peer
	// beyond fewPeers delays the first copies by spreadDelay. Test: TestPeersDoNotOverflowTheQueueOfASlowNode.
	fewPeers, spreadDelay = 8, 250 * time.Millisecond
	// That delay applies again after a pause of quietAfter in the messages to a peer.
	quietAfter = 2 * idleRetry
)

// initiate sends the next message of this node's handshake with a peer, if one is due. It returns the time at which
// to call it again.
func (m *Manager) initiate(now time.Time, p *peer) (next time.Time) {
	to := m.tables.Path(p.name).UDP
	if !to.IsValid() || !p.needsSession(now) {
		p.attempt = nil
		p.tries = 0
		p.retryAt = time.Time{}
		return time.Time{}
	}
	if to != p.to {
		p.to = to
		p.tries = 0
		p.retryAt = time.Time{}
	}
	if now.Before(p.retryAt) {
		return p.retryAt
	}
	if p.tries > 0 && m.mayWait(p) && now.Sub(p.retryAt) < idleRetry {
		return p.retryAt.Add(idleRetry)
	}
	if p.attempt == nil || now.Sub(p.attempt.began) >= attemptFor {
		if !m.spend() {
			return now
		}
		p.attempt = m.begin(now, p)
	}
	p.tries++
	for range m.copies(now, p, p.tries%spreadEvery == 0) {
		switch a := p.attempt; {
		case a == nil:
		case a.result == nil:
			m.sendMessage(now, p, &a.initiation)
		default:
			m.sendDummy(p, a.result)
		}
	}
	p.retryAt = now.Add(retry.Backoff{Min: firstRetry, Max: lastRetry}.Delay(p.tries))
	return p.retryAt
}

// mayWait reports whether the handshake with a node is not urgent: the node is unreachable, shares no Network with this
// one, and is dead or still has a session. A node that restarts initiates a handshake itself.
func (m *Manager) mayWait(p *peer) bool {
	if !m.tables.Liveness(p.name).Unreachable || m.tables.SharesNetwork(p.name) {
		return false
	}
	return p.current != nil || !m.tables.Alive(p.name)
}

// copies returns how often to send a message to a peer now, and records that the caller sends it.
func (m *Manager) copies(now time.Time, p *peer, fromAllPorts bool) int {
	if now.Sub(p.lastSent) >= quietAfter {
		p.firstSent = now
	}
	p.lastSent = now
	delay := time.Duration(len(m.peers)-fewPeers) * spreadDelay
	if fromAllPorts && now.Sub(p.firstSent) >= delay {
		return udp.SourcePorts
	}
	return 1
}

// maySpread reports whether a repeated answer may leave from all source ports, and records that it does.
func (p *peer) maySpread(now time.Time) bool {
	if now.Sub(p.spreadAt) < spreadPause {
		return false
	}
	p.spreadAt = now
	return true
}

func (m *Manager) begin(now time.Time, p *peer) *attempt {
	h, err := newHandshake(m.identity, m.config.NodeName, p.name, p.public, true)
	a := &attempt{handshake: h, began: now}
	if err == nil {
		a.initiation, err = h.write(m.terms(p))
	}
	if err != nil {
		m.failed(now, p, err)
		return nil
	}
	return a
}

// minSPI is the lowest SPI that is not reserved (RFC 4303 section 2.1).
const minSPI = 256

// terms returns this node's terms for a new session. Its SPI must be unpredictable, because the kernel's filter admits
// every datagram that has it.
func (m *Manager) terms(p *peer) terms {
	spi := uint32(0)
	for spi < minSPI || m.spis[spi] {
		var b [4]byte
		_, _ = rand.Read(b[:]) // it never returns an error
		spi = binary.BigEndian.Uint32(b[:])
	}
	m.spis[spi] = true
	return terms{spi: spi, senders: m.path.Senders(), rank: p.nextRank(m.config.NodeName)}
}

// receive handles a message whose envelope the data path has checked.
func (m *Manager) receive(now time.Time, msg *esp.Message) {
	p := m.peers[msg.Peer.Name]
	if p == nil || p.envelope != msg.Peer {
		return // the node was deleted, or has a new key
	}
	var err error
	switch {
	case msg.SPI != 0:
		if s := p.find(func(s *session) bool {
			in, _ := s.Directions()
			return in.SPI == msg.SPI
		}); s != nil && !s.initiated {
			for range m.copies(now, p, s.dummyAnswered && p.maySpread(now)) {
				m.sendDummy(p, s)
			}
			s.dummyAnswered = true
		}
	case msg.Body[0] == initiation:
		err = m.respond(now, p, &msg.Body)
	case msg.Body[0] == response:
		err = m.finish(now, p, &msg.Body)
	}
	if err != nil {
		m.failed(now, p, err)
	}
}

// respond answers an initiation.
func (m *Manager) respond(now time.Time, p *peer, msg *message) error {
	if s := p.find(func(s *session) bool { return s.initiation == *msg }); s != nil {
		if !s.Heard() {
			for range m.copies(now, p, p.maySpread(now)) {
				m.sendMessage(now, p, &s.response)
			}
		}
		return nil
	}
	m.steps--
	h, err := newHandshake(m.identity, m.config.NodeName, p.name, p.public, false)
	if err != nil {
		return err
	}
	if err := h.read(msg); err != nil {
		return err
	}
	p.rank = max(p.rank, h.remote.rank)
	answer, err := h.write(m.terms(p))
	if err != nil {
		return err
	}
	s, err := m.install(now, p, h, h.own.rank)
	if err != nil {
		return err
	}
	s.initiation = *msg
	s.response = answer
	m.sendMessage(now, p, &answer)
	return nil
}

// finish reads the response to this node's initiation.
func (m *Manager) finish(now time.Time, p *peer, msg *message) error {
	a := p.attempt
	if a == nil || a.result != nil || initiatorSPI(msg) != a.own.spi {
		return nil // a late or repeated response
	}
	m.steps--
	err := a.read(msg)
	if err == nil {
		a.result, err = m.install(now, p, a.handshake, a.remote.rank)
	}
	if err != nil {
		p.attempt = nil
		return err
	}
	a.began = now // the dummy packets get their own time
	p.tries = 0
	p.retryAt = time.Time{}
	return nil
}

func (m *Manager) install(now time.Time, p *peer, h *handshake, rank uint64) (*session, error) {
	keys, err := h.session(p.envelope)
	if err != nil {
		return nil, err
	}
	s := newSession(keys, rank, now, m.config.KeyLifetime)
	s.initiated = h.initiator
	p.add(s)
	m.stale = true
	return s, nil
}

// failed logs an error of a handshake. Only a node that has the peer's private key can cause one.
func (m *Manager) failed(now time.Time, p *peer, err error) {
	if now.Sub(m.loggedAt) >= time.Minute {
		m.loggedAt = now
		m.config.Log.Warn("a handshake failed", "node", p.name, "error", err)
	}
}

func (m *Manager) sendMessage(now time.Time, p *peer, msg *message) {
	m.timestamp = max(m.timestamp+1, uint64(now.UnixNano()))
	m.outgoing = append(m.outgoing, datagram{p.name, p.envelope.Wrap(msg, m.timestamp)})
}

func (m *Manager) sendDummy(p *peer, s *session) {
	if b, ok := s.Seal(nil, fastpath.AgentSender, 0, nil); ok {
		m.outgoing = append(m.outgoing, datagram{p.name, b})
	}
}
