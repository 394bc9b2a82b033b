// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/k8s/api/wellknown"
)

func TestStatusExplainsAGatedPodOnce(t *testing.T) {
	gated := withoutRoom("node2")
	gated.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: wellknown.RoomGate}}
	old := readyAgent("old", "node2")
	noRoom := finding.List{{
		Code: finding.NoRoom, Object: podRef(&gated), Severity: finding.Problem, Cause: "node node2 lacks 5m cpu", Remedy: "move other pods",
	}}
	for name, x := range map[string]struct {
		pods       []corev1.Pod
		controller finding.List
		want       string
	}{
		"rollout on a full node":        {[]corev1.Pod{old, gated}, noRoom, `node2 lacks 5m cpu \[NoRoom\].*move other pods`},
		"full node without an agent":    {[]corev1.Pod{gated}, noRoom, `node2 lacks 5m cpu \[NoAgent\].*move other pods`},
		"rollout without a controller":  {[]corev1.Pod{old, gated}, nil, `waits for the controller.*\[RolloutWaits\].*replica of the controller runs`},
		"new node without a controller": {[]corev1.Pod{gated}, nil, `waits for the controller.*\[NoAgent\].*replica of the controller runs`},
	} {
		t.Run(name, func(t *testing.T) {
			f := &facts{agentPods: append(x.pods, readyAgent("a", "node1")), controller: x.controller}
			for _, node := range []string{"node1", "node2"} {
				f.nodes = append(f.nodes, corev1.Node{Name: node})
			}
			for _, a := range agentsOf(f.agentPods) {
				f.answers = append(f.answers, answer{agent: a, out: []byte(`{"ready": true}`)})
			}
			got := oneLineEach(problemsOf(f.report().Findings))
			if len(got) != 1 {
				t.Fatalf("got %q, want one finding", got)
			}
			wantMatch(t, got[0], x.want)
		})
	}
}
