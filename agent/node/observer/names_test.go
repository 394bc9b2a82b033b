// SPDX-License-Identifier: Apache-2.0

package observer

import (
	"testing"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath/flowlog"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

func TestReusedSlotAndPortIndexGetNewNames(t *testing.T) {
	all := tables.New(tables.Config{NodeName: "node1"})
	m := New(manager.Config{NodeName: "node1"}, all)
	var previous table.PortID
	for _, namespace := range []string{"shop", "bank"} {
		key := model.EndpointKey{Namespace: namespace, Name: "web.net1"}
		id, err := all.NewPortID()
		testkit.Must(t, err)
		all.SetPort(key, table.Port{ID: id, Name: "v", Network: 1})
		all.Compile()
		for _, sender := range []table.PortID{id, previous} {
			m.add(&flowlog.Report{Sender: flowlog.Sender{Port: sender}, Frames: 1}, start())
		}
		if got := m.Recent(&status.Filter{Namespace: namespace}, start()); len(got) != 1 || got[0].Frames != 1 {
			t.Errorf("%s: got %+v, want one frame", namespace, got)
		}
		all.DeletePort(key)
		all.FreePort(id)
		all.Release(all.Compile().Version)
		previous = id
	}
}

func TestSenderIsNamedOnlyInItsNetworkAndOnItsNode(t *testing.T) {
	all := tables.New(tables.Config{NodeName: "node1"})
	mac := packet.MAC{2, 0, 0, 0, 0, 1}
	web := model.EndpointRef{Namespace: "shop", Name: "web.net1"}
	all.Apply(model.Delta{FDB: map[model.Key]*model.Binding{model.MACKey("red", mac): {Node: "node2", Endpoint: web, Segment: 7}}})
	n := newNames("node1", all)
	k := flowlog.Key{Sender: flowlog.Sender{Node: 1, Segment: 7}, From: flowlog.Host{MAC: mac}}
	for _, c := range []struct{ network, node, want string }{{"red", "node2", "shop/web"}, {"blue", "node2", ""}, {"red", "node3", ""}} {
		s := &table.Snapshot{Nodes: []table.NodeView{{}, {Name: c.node}}}
		if got := n.remoteSender(s, c.network, &k); got.Name() != c.want {
			t.Errorf("%+v: the sender is %+v", c, got)
		}
	}
}
