// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"encoding/json"
	"strings"
	"testing"

	"picot.dev/picot/agent/trace"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/kubelab"
)

// When a Network gains a route, a running pod keeps its routes. It gets an Event, and a trace names the route.
func TestPodThatLacksANewRouteIsReported(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24"}, "gateway: {addresses: [10.0.0.1]}"))
	c.StartAgents(0)
	old := startPod(c, c.N1, "old", "")
	before := old.IP(t, "-4 route show table all")
	c.Server.Patch(t, "/apis/picot.dev/v1alpha1/networks/red", `{"spec": {"routes": [{"to": "10.9.0.0/16", "via": ["10.0.0.2"]}]}}`)
	wantPodEvent(c, "old", string(finding.RouteMissing), "10.9.0.0/16")
	wantPaths(t, startPod(c, c.N1, "new", "").Sandbox, map[string]string{"10.9.0.1": "via 10.0.0.1 dev net1"})
	wantPodFindings(c, finding.RouteMissing, map[string]string{"old": "10.9.0.0/16"})
	if after := old.IP(t, "-4 route show table all"); after != before {
		t.Errorf("the routes of the running pod have changed from\n%s\nto\n%s", before, after)
	}
	for _, x := range []struct {
		pod, to string
		lacks   bool
	}{{"old", "10.9.0.1", true}, {"old", "default/new.net1", false}, {"new", "10.9.0.1", false}} {
		out, err := c.N1.Run(testkit.Context(t), kubelab.Picot(),
			"trace", "--run-dir", c.N1.RunDir(), "--output", "json", "--in", "default/"+x.pod+".net1", "--dst", x.to)
		var result trace.Result
		testkit.Must(t, err, json.Unmarshal([]byte(out), &result))
		if got := strings.Join(result.Faults, "\n"); strings.Contains(got, "lacks the route to 10.9.0.0/16") != x.lacks {
			t.Errorf("trace from %s to %s: wrong faults %q", x.pod, x.to, got)
		}
	}
	c.Server.Patch(t, "/apis/picot.dev/v1alpha1/networks/red", `{"spec": {"routes": null}}`)
	wantPodFindings(c, finding.RouteMissing, nil)
}
