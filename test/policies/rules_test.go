// SPDX-License-Identifier: Apache-2.0

package policies

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/gopacket/gopacket"

	. "picot.dev/picot/fastpath/walk/walktest"
)

// shop returns a cluster with one policy and the pods "web", "app", "db" and "old". The named port "sql" has a
// different number in the pod "old" than in the pod "db".
func shop(prefix, spec string) (o objects, pods map[string]*pod) {
	pods = map[string]*pod{}
	for i, p := range []*pod{
		{Name: "web", Labels: map[string]string{"app": "web", "canary": ""}, Ports: []service{{"sql", 22, "TCP"}}},
		{Name: "app", Labels: map[string]string{"app": "app"}},
		{Name: "db", Labels: map[string]string{"app": "db", "tier": "data"}, Ports: []service{{"sql", 5432, "TCP"}}},
		{Name: "old", Labels: map[string]string{"tier": "data"}, Ports: []service{{"sql", 3306, "TCP"}}},
	} {
		p.Namespace = "shop"
		p.Address = netip.MustParseAddr(fmt.Sprint(prefix, 10+i))
		o.Pods = append(o.Pods, p)
		pods[p.Name] = p
	}
	o.Policies = []policy{{Spec: []byte(spec)}}
	o.Policies[0].Metadata.Namespace = "shop"
	o.Policies[0].Metadata.Name = "p"
	return o, pods
}

// Each policy allows and denies the listed flows. Cyclonus, a test suite for network policies, omits or misjudges some
// of these cases. The other cases were bugs in other implementations.
func TestWhatAPolicyAllows(t *testing.T) {
	const (
		data = "podSelector: {matchLabels: {tier: data}}"
		web  = "podSelector: {matchLabels: {app: web}}"
		app  = "podSelector: {matchLabels: {app: app}}"
	)
	// Each flow has the form "FROM TO PROTOCOL PORT". The protocol "other" stands for a frame that is not IP.
	for _, tt := range []struct{ name, spec, allowed, denied string }{
		{"without policyTypes and rules it isolates ingress", data,
			"db web TCP 80", "web db TCP 80"},
		{"without policyTypes, egress rules isolate both directions", data + ", egress: [{to: [{" + app + "}]}]",
			"db app TCP 80", "db web TCP 80, web db TCP 80"},
		{"without policyTypes, an empty list of egress rules does not isolate", data + ", egress: []",
			"db web TCP 80", "web db TCP 80"},
		{"rules of a direction that policyTypes omits do not count", data + ", policyTypes: [Egress], ingress: [{from: [{" + app + "}]}]",
			"web db TCP 80", "db web TCP 80"},
		{"a selector that matches no pod allows nothing",
			data + ", ingress: [{from: [{podSelector: {matchLabels: {app: none}}}]}], egress: [{to: [{podSelector: {matchLabels: {app: none}}}]}]",
			"web app TCP 80", "web db TCP 80, db web TCP 80, web db echo 0"},
		{"a port without a protocol is TCP", data + ", ingress: [{ports: [{port: 80}]}]",
			"web db TCP 80", "web db UDP 80, web db SCTP 80, web db TCP 81"},
		{"a protocol without a port has all its ports", data + ", ingress: [{ports: [{protocol: UDP}]}]",
			"web db UDP 1, web db UDP 65535", "web db TCP 80, web db SCTP 80"},
		{"a range includes its ends", data + ", ingress: [{ports: [{port: 80, endPort: 65535}]}]",
			"web db TCP 80, web db TCP 65535", "web db TCP 79, web db UDP 80"},
		{"the ports of one rule never combine with the peers of another",
			data + ", ingress: [{from: [{" + web + "}], ports: [{port: 80}]}, {from: [{" + app + "}], ports: [{port: 81}]}]",
			"web db TCP 80, app db TCP 81", "web db TCP 81, app db TCP 80"},
		{"a named port is the receiver's own number in ingress", data + ", ingress: [{ports: [{port: sql}]}]",
			"web db TCP 5432, web old TCP 3306", "web db TCP 3306, web old TCP 5432, web db TCP 22, web db UDP 5432"},
		{"a named port is the receiver's own number in egress", web + ", egress: [{ports: [{port: sql}]}]",
			"web db TCP 5432, web old TCP 3306", "web db TCP 3306, web old TCP 5432, web db TCP 22, web app TCP 5432, web app TCP 0"},
		{"a rule without ports allows every protocol", data + ", ingress: [{from: [{" + web + "}]}]",
			"web db echo 0, web db GRE 0, web db other 0", "app db echo 0, app db GRE 0, app db other 0"},
		{"a rule with ports allows no other protocol",
			data + ", ingress: [{ports: [{protocol: TCP}, {protocol: UDP}, {protocol: SCTP}]}], egress: [{ports: [{protocol: TCP}]}]",
			"web db SCTP 80", "web db echo 0, web db GRE 0, web db other 0, db app echo 0, db app GRE 0, db app other 0"},
		{"NotIn matches a pod without the key",
			data + ", ingress: [{from: [{podSelector: {matchExpressions: [{key: app, operator: NotIn, values: [web]}]}}]}]",
			"old db TCP 80, app db TCP 80", "web db TCP 80"},
		{"an empty value does not match a pod without the key", data + `, ingress: [{from: [{podSelector: {matchLabels: {canary: ""}}}]}]`,
			"web db TCP 80", "app db TCP 80"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for _, prefix := range []string{"10.0.0.", "fd00::"} {
				for _, l := range layouts() {
					o, pods := shop(prefix, "{"+tt.spec+"}")
					c := newCluster(t, l)
					c.set(&o)
					c.want(pods, tt.allowed, true)
					c.want(pods, tt.denied, false)
				}
			}
		})
	}
}

// want fails the test unless each of the listed flows has the given verdict.
func (c *cluster) want(pods map[string]*pod, flows string, allowed bool) {
	for text := range strings.SplitSeq(flows, ", ") {
		var from, to string
		var v service
		if _, err := fmt.Sscan(text, &from, &to, &v.Protocol, &v.Port); err != nil {
			c.t.Fatalf("flow %q: %v", text, err)
		}
		a, b := pods[from], pods[to]
		var got bool
		switch {
		case v.Protocol != "other":
			got = c.opens(frames{}, a, b, v)
		case c.routed:
			continue // the gateway forwards only IP
		default:
			got = c.send(a, b, Serialize(c.t, Ether(b.mac(), a.mac(), 0x88b6), gopacket.Payload("payload")))
		}
		if got != allowed {
			c.t.Errorf("%s, from %s: %s: want allowed: %v", c.name, a.Address, text, allowed)
		}
	}
}
