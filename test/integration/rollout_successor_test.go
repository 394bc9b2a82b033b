// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/controller"
)

// addDaemon creates a gated pod of a program for the node "node".
func (r *rolloutRig) addDaemon(program, name, cpu string) {
	r.Apply(r.t, fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s, namespace: picot-system, labels: {app.kubernetes.io/name: %s}},
  spec: {schedulingGates: [{name: picot.dev/room}], containers: [{name: c, image: none, resources: {requests: {cpu: %s}, limits: {cpu: 1}}}],
    affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [
      {matchFields: [{key: metadata.name, operator: In, values: [node]}]}]}}}}}`, name, program, cpu))
}

// runDaemon is like addDaemon, but also waits for the removal of the gate, and binds the pod.
func (r *rolloutRig) runDaemon(program, name, cpu string) {
	r.addDaemon(program, name, cpu)
	r.untilReleased(name)
	r.bind(systemPods, name, "node")
}

func (r *rolloutRig) pod(name string) *corev1.Pod {
	p, err := r.c.Core().Pods(v1alpha1.SystemNamespace).Get(ctx(), name, metav1.GetOptions{})
	testkit.Must(r.t, err)
	return p
}

// terminate deletes a pod, which then stays until remove is called.
func (r *rolloutRig) terminate(name string) {
	testkit.Must(r.t, r.c.Core().Pods(v1alpha1.SystemNamespace).Delete(ctx(), name, metav1.DeleteOptions{}))
}

func (r *rolloutRig) untilNominated(name, node string) {
	r.t.Helper()
	testkit.Until(r.t, fmt.Sprintf("the nominated node of %s to be %q", name, node), func() bool { return r.pod(name).Status.NominatedNodeName == node })
}

// canResize reports whether the API server has the subresource pods/resize. It needs a gated pod.
func (r *rolloutRig) canResize(pod string) bool {
	_, err := r.c.Core().Pods(v1alpha1.SystemNamespace).Patch(ctx(), pod, types.MergePatchType, []byte("{}"), metav1.PatchOptions{}, "resize")
	return !apierrors.IsNotFound(err)
}

// newNodeRig returns a rig with a controller, and with the node "node" on which the agent "old" requests 400m.
func newNodeRig(t *testing.T) (*rolloutRig, *replica) {
	r := newRolloutRig(t)
	active := startController(t, r.Server, controller.Options{})
	r.addNode("node")
	r.runDaemon("picot-agent", "old", "400m")
	return r, active
}

func TestSuccessorIsNominatedOnlyWhileTheOldAgentEnds(t *testing.T) {
	t.Parallel()
	r, active := newNodeRig(t)
	r.addWorkload("filler", "node", "500m", "")
	// The filler has not taken the old agent's room, which it might have if it were scheduled in the same second.
	r.Patch(t, defaultPods+"filler/status",
		`{"status": {"conditions": [{"type": "PodScheduled", "status": "True", "lastTransitionTime": "2020-01-01T00:00:00Z"}]}}`)
	r.addDaemon("picot-agent", "new", "600m")
	r.untilWaiting(active, "new", "lacks 500m cpu")
	if r.pod("new").Status.NominatedNodeName != "" {
		t.Error("a pod that waits beside a running agent is nominated")
	}
	r.terminate("old")
	r.untilNominated("new", "node")
	r.remove(v1alpha1.SystemNamespace, "old")
	r.untilWaiting(active, "new", "lacks 100m cpu")
	r.untilNominated("new", "")
}

func TestSuccessorThatFitsStartsBesideATerminatingAgent(t *testing.T) {
	t.Parallel()
	r, _ := newNodeRig(t)
	r.terminate("old")
	r.addDaemon("picot-agent", "new", "400m")
	r.untilReleased("new")
	if r.pod("new").Status.NominatedNodeName != "" {
		t.Error("a pod that fits is nominated")
	}
}

func TestAgentLeavesTheRoomOfAPodThatWaitsForItsVolume(t *testing.T) {
	t.Parallel()
	r, active := newNodeRig(t)
	r.Apply(t, `{apiVersion: v1, kind: Pod, metadata: {name: db}, spec: {containers: [{name: c, image: none, resources: {requests: {cpu: 400m}}}]}}`)
	r.Patch(t, defaultPods+"db/status", `{"status": {"nominatedNodeName": "node"}}`)
	r.addDaemon("picot-agent", "new", "400m")
	r.untilWaiting(active, "new", "lacks 200m cpu")
	r.remove("default", "db")
	r.untilReleased("new")
}

// Kubernetes deletes an old agent that is not ready, although its successor waits for room.
func TestSuccessorKeepsTheOldRequestsRatherThanPreempt(t *testing.T) {
	t.Parallel()
	r, active := newNodeRig(t)
	r.addWorkload("member", "node", "500m", asksForRed)
	r.addDaemon("picot-agent", "new", "600m")
	r.untilWaiting(active, "new", "lacks 500m cpu")
	r.terminate("old")
	if r.canResize("new") {
		testkit.Until(t, "the old requests", func() bool { return r.pod("new").Spec.Containers[0].Resources.Requests.Cpu().String() == "400m" })
	}
	r.remove(v1alpha1.SystemNamespace, "old")
	r.untilReleased("new")
}

func TestAgentAndGatewayBothKeepTheirRoom(t *testing.T) {
	t.Parallel()
	for first, second := range map[string]string{"old": "old-gateway", "old-gateway": "old"} {
		t.Run(first+" ends first", func(t *testing.T) {
			r, _ := newNodeRig(t)
			r.runDaemon("picot-gateway", "old-gateway", "100m")
			r.addWorkload("member", "node", "500m", asksForRed)
			r.terminate("old")
			r.terminate("old-gateway")
			r.addDaemon("picot-agent", "new", "400m")
			r.addDaemon("picot-gateway", "new-gateway", "100m")
			r.untilNominated("new", "node")
			r.untilNominated("new-gateway", "node")

			r.remove(v1alpha1.SystemNamespace, first)
			if first == "old" {
				r.untilReleased("new")
				if r.pod("new-gateway").Status.NominatedNodeName != "" {
					t.Error("the agent would preempt a workload, because its room is reserved for the gateway")
				}
				r.bind(systemPods, "new", "node")
				r.untilNominated("new-gateway", "node")
			}
			r.remove(v1alpha1.SystemNamespace, second)
			if second == "old" {
				r.untilReleased("new")
				r.bind(systemPods, "new", "node")
			}
			r.untilReleased("new-gateway")
			r.untilNominated("new-gateway", "node")
		})
	}
}

// A refused nomination must not keep the agent from starting.
func TestGateIsRemovedWithoutTheRightToNominate(t *testing.T) {
	t.Parallel()
	r, active := newNodeRig(t)
	r.JSONPatch(t, "/apis/rbac.authorization.k8s.io/v1/namespaces/picot-system/roles/picot-controller",
		`[{"op": "test", "path": "/rules/4/resources/0", "value": "pods"}, {"op": "replace", "path": "/rules/4/resources", "value": ["pods"]}]`)
	r.addWorkload("member", "node", "500m", asksForRed)
	r.addDaemon("picot-agent", "new", "600m")
	r.untilWaiting(active, "new", "lacks 500m cpu")
	r.terminate("old")
	testkit.Until(t, "the end of the finding", func() bool { return len(active.Findings().WithCode(finding.NoRoom)) == 0 })
	r.remove(v1alpha1.SystemNamespace, "old")
	r.untilReleased("new")
}

func TestControllerOnlyNominatesAndShrinksGatedPods(t *testing.T) {
	t.Parallel()
	r := newRolloutRig(t)
	r.addDaemon("picot-agent", "gated", "400m")
	r.addDaemon("picot-agent", "free", "400m")
	r.Patch(t, systemPods+"free", `{"spec": {"schedulingGates": null}}`)
	api := controllerClient(t, r.Server).Core().Pods(v1alpha1.SystemNamespace)
	try := func(pod, subresource, patch, refusal string) {
		t.Helper()
		_, err := api.Patch(ctx(), pod, types.StrategicMergePatchType, []byte(patch), metav1.PatchOptions{DryRun: []string{metav1.DryRunAll}}, subresource)
		wantErr(t, err, refusal)
	}
	const nominate = `{"status": {"nominatedNodeName": "node"}}`
	try("gated", "status", nominate, "")
	try("free", "status", nominate, "only nominates")
	try("gated", "status", `{"status": {"nominatedNodeName": "other"}}`, "only nominates")
	try("gated", "status", `{"status": {"phase": "Failed"}}`, "only nominates")
	try("gated", "status", `{"metadata": {"annotations": {"a": "b"}}}`, "only nominates")
	try("gated", "status", `{"metadata": {"labels": {"a": "b"}}}`, "only nominates")
	if !r.canResize("gated") {
		return
	}
	const resize = `{"spec": {"containers": [{"name": "c", "resources": {%q: {%q: %q}}}]}}`
	try("gated", "resize", fmt.Sprintf(resize, "requests", "cpu", "300m"), "")
	try("free", "resize", fmt.Sprintf(resize, "requests", "cpu", "300m"), "only lowers")
	try("gated", "resize", fmt.Sprintf(resize, "requests", "cpu", "1"), "only lowers")
	try("gated", "resize", fmt.Sprintf(resize, "requests", "memory", "1Gi"), "only lowers")
	try("gated", "resize", fmt.Sprintf(resize, "limits", "cpu", "500m"), "only lowers")
}
