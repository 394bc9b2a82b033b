// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"testing"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// Even a long outage of the API server causes few write attempts, and all bindings are stored soon after the outage
// ends. A binding that the server always refuses does not delay the other bindings for long.
func TestWritesFollowTheEndOfAnOutage(t *testing.T) {
	const hosts = 50
	for _, seconds := range []int{7, 14, 19, 27, 60, 200} {
		s := lab(t, Options{}, "A")
		a := s.nodes[0]
		a.cut = true
		for range seconds {
			for i := range hosts {
				s.observe(a, "vm", macN(1+i), packet.IP{}, arpnd.Strong, 0)
			}
			s.advance(time.Second)
		}
		if n, most := s.ops[model.OpCreate], hosts*(9+seconds/30)+seconds; n > most {
			t.Errorf("%d writes in an outage of %d s, want at most %d", n, seconds, most)
		}
		a.cut = false
		s.fail = func(_ *simNode, w model.Write) model.Outcome {
			if w.Key.MAC == macN(1) {
				return model.Failed
			}
			return model.Stored
		}
		s.advance(4 * time.Second)
		for i := 2; i <= hosts; i++ {
			if _, ok := s.store[model.MACKey(modelNet, macN(i))]; !ok {
				t.Errorf("host %d has no binding 4 s after an outage of %d s", i, seconds)
				break
			}
		}
	}
}
