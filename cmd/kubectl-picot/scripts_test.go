// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
)

// answerWith makes each command on the node print v as JSON, until the test ends.
func (c *cluster) answerWith(t *testing.T, v any) {
	body, err := json.Marshal(v)
	testkit.Must(t, err)
	c.answer.Store(new(string(body)))
	t.Cleanup(func() { c.answer.Store(nil) })
}

func (c *cluster) testNamespace(t *testing.T) {
	const wanted, other = "db/wanted", "db2/other"
	traffic := status.Traffic{Drops: map[string]uint64{"spoofed_ip": 1}, ConsumedAs: map[string]uint64{"arp": 1}}
	node := status.Status{
		Ports: []status.Port{
			{Endpoint: wanted, Network: "red", Traffic: traffic},
			{Endpoint: other, Network: "red", Traffic: traffic},
			{Endpoint: "db/other", Network: "blue", Traffic: traffic},
		},
		UDP: &status.Uplink{Device: "other", Traffic: traffic},
	}
	for line, answer := range map[string]any{
		"drops --network red":            node,
		"drops --network red -o json":    node,
		"ports --network red --sort rx":  node,
		"consumed --network red -o yaml": node,
		"policies":                       []status.PortPolicies{{Endpoint: wanted}, {Endpoint: other}},
		"groups -o json":                 []status.GroupMember{{Endpoint: wanted}, {Endpoint: other}},
		"moves -o wide":                  []status.Move{{FromEndpoint: wanted, Endpoint: "shop/web"}, {Endpoint: other}},
	} {
		t.Run(line, func(t *testing.T) {
			c.answerWith(t, answer)
			out, err := c.run(t, "picot show -n db "+line)
			if err != nil || !strings.Contains(out, wanted) || strings.Contains(out, "other") {
				t.Errorf("want only the rows of %s (error: %v):\n%s", wanted, err, out)
			}
		})
	}
}

func (c *cluster) testExitCode(t *testing.T) {
	for _, x := range []struct {
		flags, answer string
		want          int
	}{
		{"", `{"verdict": "dropped"}`, 0},
		{"--exit-code", `{"verdict": "dropped"}`, 2},
		{"--exit-code -o json", `{"verdict": "dropped"}`, 2},
		{"--exit-code", `{"verdict": "local", "out": {"endpoint": "default/port"}}`, 0},
		{"--exit-code", `{"verdict": "local", "out": {"endpoint": "default/gone"}}`, 1}, // the reply cannot be traced
		{"--exit-code", `{"verdict": "local", "out": {"endpoint": "default/gone"}, "faults": ["the port is down"], "faultDetails": [{"cause": "the port is down"}]}`, 2},
		{"--exit-code", `"no trace"`, 1},
	} {
		c.answerWith(t, json.RawMessage(x.answer))
		cmd := c.command(t, "picot trace nep/port 10.0.0.2 "+x.flags)
		out, _ := cmd.CombinedOutput()
		if got := cmd.ProcessState.ExitCode(); got != x.want || len(out) == 0 {
			t.Errorf("%q with the answer %s: got the status %d, want %d:\n%s", x.flags, x.answer, got, x.want, out)
		}
	}
}
