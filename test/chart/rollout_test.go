// SPDX-License-Identifier: Apache-2.0

package chart

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/wellknown"
)

// A pod with a priority must either wait at the gate or belong to the class that never preempts. Only a controller can
// remove the gate.
func TestEveryPodIsGatedOrNeverPreempts(t *testing.T) {
	for values, wantGate := range map[string]bool{
		allOptions:                                 true,
		"cni.enabled=false":                        true,
		"controller.replicas=1":                    true,
		"controller.replicas=0":                    false,
		"upgrade.surge=false,gateway.enabled=true": false,
		"agent.enabled=false,gateway.enabled=true": false,
	} {
		manifest := run(t, "", "helm template deploy/chart -a picot.dev/uninstall.yaml --set "+values)
		if !strings.Contains(manifest, "preemptionPolicy: Never") {
			t.Errorf("with %s the chart has no PriorityClass that never preempts", values)
		}
		for _, w := range workloadsIn(t, manifest) {
			pod := w.Spec.Template.Spec
			isAgent := strings.HasPrefix(w.Metadata.Name, "picot-agent")
			gated := slices.Contains(pod.SchedulingGates, corev1.PodSchedulingGate{Name: wellknown.RoomGate})
			if gated != (wantGate && (isAgent || w.Metadata.Name == "picot-gateway")) {
				t.Errorf("with %s, %s has the gates %v", values, w.Metadata.Name, pod.SchedulingGates)
			}
			if class := pod.PriorityClassName; !isAgent && !gated && class != "" && class != "picot-non-preempting" {
				t.Errorf("with %s, %s has the priority class %s", values, w.Metadata.Name, class)
			}
		}
	}
}

func TestEveryPodToleratesTheTaintOfNewNodes(t *testing.T) {
	for _, values := range []string{"", ",tolerations=null,gateway.tolerations=null", ",tolerations[0].key=a,gateway.tolerations[0].key=a"} {
		for _, w := range workloadsIn(t, run(t, "", "helm template deploy/chart -a picot.dev/uninstall.yaml --set "+allOptions+values)) {
			list := w.Spec.Template.Spec.Tolerations
			all := slices.Contains(list, corev1.Toleration{Operator: corev1.TolerationOpExists})
			named := slices.Contains(list, corev1.Toleration{Key: wellknown.NewNodeTaint, Operator: corev1.TolerationOpExists})
			if all == named {
				t.Errorf("with %q, %s has the tolerations %v, want exactly one for the taint", values, w.Metadata.Name, list)
			}
		}
	}
}

// The controller removes its taints while it ends, which is after Helm has deleted the objects that the next release lacks.
func TestRightToRemoveTheTaintOutlivesTheRelease(t *testing.T) {
	withEachHelm(t, func(t *testing.T, helm string) {
		s := newShell(t, helm, "default")
		const subjects = "kubectl get clusterrolebinding picot-new-nodes --ignore-not-found -o jsonpath='{.subjects[*].name}'; echo ."
		s.run("helm install picot deploy/chart --set cni.multus=true; helm upgrade picot deploy/chart --set cni.multus=false")
		s.want("helm rollback picot >/dev/null; "+subjects, "picot-controller.")
		s.run("helm upgrade picot deploy/chart --set cni.multus=false") // Helm takes the kept objects over
	})
}

// Without a surge, Kubernetes creates no successor while the old pod exists, so a hook would only delay the rollout.
func TestAgentAwaitsItsSuccessorOnlyWithASurge(t *testing.T) {
	for values, want := range map[string]bool{"dedicated.enabled=true": true, "upgrade.surge=false": false} {
		for _, w := range workloadsIn(t, run(t, "", "helm template deploy/chart --set "+values)) {
			hooked := w.Spec.Template.Spec.Containers[0].Lifecycle != nil
			if hooked != (want && strings.HasPrefix(w.Metadata.Name, "picot-agent")) {
				t.Errorf("with %s, %s has a hook: %t", values, w.Metadata.Name, hooked)
			}
		}
	}
}

// A replica that requests nothing fits on a full node. An explicit 0 satisfies a quota, and keeps Kubernetes from taking
// the request from a limit or a LimitRange.
func TestReplicasRequestOnlyWhatTheUserSets(t *testing.T) {
	memoryPressure := corev1.Toleration{Key: corev1.TaintNodeMemoryPressure, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule}
	for value, want := range map[string]string{
		"":                    "requests: {cpu: 0, memory: 0}",
		"limits.memory=128Mi": "{requests: {cpu: 0, memory: 0}, limits: {memory: 128Mi}}",
		"requests.cpu=50m":    "requests: {cpu: 50m, memory: 0}",
		"requests.memory=1Gi": "requests: {cpu: 0, memory: 1Gi}",
	} {
		values := "names.enabled=true,nat.enabled=true"
		if value != "" {
			values += ",controller.resources." + value + ",names.resources." + value + ",nat.resources." + value
		}
		var resources corev1.ResourceRequirements
		testkit.Must(t, yaml.Unmarshal([]byte(want), &resources))
		for _, w := range workloadsIn(t, run(t, "", "helm template deploy/chart -s templates/controller.yaml -s=templates/options/{names,nat}.yaml --set "+values)) {
			pod := w.Spec.Template.Spec
			if got := pod.Containers[0].Resources; !equality.Semantic.DeepEqual(got, resources) {
				t.Errorf("with %q, %s has the resources %v, want %s", value, w.Metadata.Name, &got, want)
			}
			if !slices.Contains(pod.Tolerations, memoryPressure) {
				t.Errorf("%s does not tolerate memory pressure", w.Metadata.Name)
			}
		}
	}
}
