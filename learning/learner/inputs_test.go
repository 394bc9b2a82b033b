// SPDX-License-Identifier: Apache-2.0

package learner

import (
	"testing"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/learning"
)

func TestOnlyTheGuestsMACCompletesAMigration(t *testing.T) {
	b := newLearnBench(t)
	b.ports[benchPort] = learning.Port{Endpoint: benchEndpoint}
	b.endpoints[benchEndpoint] = model.Endpoint{Standby: true, MAC: walktest.MACA}
	for want, mac := range []packet.MAC{walktest.MACB, walktest.MACA} {
		b.deliver(snoop.Observation{Port: benchPort, MAC: mac, Class: arpnd.Strong})
		if got := len(b.sink.migrated); got != want {
			t.Errorf("%d migrations after a frame from %v, want %d", got, mac, want)
		}
	}
}

func TestFrameWaitsUntilItsOwnNetworkIsListed(t *testing.T) {
	learnInBoth(t, func(_ *testing.T, bench func() *learnBench) {
		b := bench()
		b.MayWrite(true)
		b.endpoint()
		b.port(benchPort, true)
		b.OnDesired(model.Delta{Networks: map[string]*model.Network{"blue": {Name: "blue"}}}, map[string]bool{"blue": true}, true)
		b.frame(7)
		b.want("only blue is listed")
		b.red(true)
		b.want("red is listed", b.both("create", 7)...)
	})
}
