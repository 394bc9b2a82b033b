// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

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
	ending := old
	ending.DeletionTimestamp = &metav1.Time{}
	for name, x := range map[string]struct {
		pods       []corev1.Pod
		controller finding.List
		want       string
	}{
		"rollout on a full node":        {[]corev1.Pod{old, gated}, noRoom, `node2 lacks 5m cpu \[NoRoom\].*move other pods`},
		"full node without an agent":    {[]corev1.Pod{gated}, noRoom, `node2 lacks 5m cpu \[NoAgent\].*move other pods`},
		"rollout without a controller":  {[]corev1.Pod{old, gated}, nil, `waits for the controller.*\[RolloutWaits\].*replica of the controller runs`},
		"new node without a controller": {[]corev1.Pod{gated}, nil, `waits for the controller.*\[NoAgent\].*replica of the controller runs`},
		"old agent ends on a full node": {[]corev1.Pod{ending, gated}, nil, `\[RolloutWaits\].*wait until pod old has ended`},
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

func TestStatusPrintsHowToStartAnAgentWithoutAController(t *testing.T) {
	gated := withoutRoom("node1")
	gated.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: "example.com/other"}, {Name: wellknown.RoomGate}}
	f := &facts{agentPods: []corev1.Pod{gated}, nodes: []corev1.Node{{Name: "node1"}}}
	f.controller = finding.List{{Code: finding.NoController, Remedy: "start one"}}
	wantMatch(t, f.nodesWithoutAgent()[0].Remedy,
		`^start one; or .* preempts .* patch pod new --type=json -p '\[{"op":"remove","path":"/spec/schedulingGates/1"}\]'$`)
}

// The active replica of the controller is still the old one, so the remedy in its finding may be that of any release.
func TestStatusNamesAnImageThatRunsNowhere(t *testing.T) {
	gated := withoutRoom("node1")
	gated.Spec.Containers = []corev1.Container{{Image: "picot:typo"}}
	replica := func(waits string, ready corev1.ConditionStatus) corev1.Pod {
		p := corev1.Pod{Name: "replica", Spec: corev1.PodSpec{NodeName: "node1", Containers: gated.Spec.Containers}}
		p.Status.ContainerStatuses = []corev1.ContainerStatus{{State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: waits}}}}
		p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: ready}}
		return p
	}
	failing := replica("ImagePullBackOff", corev1.ConditionFalse)
	for name, x := range map[string]struct {
		replicas []corev1.Pod
		want     string
	}{
		"cannot be pulled": {[]corev1.Pod{failing}, `image picot:typo runs nowhere.*imagePullSecrets, or roll back \(helm rollback\)$`},
		"is starting":      {[]corev1.Pod{replica("ContainerCreating", corev1.ConditionFalse)}, "delete the old pod$"},
		"runs elsewhere":   {[]corev1.Pod{failing, replica("", corev1.ConditionTrue)}, "delete the old pod$"},
	} {
		t.Run(name, func(t *testing.T) {
			f := &facts{agentPods: []corev1.Pod{gated}, controllerPods: x.replicas}
			f.controller = finding.List{{Code: finding.NoRoom, Object: podRef(&gated), Cause: "it lacks room", Remedy: "delete the old pod"}}
			got := f.ownOfController()[0]
			wantMatch(t, got.Cause+" => "+got.Remedy, x.want)
		})
	}
}
