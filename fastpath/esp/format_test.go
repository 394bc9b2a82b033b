// SPDX-License-Identifier: Apache-2.0

package esp

import (
	"fmt"
	"testing"

	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/internal/testkit"
)

// eachStream calls f with a number of packets that no other stream gets.
func eachStream(f func(sender, lane, packets int)) {
	for sender := range senders {
		for lane := range Lanes {
			f(sender, lane, 70+sender*Lanes+lane)
		}
	}
}

// A build that reads a sequence number from the wrong place repeats nonces under a live key.
func TestSavedKeyring(t *testing.T) {
	a, b := newPair(t)
	eachStream(func(sender, lane, packets int) {
		for i := range packets {
			a.sealed(sender, lane, "out")
			datagram := b.sealed(sender, lane, "in")
			if i != packets/2 && i != packets-3 {
				a.verdict(datagram)
			}
		}
	})
	written := make([]byte, a.ring.StateLen())
	a.ring.Save(written)
	savedtest.Check(t, "keyring.bin", written, func(data []byte) (any, error) {
		s, err := InheritSession(a.peer, a.in, a.out)
		testkit.Must(t, err)
		heir := newEnd(s)
		heir.ring.Restore(data)
		meaning := map[string]any{"heard": s.Heard(), "volume": s.Volume(), "peer": s.peer.ID()}
		_, peer := newPair(t)
		eachStream(func(sender, lane, packets int) {
			var accepted []int
			for i := range packets + 1 {
				if heir.verdict(peer.sealed(sender, lane, "in")) != Replayed {
					accepted = append(accepted, i+1)
				}
			}
			name := fmt.Sprintf("sender %d lane %02d", sender, lane)
			if datagram := heir.sealed(sender, lane, "out"); len(datagram) > 0 {
				stream, next := Position(datagram)
				meaning[name] = fmt.Sprintf("stream %#x sends %d, accepts %v", stream, next, accepted)
			}
		})
		return meaning, nil
	})
}
