// SPDX-License-Identifier: Apache-2.0

package keys

import (
	"cmp"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/internal/model"
)

const (
	// DefaultLifetime is the time after which a session is replaced.
	DefaultLifetime = 10 * time.Minute
	// maxVolume is the number of bytes after which a session is replaced. TLS allows a little more for one key of
	// AES-GCM (RFC 8446 section 5.5).
	maxVolume = 1 << 38
	// A session that could not be replaced ends at this age, or at this volume.
	endAge, endVolume = time.Hour, 16 * maxVolume

	// minAge is the age below which no sign of a fault replaces a session. It limits the handshakes that others cause.
	minAge = 10 * time.Second

	// keepReplaced is how long a node accepts the packets of a session that it has replaced.
	keepReplaced = 30 * time.Second
	// maxSessions limits the sessions with one peer: those in use, and those that wait for their first packet.
	maxSessions = 4
)

// peer holds the sessions with one other node.
type peer struct {
	name   string
	public model.PublicKey
	// envelope is nil until the Manager has had time to derive it. invalid is true if the public key is unusable.
	envelope *esp.Peer
	invalid  bool

	sessions []*session // the lowest rank comes first
	current  *session   // the session that seals the packets to the node, or nil
	rank     uint64     // the highest rank that this node has seen or proposed
	changes  uint64     // the number of sessions that have become the current one

	// attempt is the handshake that this node has initiated, or nil. Its message has been sent "tries" times to
	// the address "to".
	attempt *attempt
	tries   int
	retryAt time.Time
	to      netip.AddrPort
	// spreadAt is the time at which this node last sent an answer from all source ports.
	spreadAt time.Time
	// firstSent and lastSent are the times of the first and the last message since a pause of quietAfter.
	firstSent, lastSent time.Time
}

// session is a session with the facts that decide when it is used and when it ends.
type session struct {
	*esp.Session
	rank            uint64
	born, replaceAt time.Time
	endAt           time.Time
	// confirmed is true once the Manager has seen that a packet authenticated under the session.
	confirmed bool
	initiated bool // true if this node was the initiator
	// A responder repeats its response if the same initiation arrives again.
	initiation, response message
	dummyAnswered        bool
}

func newSession(s *esp.Session, rank uint64, born time.Time, lifetime time.Duration) *session {
	// The random part makes it unlikely that both nodes, or all peers of a node, initiate at once.
	replaceAt := born.Add(lifetime - rand.N(lifetime/5))
	return &session{Session: s, rank: rank, born: born, replaceAt: replaceAt, endAt: born.Add(endAge)}
}

// distrust makes the session due for replacement, unless it is new.
func (s *session) distrust(now time.Time) {
	if now.Sub(s.born) >= minAge && now.Before(s.replaceAt) {
		s.replaceAt = now
	}
}

// attempt is a handshake that this node has initiated.
type attempt struct {
	*handshake
	began      time.Time
	initiation message
	result     *session // nil until the response has arrived
}

// nextRank returns a rank above all that this node has seen. The initiator proposes one, and the responder answers
// with a higher one. So a node that has lost its sessions still outranks them. The lowest bit tells the two
// responders apart.
func (p *peer) nextRank(self string) uint64 {
	p.rank = p.rank&^1 + 2
	if self > p.name {
		p.rank++
	}
	return p.rank
}

// add inserts a new session. If too many wait for their first packet, it removes the oldest of them. Replayed
// initiations can fill that room, so the sessions that this node has initiated are counted apart.
func (p *peer) add(s *session) {
	p.rank = max(p.rank, s.rank)
	p.limit(maxSessions-1, func(old *session) bool { return !old.confirmed && !old.Heard() && old.initiated == s.initiated })
	at, _ := slices.BinarySearchFunc(p.sessions, s, func(a, b *session) int { return cmp.Compare(a.rank, b.rank) })
	p.sessions = slices.Insert(p.sessions, at, s)
}

// limit keeps only the n highest sessions of a kind.
func (p *peer) limit(n int, kind func(*session) bool) {
	for i := len(p.sessions) - 1; i >= 0; i-- {
		if !kind(p.sessions[i]) {
			continue
		}
		n--
		if n < 0 {
			p.sessions = slices.Delete(p.sessions, i, i+1)
		}
	}
}

// review removes the sessions that have ended, and makes the highest confirmed one the current session. It reports
// whether the workers need a new keyring.
//
// A session without a packet does not end sooner than others, because the peer may already send under it.
func (p *peer) review(now time.Time) (changed bool) {
	before, count := p.current, len(p.sessions)
	p.sessions = slices.DeleteFunc(p.sessions, func(s *session) bool { return !now.Before(s.endAt) || s.Volume() >= endVolume })
	p.current = nil
	for _, s := range p.sessions {
		s.confirmed = s.confirmed || s.Heard()
		if s.confirmed {
			p.current = s
		}
	}
	for _, s := range p.sessions {
		if end := now.Add(keepReplaced); p.current != nil && s.rank < p.current.rank && end.Before(s.endAt) {
			s.endAt = end
		}
	}
	// A node that has returned to a snapshot of its memory repeats sequence numbers, perhaps only in streams that no
	// probe takes.
	if p.current != nil && p.current.SawReplay() {
		p.current.distrust(now)
	}
	p.limit(maxSessions, func(s *session) bool { return s.confirmed })
	if p.current != before && p.current != nil {
		p.changes++
	}
	return p.current != before || len(p.sessions) != count
}

// needsSession reports whether this node should initiate a handshake.
func (p *peer) needsSession(now time.Time) bool {
	return p.current == nil || !now.Before(p.current.replaceAt) || p.current.Volume() >= maxVolume
}

// find returns the first session that passes a test, or nil.
func (p *peer) find(test func(*session) bool) *session {
	if i := slices.IndexFunc(p.sessions, test); i >= 0 {
		return p.sessions[i]
	}
	return nil
}
