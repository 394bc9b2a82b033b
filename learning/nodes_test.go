// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"testing"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
)

func TestAddressesOfANodeWithoutAnSRv6NodeFailOver(t *testing.T) {
	const stale = 40 * second
	type step func(tenantNode)
	add := func(name string) step { return func(x tenantNode) { x.SetNode(name, &model.Node{Name: name}, x.now) } }
	remove := func(name string) step { return func(x tenantNode) { x.SetNode(name, nil, x.now) } }
	pass := func(d int64) step { return func(x tenantNode) { x.pass(d) } }
	staleLease := func(x tenantNode) { x.SetNode("B", &model.Node{Name: "B", Dead: true}, x.now) }
	host := func(x tenantNode) { x.storeHost("B", podIn("red", "shop", "owner"), 9) }
	long, almost := pass(stale), pass(stale-second)
	for name, tt := range map[string]struct {
		steps []step
		down  bool
	}{
		"deleted":                            {[]step{add("B"), host, long, remove("B"), long}, true},
		"deleted with a stale Lease":         {[]step{add("B"), host, long, staleLease, remove("B")}, true},
		"deleted before this agent started":  {[]step{host, long}, true},
		"another node comes and goes":        {[]step{host, almost, add("C"), remove("C"), pass(second)}, true},
		"missing for a moment":               {[]step{add("B"), host, long, remove("B"), almost}, false},
		"missing twice":                      {[]step{add("B"), host, long, remove("B"), almost, add("B"), remove("B"), almost}, false},
		"back again":                         {[]step{host, long, add("B")}, false},
		"only its Lease is stale":            {[]step{host, staleLease, long}, false},
		"its bindings arrive first":          {[]step{long, host, almost}, false},
		"all SRv6Nodes are missing":          {[]step{add("B"), host, remove("A"), remove("B"), long}, false},
		"this node's SRv6Node returns first": {[]step{add("B"), host, remove("A"), remove("B"), long, add("A"), almost}, false},
	} {
		t.Run(name, func(t *testing.T) {
			node := func() tenantNode {
				x := newTenantNode(t)
				x.SetLeaseStale(time.Duration(stale))
				add("A")(x)
				x.plug(1, podIn("red", "shop", "standby"))
				for _, s := range tt.steps {
					s(x)
				}
				return x
			}
			x := node()
			x.see(arpnd.Packet, 1, 8, 9)
			if moved := x.writeOf(redIP(9)).Op == model.OpMove; moved != tt.down {
				t.Errorf("a packet moves the address: got %v, want %v", moved, tt.down)
			}
			x = node()
			x.Take()
			x.Signal(snoop.Signal{Kind: snoop.Request, Network: "red", Port: 2, IP: ipN(9)}, x.now)
			if got := x.Take(); (len(got.Probes) > 0) != tt.down || (len(got.Notices) == 0) != tt.down {
				t.Errorf("a request causes the probes %+v and the notices %+v; want a search: %v", got.Probes, got.Notices, tt.down)
			}
		})
	}
}
