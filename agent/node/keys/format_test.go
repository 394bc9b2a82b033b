// SPDX-License-Identifier: Apache-2.0

package keys

import (
	"testing"
	"time"

	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/internal/savedtest"
)

func TestSavedPrivateKey(t *testing.T) {
	id, err := parseIdentity("", []byte("EBESExQVFhcYGRobHB0eHyAhIiMkJSYnKCkqKywtLi8=\n"))
	savedtest.Want(t, "identity", map[string]any{"path": Path("/state", "a.b"), "valid": err == nil, "public key": id.Public})
}

// Package upgrade records the message. This test records the meaning of its fields.
func TestSavedSession(t *testing.T) {
	savedtest.Want(t, "session", inheritedSession(t, true, false))
	savedtest.Want(t, "initiated-session", inheritedSession(t, false, true))
}

func inheritedSession(t *testing.T, confirmed, initiated bool) (meaning map[string]any) {
	c, a, b := connectedPair(t, DefaultLifetime)
	o := Offered{
		Node: b.name, OwnKey: a.Manager.identity.Public, NodeKey: b.Manager.identity.Public, Rank: 77,
		In:  esp.Direction{SPI: 1001, Key: &esp.Key{1}, Senders: 9},
		Out: esp.Direction{SPI: 2002, Key: &esp.Key{2}, Senders: a.Manager.path.Senders()},
		Age: 3 * time.Second, Left: 50 * time.Second, Confirmed: confirmed, Initiated: initiated,
	}
	a.restart()
	a.Inherit(c.now, []Offered{o})
	for _, s := range a.Manager.peers[b.name].sessions {
		in, out := s.Directions()
		meaning = map[string]any{
			"in": in.SPI, "out": out.SPI, "rank": s.rank, "confirmed": s.confirmed, "initiated": s.initiated,
			"age": c.now.Sub(s.born).String(), "left": s.endAt.Sub(c.now).String(),
		}
	}
	return meaning
}
