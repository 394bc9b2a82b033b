// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/k8s/api/wellknown"
)

func dedicated(p corev1.Pod) corev1.Pod {
	p.Labels = map[string]string{wellknown.DedicatedCoresLabel: "true"}
	return p
}

// withoutRoom returns a DaemonSet's pod that does not fit on its node.
func withoutRoom(node string) corev1.Pod {
	p := pod("new", "", corev1.PodPending, "")
	term := corev1.NodeSelectorTerm{MatchFields: []corev1.NodeSelectorRequirement{{Key: metav1.ObjectNameField, Values: []string{node}}}}
	p.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{
		RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{term}},
	}}
	return withCondition(p, corev1.PodCondition{Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Message: "Insufficient cpu"})
}

// outdated returns the pod with an older image, and as created before all others.
func outdated(p corev1.Pod) corev1.Pod {
	p.CreationTimestamp = metav1.NewTime(p.CreationTimestamp.Add(-time.Hour))
	p.Spec.Containers[0].Image = "picot:v0"
	return p
}

// In each case node1 has an ordinary agent, and node2 has the label for dedicated cores.
func TestAdviceNamesTheDaemonSetOfTheNode(t *testing.T) {
	const removeLabel = `picot-agent-dedicated.*kubectl label node node2 picot.dev/dedicated-cores-`
	for name, x := range map[string]struct {
		pods      []corev1.Pod
		disabled  bool // the chart's value dedicated.enabled is false
		want, not string
	}{
		"the pod does not fit": {
			pods: []corev1.Pod{dedicated(withoutRoom("node2"))},
			want: `^Node node2: .*Insufficient cpu \[NoAgent\].*` + removeLabel + `$`, not: "roll",
		},
		"the kubelet refuses the pod": {
			pods: []corev1.Pod{dedicated(pod("new", "node2", corev1.PodFailed, ""))},
			want: `^Node node2: .*` + removeLabel, not: "roll",
		},
		"there is no pod":         {want: `^Node node2: .*` + removeLabel},
		"the label has no effect": {disabled: true, want: `\[NoAgent\].*DaemonSet picot-agent$`, not: "dedicated"},
		"the node has just got the label": {
			pods: []corev1.Pod{readyAgent("old", "node2"), dedicated(withoutRoom("node2"))},
			want: `Insufficient cpu.*` + removeLabel, not: "roll back",
		},
		"the node returns to the ordinary agent": {
			pods: []corev1.Pod{dedicated(readyAgent("old", "node2")), withoutRoom("node2")},
			want: `DaemonSet picot-agent: .*Insufficient cpu`, not: "roll back",
		},
		"an upgrade does not fit": {
			pods: []corev1.Pod{dedicated(readyAgent("old", "node2")), dedicated(withoutRoom("node2"))},
			want: `roll back \(helm rollback\)`,
		},
		"only the ordinary agents are upgraded": {
			pods: []corev1.Pod{outdated(dedicated(readyAgent("old", "node2")))},
			want: `^DaemonSet picot-system/picot-agent-dedicated: .*\[VersionsDiffer\]`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := &facts{agentPods: append(x.pods, readyAgent("a", "node1")), nodes: []corev1.Node{
				{Name: "node1"},
				{Name: "node2", Labels: map[string]string{wellknown.DedicatedCoresLabel: ""}},
			}}
			if !x.disabled {
				f.daemonSets = []appsv1.DaemonSet{{Name: "picot-agent-dedicated"}}
			}
			for _, a := range agentsOf(f.agentPods) {
				reply := answer{agent: a, out: []byte(`{"ready": true}`)}
				if a.problem != "" {
					reply.err = errors.New(a.problem)
				}
				f.answers = append(f.answers, reply)
			}
			got := oneLineEach(problemsOf(f.report().Findings))
			if len(got) != 1 {
				t.Fatalf("got %q, want one finding", got)
			}
			wantMatch(t, got[0], x.want)
			if x.not != "" && strings.Contains(got[0], x.not) {
				t.Errorf("got %q, want it without %q", got[0], x.not)
			}
		})
	}
}

func TestOnlyNodeCannotRunItsDedicatedAgent(t *testing.T) {
	c := cluster{pods: []corev1.Pod{dedicated(withoutRoom("node1"))}}
	wantMatch(t, c.noPods("picot-agent").Error(), `Insufficient cpu.*kubectl label node node1 picot.dev/dedicated-cores-`)
}

// A quota can refuse the large pods of one DaemonSet, while the other keeps creating its own.
func TestRefusalNamesItsOwnDaemonSet(t *testing.T) {
	c := testOn(t, func(w http.ResponseWriter, _ *http.Request) {
		answerWith(w, json.RawMessage(`{"items": [{"metadata": {"name": "picot-agent-dedicated"}, "status": {"desiredNumberScheduled": 1}}]}`))
	}).cluster
	c.warnings = warnings{warning("DaemonSet", "picot-agent-dedicated", "FailedCreate", "exceeded quota")}
	wantMatch(t, c.noPods("picot-agent").Error(), "the DaemonSet picot-agent-dedicated cannot")

	later := readyAgent("a", "node1")
	later.CreationTimestamp = metav1.NewTime(time.Now().Add(time.Minute))
	got := c.podsNotCreated(t.Context(), "picot-agent", []corev1.Pod{later})
	wantMatch(t, strings.Join(got.Strings(), ""), "picot-agent-dedicated.*exceeded quota")
}
