// SPDX-License-Identifier: Apache-2.0

package learner

import (
	"slices"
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

func TestPacketTakesTheAddressOfADeletedNode(t *testing.T) {
	learnInBoth(t, func(t *testing.T, bench func() *learnBench) {
		b := bench()
		b.MayWrite(true)
		b.red(true)
		b.endpoint()
		b.port(benchPort, true)
		setNodes := func(nodes map[string]*model.Node) {
			b.OnDesired(model.Delta{Nodes: nodes}, map[string]bool{"red": true}, true)
			b.all()
		}
		setNodes(map[string]*model.Node{"node1": {Name: "node1"}, "node2": {Name: "node2"}})
		key := model.IPKey("red", packet.IPFromAddr(b.of(7)))
		b.opts.Feed.Add(model.Feedback{Kind: model.BindingStored, Key: key, Binding: &model.Binding{Node: "node2", MAC: walktest.MACB}})
		b.all()
		moves := func() bool {
			b.post(func() {
				b.observe(snoop.Observation{IP: key.IP, MAC: walktest.MACA, Time: b.source.Now(), Port: benchPort, Class: arpnd.Packet})
			})
			return slices.Contains(b.wrote(), model.OpMove.String()+" "+key.String())
		}
		if moves() {
			t.Fatal("a packet took the address of a living node")
		}
		setNodes(map[string]*model.Node{"node2": nil})
		if !moves() {
			t.Error("the address stays on the deleted node")
		}
	})
}
