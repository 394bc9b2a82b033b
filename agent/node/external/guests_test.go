// SPDX-License-Identifier: Apache-2.0

package external

import (
	"testing"
	"time"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// guestPort counts the frames of a VM's port.
type guestPort struct{ counters ledger.Counters }

func (g *guestPort) Counters(int) ledger.Counters { return g.counters }

func TestAVMsMACsWaitForItsGuestUnlessTheLinkHasChanged(t *testing.T) {
	own := packet.MAC{2, 0, 0, 0, 0, 1}
	behind := packet.MAC{2, 0, 0, 0, 0, 2}
	e := &model.Endpoint{Network: "red", InstanceID: "vm"}
	e.Namespace, e.Name = "default", "a"
	d := model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{e.EndpointKey: e}}
	d.SetBinding(model.MACKey("red", own), &model.Binding{Node: "edge", Static: true, InstanceID: "vm", Endpoint: e.EndpointRef})
	d.SetBinding(model.MACKey("red", behind), &model.Binding{Node: "edge", Endpoint: e.EndpointRef})
	n := newEdgeNode(t, 0, d)
	n.tables.SetPort(e.EndpointKey, table.Port{ID: table.NewPortID(3, 1), Migratable: true})
	guest := &guestPort{}
	n.OnUpdate(&manager.Update{Listed: true, DataPath: &manager.DataPath{Sender: n, Meter: guest}})
	want := func(times int, when string) {
		t.Helper()
		n.run(10 * time.Second)
		if n.sent[own] != times || n.sent[behind] != times {
			t.Errorf("%s: got the announcements %v, want %d of each MAC", when, n.sent, times)
		}
		clear(n.sent)
	}

	want(0, "the agent has started")
	guest.counters.Verdicts[walk.Remote]++
	want(1, "the guest has sent a frame")

	n.share(true)
	want(announceTimes, "the port was opened again")
	guest.counters.Verdicts[walk.Local]++ // the guest's last frame before it leaves
	n.run(2 * remindEvery)
	guest.counters.Verdicts[walk.Consumed]++
	want(0, "a reminder is due, and only the pod has sent a frame")
	guest.counters.Verdicts[walk.Local]++
	want(1, "a reminder is due, and the guest has sent a frame")

	failover := linkmon.Event{Old: linkmon.Link{Name: "bond0", Index: 9, ActiveMember: 10}}
	failover.Link = failover.Old
	failover.Link.ActiveMember = 11
	n.OnUpdate(&manager.Update{Links: []linkmon.Event{failover}})
	want(announceTimes, "a bond has failed over")
}
