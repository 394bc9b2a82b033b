// SPDX-License-Identifier: Apache-2.0

package keys

import (
	"net/netip"
	"testing"
	"time"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath/esp"
)

func TestSPIsOfAllNodesStayReserved(t *testing.T) {
	c := newCluster(t, 3, DefaultLifetime)
	c.run(10*step, false)
	a := c.nodes[0]
	for _, other := range c.nodes[1:] {
		if in, _ := a.ring.SessionTo(other.name).Directions(); !a.spis[in.SPI] {
			t.Errorf("another node could get the SPI of %s", other.name)
		}
	}
}

// unansweredPair returns a cluster whose first node has waited a second for a response from the peer.
func unansweredPair(t *testing.T) (*cluster, *peer) {
	c := newCluster(t, 2, DefaultLifetime)
	c.lose = func(flight) bool { return true }
	c.run(time.Second, false)
	return c, c.nodes[0].peers[c.nodes[1].name]
}

func TestBadResponseEndsOnlyTheHandshakeThatItAnswers(t *testing.T) {
	c, p := unansweredPair(t)
	bad := p.attempt.initiation
	bad[0] = response
	for _, x := range []struct {
		name    string
		message esp.Message
		ends    bool
	}{
		{"for another handshake", esp.Message{Peer: p.envelope, Body: message{response}}, false},
		{"under the node's former key", esp.Message{Peer: esp.NewPeer("node0", p.name, nil, nil), Body: bad}, false},
		{"for this handshake", esp.Message{Peer: p.envelope, Body: bad}, true},
	} {
		c.nodes[0].receive(c.now, &x.message)
		if ended := p.attempt == nil; ended != x.ends {
			t.Fatalf("a response %s ends the handshake: %t", x.name, ended)
		}
	}
}

func TestUnansweredHandshakeIsReplaced(t *testing.T) {
	c, p := unansweredPair(t)
	first := p.attempt
	c.run(attemptFor+lastRetry, false)
	if p.attempt == first {
		t.Error("the node still repeats its first handshake")
	}
}

func TestNewAddressOfANodeIsTriedAtOnce(t *testing.T) {
	c, p := unansweredPair(t)
	a := c.nodes[0]
	before := a.sent
	a.tables.SetPath(p.name, tables.Path{UDP: netip.MustParseAddrPort("127.0.0.1:2")})
	a.OnUpdate(&manager.Update{Probe: true})
	a.Apply(c.now)
	if a.sent == before {
		t.Error("the node waits for the backoff of the old address")
	}
}
