// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
)

const monitoring = "../deploy/chart/monitoring"

// groups is a rule file of Prometheus.
type groups struct {
	Groups []group `json:"groups"`
}

type group struct {
	Name  string           `json:"name"`
	Rules []map[string]any `json:"rules"`
}

// alerts returns the Prometheus rule file that deploy/chart/monitoring installs for the Prometheus Operator.
func alerts(t *testing.T) groups {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(monitoring, "rules.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	var object struct {
		Spec groups `json:"spec"`
	}
	if err := yaml.Unmarshal(text, &object); err != nil {
		t.Fatal(err)
	}
	return object.Spec
}

// panels returns the queries of the dashboard as rules, so that promtool checks them.
//
// A counter's series appears with its port, or with the first drop for its reason. Zeros for all reasons would cost a
// hundred series per port. But rate ignores the first value of a series, and with it a whole first burst. So a panel
// treats a series as new if its window has fewer samples of it than of the agent's picot_ready, and then divides its
// value by the window's seconds. The alerts use plain rate, because they wait for losses that last.
//
// The two pods of a node in a rollout share the metrics port, so a panel takes only the higher of their values.
func panels(t *testing.T) group {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(monitoring, "dashboard.json"))
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct {
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(text, &dashboard); err != nil {
		t.Fatal(err)
	}
	g := group{Name: "dashboard"}
	for _, p := range dashboard.Panels {
		for _, x := range p.Targets {
			expr := strings.NewReplacer("$__rate_interval_ms", "300000", "$__rate_interval", "5m", "$__interval", "15s", "$node", ".*").Replace(x.Expr)
			g.Rules = append(g.Rules, map[string]any{"record": fmt.Sprintf("panel_%d", len(g.Rules)), "expr": expr})
		}
	}
	return g
}

// promtool runs Prometheus' own check of rule files.
func promtool(t *testing.T, dir string, args ...string) {
	t.Helper()
	testkit.SkipInCore(t, "promtool")
	testkit.RequireTool(t, "promtool")
	cmd := exec.Command("promtool", args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("promtool %v: %v\n%s", args, err, out)
	}
}

// Each alert fires while its fault lasts, and stops when the fault ends. The cases are in rules_test.yaml.
func TestAlertsFireAndClear(t *testing.T) {
	dir := t.TempDir()
	writeRules(t, dir, alerts(t))
	tests, err := os.ReadFile(filepath.Join(monitoring, "rules_test.yaml"))
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "rules_test.yaml"), tests, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	promtool(t, dir, "test", "rules", "rules_test.yaml")
}

// Alerts and dashboard panels must use only metrics that exist. If a metric were renamed, its alerts and panels would
// silently show nothing.
func TestMonitoringUsesMetricsThatExist(t *testing.T) {
	document, err := os.ReadFile("../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	rules := groups{append(alerts(t).Groups, panels(t))}
	dir := t.TempDir()
	writeRules(t, dir, rules)
	promtool(t, dir, "check", "rules", "rules.yaml")
	names := regexp.MustCompile(`\bpicot_[a-z_]+`)
	for _, g := range rules.Groups {
		for _, r := range g.Rules {
			found := names.FindAllString(r["expr"].(string), -1)
			for _, name := range found {
				if !strings.Contains(string(document), "| `"+name+"` |") {
					t.Errorf("%s: docs/reference/metrics.md has no %s", r["expr"], name)
				}
			}
		}
	}
}

func writeRules(t *testing.T, dir string, rules groups) {
	t.Helper()
	text, err := yaml.Marshal(rules)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "rules.yaml"), text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}
