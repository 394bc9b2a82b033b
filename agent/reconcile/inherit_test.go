// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"testing"

	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/internal/model"
)

// The old agent's sockets belong to one device and one endpoint. Both may have been replaced under the same name.
func TestSocketsAreInheritedOnlyForTheSameDeviceAndEndpoint(t *testing.T) {
	key := model.EndpointKey{Namespace: "a", Name: "pod"}
	same := OpenPort{Device: "v1", IfIndex: 7, Endpoint: key}
	for _, offer := range []OpenPort{
		same,
		{Device: "v1", IfIndex: 8, Endpoint: key},
		{Device: "v1", IfIndex: 7, Endpoint: model.EndpointKey{Namespace: "a", Name: "other"}},
		{Device: "v1", IfIndex: 7, Endpoint: model.EndpointKey{Namespace: "b", Name: "pod"}},
		{Device: "v2", IfIndex: 7, Endpoint: key},
	} {
		r, _ := udpNode(model.UDP, 1)
		r.tables.state.Endpoints[key] = model.Endpoint{EndpointRef: model.EndpointRef{EndpointKey: key}, Node: "n1", Interface: "v1"}
		p := &port{key: key, link: linkmon.Link{Name: "v1", Index: 7}, sockets: true}
		r.ports.links["v1"], r.ports.attached["v1"] = p.link, p
		if r.Inherit([]OpenPort{offer}, nil); p.sockets != (offer == same) {
			t.Errorf("offer %+v: the port uses the old agent's sockets: %t", offer, p.sockets)
		}
	}
}
