// SPDX-License-Identifier: Apache-2.0

package keys

import (
	"testing"
)

func TestSessionIsInheritedOnlyWithTheSameKeysAndSenders(t *testing.T) {
	for name, change := range map[string]func(*Offered){
		"own key":           func(o *Offered) { o.OwnKey[0]++ },
		"key of the node":   func(o *Offered) { o.NodeKey[0]++ },
		"number of senders": func(o *Offered) { o.Out.Senders++ },
	} {
		c, a, b := connectedPair(t, DefaultLifetime)
		offered := a.Offer(c.now)
		for i := range offered {
			change(&offered[i])
		}
		a.restart()
		a.Inherit(c.now, offered)
		if a.ring.SessionTo(b.name) != nil {
			t.Errorf("inherited a session with another %s", name)
		}
	}
}
