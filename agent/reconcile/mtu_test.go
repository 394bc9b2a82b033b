// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"strings"
	"testing"

	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
)

func TestPortsThatAreTooLargeForUDPAreReported(t *testing.T) {
	const native, overUDP = 0, 1
	locator, err := srv6.LocatorFrom(bigNode(1).Locator)
	if err != nil {
		t.Fatal(err)
	}
	encap, err := srv6.NewEncap(srv6.EncapConfig{SrcMAC: srv6.UDPMAC, DstMAC: srv6.UDPMAC, Source: locator, Dest: locator, Function: srv6.DefaultFunction})
	if err != nil {
		t.Fatal(err)
	}
	node := func(name string, uplink uint8, maxPacket int) table.NodeView {
		hop := table.NextHop{Uplink: uplink, Encap: encap, MTU: maxPacket + model.SRv6Overhead}
		return table.NodeView{Known: true, Node: table.Node{Name: name, Alive: true, NextHops: []table.NextHop{hop}}}
	}
	ports := map[string]*port{}
	for name, mtu := range map[string]int{"a": 1386, "b": 1446, "c": 1400} {
		ports[name] = &port{key: model.EndpointKey{Namespace: "shop", Name: name}, link: linkmon.Link{Name: name, MTU: 9216}, mtu: mtu}
	}
	for want, nodes := range map[string][]table.NodeView{
		"": {node("n2", native, 1300), node("n3", overUDP, 1446)},
		"shop/b has too large an MTU: it has 1446, but UDP to node n2 carries packets of at most 1406":                           {node("n2", overUDP, 1406)},
		"shop/b has too large an MTU (one of 2 such endpoints): it has 1446, but UDP to node n3 carries packets of at most 1386": {node("n2", overUDP, 1406), node("n3", overUDP, 1386)},
	} {
		var f remoteNodes
		f.update("n1", nodes, overUDP)
		if got := strings.Join(oversizedPorts(ports, &f), ""); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
