// SPDX-License-Identifier: Apache-2.0

package rules

import (
	"fmt"
	"net/netip"
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

func newCompiler(namespaces map[string]model.Namespace) *Compiler {
	return NewTenants(namespaces).NewCompiler(func() {})
}

// portWith returns the compiled rules for the port of an endpoint with the given profile (labels and named ports). One
// policy with the given ingress rules selects the endpoint.
func portWith(profile model.Profile, rules ...model.PolicyRule) *Port {
	c := newCompiler(nil)
	c.SetPolicy(&model.Policy{Namespace: "x", Name: "p", Ingress: model.Direction{Isolates: true, Rules: rules}})
	return c.Port(c.Attach(Member{Namespace: "x", Profile: profile}))
}

func TestAnExceptedHostHasNoAliasInTheBlock(t *testing.T) {
	for _, c := range []struct {
		block, except, address string
		want                   bool
	}{
		{"::/0", "", "fe80::1", true},
		{"::/0", "", "10.0.0.1", false},
		{"0.0.0.0/0", "", "::1", false},
		{"0.0.0.0/0", "", "255.255.255.255", true},
		{"::/0", "fd00::/64", "fe80::1", false},
		{"::/0", "fd00::/64", "ff02::1", false},
		{"::/0", "fd00::/64", "::", false},
		{"::/0", "fd00::/64", "fd00:0:0:1::", true},
		{"::/0", "fd00::/64", "fcff:ffff:ffff:ffff:ffff:ffff:ffff:ffff", true},
		{"fe80::/10", "fe80::1/128", "fe80::2", true},
		{"0.0.0.0/0", "10.0.0.0/8", "255.255.255.255", false},
		{"0.0.0.0/0", "10.0.0.0/8", "224.0.0.1", false},
		{"0.0.0.0/0", "10.0.0.0/8", "0.0.0.0", false},
		{"0.0.0.0/0", "10.0.0.0/8", "169.254.169.254", true},
	} {
		peer := model.Peer{Block: netip.MustParsePrefix(c.block)}
		if c.except != "" {
			peer.Except = []netip.Prefix{netip.MustParsePrefix(c.except)}
		}
		p := portWith(model.NewProfile(nil, nil), model.PolicyRule{Peers: []model.Peer{peer}})
		if got := p.Match(nil, &Query{Address: packet.IPFromAddr(netip.MustParseAddr(c.address))}); (got != Denied) != c.want {
			t.Errorf("%+v: got the wrong verdict %d", c, got)
		}
	}
}

func TestPortWithAnUnknownProfileIsClosed(t *testing.T) {
	if p := portWith("", model.PolicyRule{}); !p.Isolates(Ingress) || p.Match(nil, &Query{}) != Denied {
		t.Error("a port with an unknown profile allows traffic")
	}
}

// Each of a thousand rules matches only its own endpoint and ports. The port ranges of all rules overlap. With one bit
// per rule, the compiled rules need several 64-bit words.
func TestAThousandRulesStayApart(t *testing.T) {
	const n = 1000
	c := newCompiler(nil)
	p := &model.Policy{Namespace: "x", Name: "p", Egress: model.Direction{Isolates: true}}
	var classes []Class
	for i := range n {
		p.Egress.Rules = append(p.Egress.Rules, model.PolicyRule{
			Peers: []model.Peer{{Pods: model.Selector{{Key: "n", Operator: model.OpIn, Values: []string{fmt.Sprint(i)}}}}},
			Ports: []model.PolicyPort{{Protocol: 6, First: uint16(1 + i), Last: uint16(n + i)}, {Protocol: 17, Name: "dns"}},
		})
		profile := model.NewProfile(map[string]string{"n": fmt.Sprint(i)}, []model.NamedPort{{Name: "dns", Protocol: 17, Port: 53}})
		classes = append(classes, c.Attach(Member{Namespace: "x", Profile: profile}))
	}
	c.SetPolicy(p)
	network, port := c.Compile(), c.Port(classes[0])
	allocs := testing.AllocsPerRun(20, func() {
		for i, class := range classes {
			allows := func(protocol uint8, number int) bool {
				return port.Match(network.Peer(class), &Query{Direction: Egress, Service: PortService(protocol, uint16(number))}) == Allowed
			}
			exactRange := !allows(6, i) && allows(6, 1+i) && allows(6, n+i) && !allows(6, n+i+1)
			if !exactRange || !allows(17, 53) {
				t.Fatalf("wrong verdict for member %d", i)
			}
		}
	})
	if allocs != 0 {
		t.Errorf("%v allocations, want 0", allocs)
	}
}
