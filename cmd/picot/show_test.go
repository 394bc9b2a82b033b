// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
)

// answering starts a fake agent that answers every request with the result of f, and returns its run directory.
func answering(t *testing.T, f func() any) string {
	t.Helper()
	runDir := t.TempDir()
	l, err := net.Listen("unix", control.Socket(runDir))
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(f()) })}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	return runDir
}

// For each view of the agent's status, the JSON and YAML output contain that view's data and no other view's.
func TestShowJSONHasWhatTheTableHas(t *testing.T) {
	s := status.Status{
		Ports:   []status.Port{{Device: "v-a", Drops: map[string]uint64{"spoofed_ip": 7}, TXBusy: 3}},
		Uplinks: []status.Uplink{{Device: "up0"}}, Nodes: []status.Node{{Node: "node2"}}, Workers: []status.Worker{{Worker: 5}}, Frames: status.Frames{Total: 9},
	}
	runDir := answering(t, func() any { return s })
	for view, want := range map[string][]string{
		"ports": {"ports", "uplinks", "v-a", "up0"}, "nodes": {"nodes", "node2"}, "workers": {"workers", "frames"},
		"drops": {"drops", "spoofed_ip", "kernel: tx busy"},
	} {
		for _, format := range []string{"json", "yaml"} {
			var out bytes.Buffer
			cmd := root()
			cmd.SetArgs([]string{"show", view, "-o", format, "--run-dir", runDir})
			cmd.SetOut(&out)
			if err := cmd.ExecuteContext(t.Context()); err != nil {
				t.Fatal(err)
			}
			var got map[string]any
			if err := yaml.Unmarshal(out.Bytes(), &got); err != nil {
				t.Fatal(err)
			}
			for _, x := range want {
				if !strings.Contains(out.String(), x) {
					t.Errorf("%s -o %s lacks %q: %s", view, format, x, out.String())
				}
			}
			for key := range got {
				if !slices.Contains(want, key) {
					t.Errorf("%s -o %s contains %q, which belongs to another view", view, format, key)
				}
			}
		}
	}
}

// "picot show status" must succeed even if the agent is unhealthy, because kubectl picot uses that command to read the
// status of unready agents.
func TestStatusFailsUnlessTheAgentIsHealthy(t *testing.T) {
	for name, c := range map[string]struct {
		status  status.Status
		printed string
		fails   bool
	}{
		"healthy":           {status.Status{Node: "node1", Ready: true}, "node1", false},
		"not ready":         {status.Status{Findings: finding.List{{Severity: finding.Unready, Cause: "a reason"}}}, "a reason", true},
		"problem":           {status.Status{Ready: true, Findings: finding.List{{Severity: finding.Problem, Cause: "a problem"}}}, "a problem", true},
		"gateway not ready": {status.Status{Ready: true, Findings: finding.List{{Severity: finding.Unready, Cause: "a database"}}}, "a database", true},
	} {
		runDir := answering(t, func() any { return c.status })
		for line, fails := range map[string]bool{"status": c.fails, "status -o json": c.fails, "show status": false, "show status -o json": false} {
			var out bytes.Buffer
			cmd := root()
			cmd.SetArgs(append(strings.Fields(line), "--run-dir", runDir))
			cmd.SetOut(&out)
			if err := cmd.ExecuteContext(t.Context()); (err != nil) != fails || !strings.Contains(out.String(), c.printed) {
				t.Errorf("%s: picot %s: got the error %v, want an error: %t, and want %q in\n%s", name, line, err, fails, c.printed, &out)
			}
		}
	}
}
