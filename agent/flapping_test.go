// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
)

// ending is one end of a node's agent. Times are in seconds.
type ending struct {
	at, down int
	// cause is the label of picot_agent_restarts_total that counts the end, or "reboot". It is empty if nothing is counted.
	cause string
	// newPod is true if another pod follows. The node has no scrape target while it is down, unless keepsTarget is set.
	newPod, keepsTarget bool
}

// times repeats an ending, beginning with the fifth minute.
func (e ending) times(count, every int) (all []ending) {
	for i := range count {
		e.at = 300 + i*every
		all = append(all, e)
	}
	return all
}

// historySeconds is the length of the scraped history of a node.
const historySeconds = 45 * 60

// nodeState is what a scrape finds.
type nodeState struct {
	pod      int // -1 if the node has no scrape target
	up       bool
	restarts map[string]int
}

func stateAt(endings []ending, now int) nodeState {
	s := nodeState{up: true, restarts: map[string]int{"failure": 7, "stop": 9}} // from long ago
	for _, e := range endings {
		switch {
		case now < e.at:
			return s
		case now < e.at+e.down && e.newPod && !e.keepsTarget:
			return nodeState{pod: -1}
		case now < e.at+e.down:
			return nodeState{pod: s.pod}
		case e.cause == "reboot":
			clear(s.restarts)
		default:
			s.restarts[e.cause]++
		}
		if e.newPod {
			s.pod++
		}
	}
	return s
}

// scraped returns promtool's input series for a node whose scrapes begin at the second phase.
func scraped(node string, endings []ending, interval, phase int) (series []map[string]string) {
	for pod := range stateAt(endings, historySeconds).pod + 1 {
		values := map[string][]string{}
		sample := func(name string, exists bool, value int) {
			text := fmt.Sprint(value)
			if !exists {
				text = "stale"
			}
			values[name] = append(values[name], text)
		}
		for now := phase; now <= historySeconds+phase; now += interval {
			s := stateAt(endings, now)
			up := 0
			if s.up {
				up = 1
			}
			sample("up{", s.pod == pod, up)
			for _, cause := range []string{"failure", "stop"} {
				sample(fmt.Sprintf("picot_agent_restarts_total{cause=%q,", cause), s.pod == pod && s.up, s.restarts[cause])
			}
		}
		for name, list := range values {
			labels := fmt.Sprintf(`job="picot", container="agent", instance=%q, pod="%d"}`, node, pod)
			series = append(series, map[string]string{"series": name + labels, "values": strings.Join(list, " ")})
		}
	}
	return series
}

// Repeated outages raise an alert, however short they are and wherever the scrapes fall. Ordinary maintenance never does.
func TestRepeatedOutagesRaiseAnAlert(t *testing.T) {
	fires := map[string][]ending{
		"12 crashes in 11 minutes":      ending{down: 1, cause: "failure"}.times(12, 55),
		"3 crashes within seconds":      ending{down: 1, cause: "failure"}.times(3, 3),
		"a crash every 15 minutes":      ending{down: 1, cause: "failure"}.times(3, 900),
		"the container is killed often": ending{down: 45, cause: "failure"}.times(5, 120),
		"the container stops often":     ending{down: 45, cause: "stop"}.times(5, 120),
		"the pod is replaced often":     ending{down: 45, cause: "stop", newPod: true}.times(5, 120),
		"the node reboots often":        ending{down: 120, cause: "reboot"}.times(5, 300),
		"often absent, and not counted": ending{down: 60}.times(5, 120),
	}
	silent := map[string][]ending{
		"two crashes":                        ending{down: 1, cause: "failure"}.times(2, 60),
		"one reboot":                         ending{down: 200, cause: "reboot"}.times(1, 0),
		"three rollouts without surge":       ending{down: 60, cause: "stop", newPod: true, keepsTarget: true}.times(3, 600),
		"takeovers that each fail a scrape":  ending{down: 60, newPod: true, keepsTarget: true}.times(10, 120),
		"takeovers that are discovered late": ending{down: 60, newPod: true}.times(10, 120),
	}
	rules := alerts(t)
	rules.Groups[0].Rules = slices.DeleteFunc(rules.Groups[0].Rules, func(r map[string]any) bool {
		return !strings.HasPrefix(r["alert"].(string), "PicotAgent")
	})
	var tests []any
	for _, interval := range []int{15, 30, 60} {
		for _, phase := range []int{0, interval - 10} {
			var series []map[string]string
			var want []map[string]any
			for node, endings := range fires {
				series = append(series, scraped(node, endings, interval, phase)...)
				want = append(want, map[string]any{"labels": fmt.Sprintf("{instance=%q}", node), "value": 1})
			}
			for node, endings := range silent {
				series = append(series, scraped(node, endings, interval, phase)...)
			}
			tests = append(tests, map[string]any{
				"interval": fmt.Sprint(interval, "s"), "input_series": series,
				"promql_expr_test": []map[string]any{{
					"expr":      `count by (instance) (max_over_time(ALERTS{alertstate="firing", instance!=""}[1h]))`,
					"eval_time": fmt.Sprint(historySeconds, "s"), "exp_samples": want,
				}},
			})
		}
	}
	dir := t.TempDir()
	writeRules(t, dir, rules)
	text, err := yaml.Marshal(map[string]any{"rule_files": []string{"rules.yaml"}, "evaluation_interval": "1m", "tests": tests})
	testkit.Must(t, err, os.WriteFile(filepath.Join(dir, "test.yaml"), text, 0o600))
	promtool(t, dir, "test", "rules", "test.yaml")
}
