// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"testing"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/model"
)

// giveV1To gives the device v1 to another endpoint, which otherwise equals the first one.
func (n *testNode) giveV1To(key model.EndpointKey) {
	e := n.tables.State().Endpoints[v1]
	e.EndpointKey = key
	n.change(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{v1: nil, key: &e}})
}

func (n *testNode) plug(index int, name string) {
	n.fake.AddDevice(index, name, 1)
	events := []linkmon.Event{{Kind: linkmon.Added, Link: linkmon.Link{Name: name, Index: index, MTU: 1500, Admin: true, Up: true}}}
	n.list.Apply(events)
	n.OnUpdate(&manager.Update{Links: events})
}

func TestPortIsNotPassedOnToAnotherEndpoint(t *testing.T) {
	for _, next := range []model.EndpointKey{{Namespace: "b", Name: "v1"}, {Namespace: "a", Name: "other"}} {
		n := newTestNode(t)
		n.settle()
		before, _ := n.tables.Port(v1)
		n.giveV1To(next)
		n.settle()
		_, stays := n.tables.Port(v1)
		if after, open := n.tables.Port(next); stays || !open || after.ID == before.ID {
			t.Errorf("%s has the port %v, and its predecessor had %v and still has one: %t", next, after.ID, before.ID, stays)
		}
	}
}

func TestLateCloseOfTheFormerDeviceSparesTheEndpointsNewPort(t *testing.T) {
	n := newTestNode(t)
	n.settle()
	n.fake.Fail("close v1", 1)
	n.plug(3, "v3")
	n.changeV1(func(e *model.Endpoint) { e.Interface = "v3" })
	n.settle()
	n.settle()
	if p, _ := n.tables.Port(v1); p.Name != "v3" || n.IsPort("v1") {
		t.Errorf("the endpoint has the port %q, want v3; v1 is still a port: %t", p.Name, n.IsPort("v1"))
	}
}

func TestOnlyTheAffectedPortIsRebuilt(t *testing.T) {
	for name, event := range map[string]func(*testNode){
		"lost socket": func(n *testNode) {
			lost := &fastpath.SocketEvent{Port: n.attached["v1"].entry.ID.Index(), Uplink: -1}
			n.OnUpdate(&manager.Update{LostSocket: lost})
		},
		"new device with the same name": func(n *testNode) {
			n.fake.DeleteDevice(1)
			n.plug(3, "v1")
		},
	} {
		n := newTestNode(t)
		n.settle()
		before := n.All()
		event(n)
		n.settle()
		if after := n.All(); after["v1"].ID == before["v1"].ID || after["v2"].ID != before["v2"].ID {
			t.Errorf("%s: the ports were %v and are %v, want a new one only for v1", name, before, after)
		}
	}
}

func TestPortFollowsItsEndpointIntoAnotherNetwork(t *testing.T) {
	n := newTestNode(t)
	n.change(model.Delta{Networks: map[string]*model.Network{"blue": {Name: "blue", ID: 2}}})
	n.settle()
	n.changeV1(func(e *model.Endpoint) { e.Network = "blue" })
	n.settle()
	if p, _ := n.tables.Port(v1); p.Network != 2 {
		t.Errorf("the port is in the network %d, want 2", p.Network)
	}
}

func TestEndpointOfAnotherNodeHasNeitherPortNorState(t *testing.T) {
	n := newTestNode(t)
	n.settle()
	index := n.attached["v1"].entry.ID.Index()
	n.changeV1(func(e *model.Endpoint) {
		e.Node = "n2"
		e.Interface = "v2"
	})
	n.settle()
	if states := n.States(); len(states) != 1 || n.IsOpen(index) {
		t.Errorf("got the states %v, and the former port is open: %t", states, n.IsOpen(index))
	}
}

func TestPortNamesItsWorkloadInTheTables(t *testing.T) {
	n := newTestNode(t)
	for _, instance := range []string{"first", "second"} {
		n.changeV1(func(e *model.Endpoint) { e.InstanceID = instance })
		n.settle()
		if p, _ := n.tables.Port(v1); p.Workload != workloadOf(v1, instance, "v1") {
			t.Errorf("the port of the %s instance has the workload %q", instance, p.Workload)
		}
	}
}
