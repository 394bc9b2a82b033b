// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
)

func (n *testNode) v1IsUp(t *testing.T) bool {
	d, err := n.fake.Query(1)
	testkit.Must(t, err)
	return d.Up
}

func TestReleasedDeviceStaysDownUntilAnEndpointNamesItAgain(t *testing.T) {
	for name, release := range map[string]func(*testNode){
		"endpoint deleted":  func(n *testNode) { n.change(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{v1: nil}}) },
		"on another node":   func(n *testNode) { n.changeV1(func(e *model.Endpoint) { e.Node = "n2" }) },
		"on another device": func(n *testNode) { n.changeV1(func(e *model.Endpoint) { e.Interface = "v3" }) },
	} {
		for _, opens := range []bool{true, false} {
			n := newTestNode(t)
			endpoint := n.tables.State().Endpoints[v1]
			testkit.Must(t, n.fake.Up(1))
			if !opens {
				n.fake.Fail("open v1/0", -1)
			}
			n.settle()
			release(n)
			n.settle()
			if n.v1IsUp(t) {
				t.Errorf("%s, the port had opened: %t: the released device is up", name, opens)
			}
			n.fake.Fail("open v1/0", 0)
			n.change(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{v1: &endpoint}})
			n.settle()
			if !n.v1IsUp(t) {
				t.Errorf("%s, the port had opened: %t: the device does not come up again", name, opens)
			}
		}
	}
}

func TestDeviceThatTheNodeUsesSinceTheLastCheckStaysUp(t *testing.T) {
	n := newTestNode(t)
	n.settle()
	n.fake.Use(1, true)
	n.change(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{v1: nil}})
	n.settle()
	if !n.v1IsUp(t) {
		t.Error("the device was set down")
	}
}
