// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// udpFrame has a datagram from 10.0.0.1 port 49152 to 10.1.0.9 port 53.
const udpFrame = "020000000002" + "020000000001" + "0800" + "4500001c0000400040110000" + "0a000001" + "0a010009" + "c000003500080000"

// deliveredTo returns an agent's trace of udpFrame to an endpoint that has sent few frames. All but those of the pod
// tenant may forward.
func deliveredTo(endpoint string) string {
	return fmt.Sprintf(`{"node": "node1", "verdict": "local", "in": {"endpoint": "default/port"}, "out": {"endpoint": %q, "frame": {"hex": %q}, "mayForward": %t},
		"lastMinute": [{"endpoint": "default/port", "forwarded": 159}, {"endpoint": %[1]q, "delivered": 159, "forwarded": 3}]}`,
		endpoint, udpFrame, !strings.Contains(endpoint, "tenant"))
}

// This test checks how the plugin combines the answers of agents and routers. TestTraceThroughRouters in
// test/e2ecluster has the real ones.
func (c *cluster) testRouters(t *testing.T) {
	for name, args := range map[string]string{"router": "[router]", "vpn": "[vpn]", "tenant1": "[router]"} {
		c.Apply(t, fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {nodeName: node1, containers: [{name: c, image: i, args: %s}]}}`, name, args))
		for i, network := range []string{"red", "blue"} {
			c.Apply(t, fmt.Sprintf(`{apiVersion: picot.dev/v1alpha1, kind: NetworkEndpoint,
  metadata: {name: %s.%s, ownerReferences: [{apiVersion: v1, kind: Pod, name: %[1]s, uid: %[3]q}]},
  spec: {network: %[2]s, nodeName: node1, mac: "02:00:00:00:0%[4]d:0%[5]d"}}`, name, network, c.UID(t, "/api/v1/namespaces/default/pods/"+name), len(name), i))
		}
	}
	const (
		forwards = `{"verdict": "forwarded", "in": "net1", "out": "net2", "outMAC": "02:00:00:00:06:01", "source": "10.0.0.1"}`
		inBlue   = "--in default/router.blue --dst 10.1.0.9 --src 10.0.0.1 --proto udp --sport 49152 --dport 53 --size 28"
	)
	for _, x := range []struct {
		name, nextHop, router, beyond string
		status                        int
		want                          string
	}{
		{
			"a policy behind the router", "router", forwards,
			`{"node": "node1", "verdict": "dropped", "reason": "policy_ingress", "rules": [{"text": "isolated by shop/db"}]}`,
			2, `^result: +node node1 drops it as policy_ingress: isolated by shop/db.*router default/router: forwarded, from net1 to net2`,
		},
		{"a loop", "router", forwards, deliveredTo("default/router.red"), 2, `^result: +a routing loop leads from pod default/router in network red`},
		{"a node that fails behind the router", "router", forwards, "", 1, `^result: +unknown`},
		{"the router's filter", "router", `{"verdict": "dropped", "cause": "no route"}`, "", 2, `^result: +router default/router drops it: no route`},
		{"NAT to the cluster", "router", `{"verdict": "masqueraded", "out": "eth0", "source": "10.244.0.5"}`, "", 0, `not in a picot network.*masqueraded as 10.244.0.5`},
		{"a router that does not answer", "router", "", "", 0, `where the trace ends.*cannot follow it`},
		{"a pod that only claims to be a router", "tenant1", `{"verdict": "dropped", "cause": "no route"}`, "", 0, `cannot see whether it forwards`},
		{"another router", "vpn", forwards, "", 0, `where the trace ends.*cannot see whether it forwards`},
	} {
		c.script.Store(new(func(line string) string {
			switch {
			case strings.Contains(line, "router --trace "+udpFrame):
				return x.router
			case strings.Contains(line, "--reply"):
				return `{"verdict": "local", "out": {"endpoint": "default/port"}}`
			case strings.HasSuffix(line, inBlue):
				return x.beyond
			}
			return deliveredTo("default/" + x.nextHop + ".red")
		}))
		cmd := c.command(t, "picot trace nep/port 10.1.0.9 --exit-code")
		out, _ := cmd.CombinedOutput()
		text := testkit.Unwrap(string(out))
		blames := strings.Contains(text, "got 159 frames")
		if cmd.ProcessState.ExitCode() != x.status || blames || !regexp.MustCompile("(?s)"+x.want).MatchString(text) {
			t.Errorf("%s: got the status %d, want %d and %q:\n%s", x.name, cmd.ProcessState.ExitCode(), x.status, x.want, out)
		}
	}
	// A router forwards to an IPv4 link-local address, or rejects it. At another next hop such a packet has arrived.
	for nextHop, want := range map[string]string{"router": "router default/router drops it: not public", "vpn": "would deliver it"} {
		c.script.Store(new(func(line string) string {
			switch {
			case strings.Contains(line, "router --trace "):
				return `{"verdict": "dropped", "cause": "not public"}`
			case strings.Contains(line, "--reply"):
				return `{"verdict": "local", "out": {"endpoint": "default/port"}}`
			}
			return strings.Replace(deliveredTo("default/"+nextHop+".red"), "0a010009", "a9fe0109", 1)
		}))
		out, _ := c.command(t, "picot trace nep/port 169.254.1.9").CombinedOutput()
		if text := testkit.Unwrap(string(out)); !strings.Contains(text, want) || strings.Contains(text, "cannot see whether") {
			t.Errorf("to a link-local address through %s: want %q:\n%s", nextHop, want, out)
		}
	}
	c.script.Store(nil)
}
