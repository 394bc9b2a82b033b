// SPDX-License-Identifier: Apache-2.0

package keys

import (
	"time"

	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/internal/model"
)

// Offered is a session on its way to a new agent, through the takeover socket. Its sequence numbers follow while
// neither agent forwards; see [esp.Keyring.Save].
type Offered struct {
	Node                 string
	OwnKey, NodeKey      model.PublicKey
	In, Out              esp.Direction
	Rank                 uint64
	Age, Left            time.Duration
	Confirmed, Initiated bool
}

// Offer returns all sessions for a new agent. Do not call Apply again unless the takeover has failed.
func (m *Manager) Offer(now time.Time) (list []Offered) {
	for _, p := range m.peers {
		for _, s := range p.sessions {
			in, out := s.Directions()
			list = append(list, Offered{
				Node: p.name, OwnKey: m.identity.Public, NodeKey: p.public, In: in, Out: out, Rank: s.rank,
				Age: now.Sub(s.born), Left: s.endAt.Sub(now), Confirmed: s.confirmed, Initiated: s.initiated,
			})
		}
	}
	return list
}

// Inherit gives the data path those of the old agent's sessions whose nodes still have the same keys. Call it after
// the Manager has got the data path that takes over, and before that forwards. The next data path gets none of them.
func (m *Manager) Inherit(now time.Time, list []Offered) {
	for _, o := range list {
		p := m.peers[o.Node]
		if p == nil || p.public != o.NodeKey || o.OwnKey != m.identity.Public || o.Out.Senders != m.path.Senders() {
			continue
		}
		if p.envelope == nil {
			m.deriveEnvelope(p)
		}
		if p.invalid {
			continue
		}
		keys, err := esp.InheritSession(p.envelope, o.In, o.Out)
		if err != nil {
			m.failed(now, p, err)
			continue
		}
		s := newSession(keys, o.Rank, now.Add(-o.Age), m.config.KeyLifetime)
		s.endAt = now.Add(o.Left)
		s.confirmed = o.Confirmed
		s.initiated = o.Initiated
		p.add(s)
	}
	for _, p := range m.peers {
		p.review(now)
	}
	m.stale = true
	m.publish()
}
