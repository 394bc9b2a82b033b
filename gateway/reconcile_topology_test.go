// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"strings"
	"testing"

	"picot.dev/picot/gateway/openflow"
	"picot.dev/picot/gateway/topology"
)

func TestBridgeGetsNoFlowsOfAnother(t *testing.T) {
	c := &Controller{}
	g := &groups{}
	g.Groups = []topology.Group{{Bridge: "br-a", MAC: "02:00:00:00:00:01"}}
	c.groups.Store(g)
	if _, err := c.Flows("br-b"); err == nil || !strings.Contains(err.Error(), "no gateway router") {
		t.Errorf("got %v, want the error that br-b has no router", err)
	}
}

func TestSteeringFlowNamesTheNetworkOfItsOwnPort(t *testing.T) {
	r := &topologyReconciler{c: &Controller{cfg: Config{Node: "n1"}}, routers: []topology.Router{{Network: "red"}, {Network: "blue"}}}
	br := topology.Bridge{Name: "br-a", Ports: []topology.Port{
		{Localnet: topology.LocalnetPort("br-a", "red", "n1"), Interfaces: []topology.Interface{{OFPort: 1}}},
		{Localnet: topology.LocalnetPort("br-a", "blue", "n1"), Interfaces: []topology.Interface{{OFPort: 2}}},
	}}
	match := openflow.ARP().And(openflow.EthDst([]byte{2, 0, 0, 0, 0, 1}))
	flow := openflow.Flow{Priority: openflow.PrioritySteer, Match: match, Actions: openflow.Output(2)}
	if got, _ := r.sourceOf(br, flow); got != "blue" {
		t.Errorf("got the network %q, want blue", got)
	}
}
