// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"testing"
	"time"

	"picot.dev/picot/internal/model"
)

// During a burst of a thousand updates, the elapsed time determines how often the agent applies its state and publishes
// new tables. The number of updates does not matter. The last update wins.
func TestBurstOfUpdatesIsBounded(t *testing.T) {
	const updates = 1000
	for name, pause := range map[string]time.Duration{"at once": 0, "over a second": time.Second / updates} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.started()
				applies := w.agent.applies
				published := w.agent.node.Status().Snapshot
				key := endpoint(1).EndpointKey
				began := time.Now()
				for i := range updates {
					e := good().Endpoints[key]
					e.Segment = uint32(i + 1)
					w.say(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{key: &e}})
					if pause > 0 {
						time.Sleep(pause)
					}
				}
				w.pass(time.Second)
				took := time.Since(began)
				bound := uint64(took/applyEvery) + 2
				applies, published = w.agent.applies-applies, w.agent.node.Status().Snapshot-published
				t.Logf("%d updates in %v: %d applies, %d snapshots", updates, took, applies, published)
				if applies == 0 || applies > bound || published > applies {
					t.Errorf("%d applies, %d snapshots, want at most %d", applies, published, bound)
				}
				if pause == 0 && applies > 10 {
					t.Errorf("%d applies for updates that arrived together, want at most 10", applies)
				}
				for _, p := range w.agent.node.Snapshot().Ports {
					if p.Name == "v1" && p.Segment != updates {
						t.Errorf("the port has segment %d, want %d from the last update", p.Segment, updates)
					}
				}
				w.want("a change of segments")
			})
		})
	}
}
