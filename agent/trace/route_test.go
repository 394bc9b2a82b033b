// SPDX-License-Identifier: Apache-2.0

package trace

import (
	"encoding/json"
	"net/netip"
	"strings"
	"testing"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

func TestTraceNamesNATAsTheOriginOfARoute(t *testing.T) {
	for namespace, want := range map[string]string{
		"routers": "0.0.0.0/0 via 10.0.0.200 (absent): the routers of spec.nat",
		"":        "spec.nat adds no route, because picot is installed without nat.enabled",
	} {
		red := model.Network{ID: 100, Name: "red", Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}
		red.Gateway = model.Gateway{MAC: packet.MAC{2, 0, 0, 0, 0, 0xfe}, Addresses: []netip.Addr{netip.MustParseAddr("10.0.0.1")}}
		red.NAT.Addresses = []netip.Addr{netip.MustParseAddr("10.0.0.200")}
		red.SetNATNamespace(namespace)
		n := testNode(t, func(b *table.Builder) { testkit.Must(t, b.SetNetwork(red)) })
		result, err := Run(n, Request{In: "va", Dst: "203.0.113.9"})
		testkit.Must(t, err)
		text, err := json.Marshal(result)
		testkit.Must(t, err)
		if !strings.Contains(string(text), want) {
			t.Errorf("the trace lacks %q: %s", want, text)
		}
	}
}
