// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"testing"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/internal/model"
)

// A new agent inherits a socket from the old agent only if the port's device and endpoint are still the same. Either of
// the two may have been replaced by a new one with the same name.
func TestSocketsAreInheritedOnlyForTheSameDeviceAndEndpoint(t *testing.T) {
	key := model.EndpointKey{Namespace: "a", Name: "pod"}
	same := manager.OpenPort{Device: "v1", IfIndex: 7, Endpoint: key}
	for _, offer := range []manager.OpenPort{
		same,
		{Device: "v1", IfIndex: 8, Endpoint: key},
		{Device: "v1", IfIndex: 7, Endpoint: model.EndpointKey{Namespace: "a", Name: "other"}},
		{Device: "v1", IfIndex: 7, Endpoint: model.EndpointKey{Namespace: "b", Name: "pod"}},
		{Device: "v2", IfIndex: 7, Endpoint: key},
	} {
		links := linkmon.List{}
		m := New(manager.Config{NodeName: "n1"}, tables.New(tables.Config{NodeName: "n1"}), links)
		e := model.Endpoint{EndpointKey: key, Node: "n1", Interface: "v1"}
		m.tables.Apply(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{key: &e}})
		p := &port{key: key, link: linkmon.Link{Name: "v1", Index: 7}, sockets: true}
		links["v1"] = p.link
		m.attached["v1"] = p
		m.Inherit(manager.Inventory{Ports: []manager.OpenPort{offer}})
		if p.sockets != (offer == same) {
			t.Errorf("offer %+v: the port uses the old agent's sockets: %t", offer, p.sockets)
		}
	}
}
