// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"slices"
	"testing"

	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
)

// withAndWithoutPrefixes runs a test on both kinds of a mixed LAN.
func withAndWithoutPrefixes(t *testing.T, test func(c *club)) {
	t.Run("with prefixes", func(t *testing.T) { onAMixedLAN(t, test) })
	t.Run("without prefixes", func(t *testing.T) {
		onAMixedLAN(t, func(c *club) {
			c.removePrefixes()
			test(c)
		})
	})
}

func TestRelaxedMembersGetAMembersRequestForAnUnknownAddress(t *testing.T) {
	withAndWithoutPrefixes(t, func(c *club) {
		fromLease := request(c.T, hostMAC('a'), c.address('w'), c.address('v'))
		c.want("from this node", 'a', c.asks('a', 'v'), "lan b")
		c.want("from a strict member", 'c', c.asks('c', 'v'), "lan a b")
		c.want("from a new address", 'a', fromLease, "lan b")
		c.learnAddress('w', 'a')
		c.want("from a learned address", 'a', fromLease, "lan b")
		c.want("from another node", 'x', c.asks('e', 'v'), "a b")
		c.want("returned to its own node", 'x', c.asks('a', 'v'), "external_inside_source")
		c.wantConsumed("with another's static address", 'x', request(c.T, hostMAC('e'), c.address('c'), c.address('v')))
		c.deny(Apps("e"), Apps("a"))
		c.want("isolated from the asker", 'x', c.asks('e', 'v'), "b")
	})
}

func TestOnALANPicotSearchesOnlyIfARequestMayMissAMember(t *testing.T) {
	outside := []model.IsolationPeer{{Outside: true}}
	rule := func(from, to []model.IsolationPeer) []model.IsolationRule {
		return []model.IsolationRule{{From: from, To: to}}
	}
	for name, row := range map[string]struct {
		asker     byte
		nodes     string
		isolation model.Isolation
		want      bool
	}{
		"all members hear the LAN":        {asker: 'a'},
		"members are isolated":            {asker: 'a', isolation: model.Isolation{Rules: rule(Apps("a", "b"), Apps("a", "b"))}},
		"the asker's MAC is not learned":  {asker: 'z', want: true},
		"only some nodes have the port":   {asker: 'a', nodes: "lan", want: true},
		"a member does not hear the LAN":  {asker: 'a', isolation: model.Isolation{Rules: rule(outside, Apps("e"))}, want: true},
		"a member does not reach the LAN": {asker: 'a', isolation: model.Isolation{Rules: rule(Apps("e"), outside)}, want: true},
		"rules list what is allowed":      {asker: 'a', isolation: model.Isolation{DefaultDeny: true, Rules: rule(Apps("a"), outside)}, want: true},
	} {
		withAndWithoutPrefixes(t, func(c *club) {
			c.network.External.NodeSelector = row.nodes
			c.network.Isolation = row.isolation
			c.Must(c.SetNetwork(c.network))
			c.fates('a', c.asks(row.asker, 'v'))
			searches := slices.ContainsFunc(c.w.Signals.Take(), func(s snoop.Signal) bool { return s.Kind == snoop.Unknown })
			if searches != row.want {
				c.T.Errorf("%s: picot searches: %t, want %t", name, searches, row.want)
			}
		})
	}
}

func TestAnAnswerTakesNoAddressFromAnOutsideHost(t *testing.T) {
	answer := func(c *club) []byte { return reply(c.T, hostMAC('y'), hostMAC('a'), c.address('x')) }
	toPicot := func(c *club) []byte { return reply(c.T, model.ReservedMAC(), hostMAC('a'), c.address('x')) }
	announces := func(c *club) []byte { return c.announces('a', 'x') }
	for name, row := range map[string]struct {
		heard, bound bool
		frame        func(*club) []byte
		learns       bool
	}{
		"an outside host has the address":     {heard: true, frame: answer},
		"no outside host has it":              {frame: answer, learns: true},
		"another member has taken it":         {heard: true, bound: true, frame: answer, learns: true},
		"the guest answers a search":          {heard: true, frame: toPicot, learns: true},
		"the guest announces that it has won": {heard: true, frame: announces, learns: true},
	} {
		withAndWithoutPrefixes(t, func(c *club) {
			if row.heard {
				c.fates('x', c.asks('x', 'y'))
			}
			if row.bound {
				c.learnAddress('x', 'b')
			}
			c.fates('a', row.frame(c))
			learns := slices.ContainsFunc(c.w.Observations.Take(), func(o snoop.Observation) bool { return o.IP.Addr() == c.address('x') })
			if learns != row.learns {
				c.T.Errorf("%s: picot learns the address: %t, want %t", name, learns, row.learns)
			}
		})
	}
}

func TestAStoredRequestIsNotAnsweredIfTheLANMayHaveAnswered(t *testing.T) {
	for name, row := range map[string]struct{ static, isolated, want bool }{
		"the address is learned":           {},
		"the address is static":            {static: true, want: true},
		"the asker does not reach the LAN": {isolated: true, want: true},
	} {
		onAMixedLAN(t, func(c *club) {
			if row.isolated {
				c.deny(Apps("a"), []model.IsolationPeer{{Outside: true}})
			}
			c.fates('a', c.asks('a', 'v'))
			c.Must(c.SetNeighbor(Red, table.NeighborEntry{IP: c.address('v'), MAC: hostMAC('b'), Static: row.static}))
			answered := false
			c.w.RetryUnanswered(c.Snapshot(), func(int, []byte) bool {
				answered = true
				return true
			})
			if answered != row.want {
				c.T.Errorf("%s: picot answers: %t, want %t", name, answered, row.want)
			}
		})
	}
}
