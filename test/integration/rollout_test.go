// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller"
)

const systemPods = "/api/v1/namespaces/" + v1alpha1.SystemNamespace + "/pods/"

// rolloutRig creates pods from the chart's templates, as Kubernetes would. No scheduler and no kubelet runs.
type rolloutRig struct {
	*apitest.Server
	t *testing.T
	c *client.Client
}

func newRolloutRig(t *testing.T) *rolloutRig {
	s := server(t)
	s.Apply(t, apitest.Rendered(t, "priorityclass.yaml"))
	return &rolloutRig{s, t, s.Client(t)}
}

// addNode creates a node with one CPU. An agent requests 505m.
func (r *rolloutRig) addNode(name string) {
	r.Apply(r.t, "{apiVersion: v1, kind: Node, metadata: {name: "+name+"}, status: {capacity: {cpu: 1, memory: 8Gi, pods: 110}}}")
}

func (r *rolloutRig) addWorkload(name, node, cpu, metadata string) {
	r.Apply(r.t, fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {%sname: %s}, spec: {containers: [{name: c, image: none,
  resources: {requests: {cpu: %s}}}]}}`, metadata, name, cpu))
	r.bind(defaultPods, name, node)
}

func (r *rolloutRig) bind(path, pod, node string) {
	body := fmt.Appendf(nil, `{"apiVersion": "v1", "kind": "Binding", "metadata": {"name": %q}, "target": {"name": %q}}`, pod, node)
	post := r.c.Core().RESTClient().Post().AbsPath(path, pod, "binding").SetHeader("Content-Type", "application/json")
	testkit.Must(r.t, post.Body(body).Do(ctx()).Error())
}

// addPod creates a pod from the workload in one of the chart's templates. Only a DaemonSet's pod has a node.
func (r *rolloutRig) addPod(template, name, node string) {
	var set appsv1.DaemonSet
	testkit.Must(r.t, yaml.Unmarshal([]byte(apitest.Rendered(r.t, template)), &set))
	p := corev1.Pod{APIVersion: "v1", Kind: "Pod", ObjectMeta: set.Spec.Template.ObjectMeta, Spec: set.Spec.Template.Spec}
	p.Namespace, p.Name = v1alpha1.SystemNamespace, name
	if node != "" {
		p.Spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms = []corev1.NodeSelectorTerm{{
			MatchFields: []corev1.NodeSelectorRequirement{{Key: metav1.ObjectNameField, Operator: corev1.NodeSelectorOpIn, Values: []string{node}}},
		}}
	}
	text, err := json.Marshal(p)
	testkit.Must(r.t, err)
	// The API server looks for the pod's PriorityClass in a cache.
	testkit.Eventually(r.t, "the creation of "+name, func() error { return r.TryApply(r.t, string(text)) })
}

func (r *rolloutRig) addAgent(name, node string) { r.addPod("daemonset.yaml", name, node) }

func (r *rolloutRig) gated(name string) bool {
	p, err := r.c.Core().Pods(v1alpha1.SystemNamespace).Get(ctx(), name, metav1.GetOptions{})
	testkit.Must(r.t, err)
	return len(p.Spec.SchedulingGates) > 0
}

func (r *rolloutRig) untilReleased(name string) {
	r.t.Helper()
	testkit.Until(r.t, "the gate of "+name+" to be removed", func() bool { return !r.gated(name) })
}

// untilWaiting waits for the finding about a gated pod.
func (r *rolloutRig) untilWaiting(active *replica, name, text string) {
	r.t.Helper()
	testkit.Eventually(r.t, "the finding about "+name, func() error {
		list := active.Findings().WithCode(finding.NoRoom).About(model.Ref{Kind: "Pod", Namespace: v1alpha1.SystemNamespace, Name: name})
		if len(list) != 1 || !strings.Contains(list[0].Text(), text) {
			return fmt.Errorf("got %v, want %q", list, text)
		}
		return nil
	})
	if !r.gated(name) {
		r.t.Fatalf("%s has lost its gate", name)
	}
}

func (r *rolloutRig) remove(namespace, pod string) {
	testkit.Must(r.t, r.c.Core().Pods(namespace).Delete(ctx(), pod, *metav1.NewDeleteOptions(0)))
}

func (r *rolloutRig) tainted(node string) bool {
	n, err := r.c.Core().Nodes().Get(ctx(), node, metav1.GetOptions{})
	testkit.Must(r.t, err)
	return slices.ContainsFunc(n.Spec.Taints, func(t corev1.Taint) bool { return t.Key == wellknown.NewNodeTaint })
}

func (r *rolloutRig) untilTainted(node string, want bool) {
	r.t.Helper()
	testkit.Until(r.t, fmt.Sprintf("the taint of %s to be %t", node, want), func() bool { return r.tainted(node) == want })
}

func TestAgentWaitsForRoomUnlessItsNodeNeedsIt(t *testing.T) {
	t.Parallel()
	r := newRolloutRig(t)
	active := startController(t, r.Server, controller.Options{})
	for _, node := range []string{"freed", "asked", "named"} {
		r.addNode(node)
		r.addWorkload("on-"+node, node, "700m", "")
		r.addAgent(node, node)
		r.untilWaiting(active, node, "node "+node+" lacks 205m cpu")
		r.untilTainted(node, false)
	}
	testkit.Until(t, "the Event", func() bool {
		list := eventsOf(t, r.Server, model.Ref{Kind: "Pod", Namespace: v1alpha1.SystemNamespace, Name: "freed"})
		return len(list) > 0 && list[0].InvolvedObject.UID != "" && strings.Contains(list[0].Message, "node freed lacks 205m cpu")
	})

	r.Patch(t, defaultPods+"on-freed/status", `{"status": {"phase": "Succeeded"}}`)
	r.untilReleased("freed")
	r.addWorkload("member", "asked", "0", asksForRed)
	r.untilReleased("asked")
	testkit.Must(t, create(r.c, endpoint("by-hand", "red", "named", "")))
	r.untilReleased("named")

	// Beside an old agent, the new one waits even if the node's pods ask for a Network.
	r.bind(systemPods, "asked", "asked")
	r.addAgent("next", "asked")
	r.untilWaiting(active, "next", "the old agent still runs, but Kubernetes deletes it")
	r.remove(v1alpha1.SystemNamespace, "asked")
	r.untilReleased("next")
}

func TestAgentAndGatewayDoNotCountOnTheSameRoom(t *testing.T) {
	t.Parallel()
	r := newRolloutRig(t)
	r.addNode("node")
	r.addWorkload("member", "node", "480m", asksForRed)
	r.addAgent("agent", "node")
	r.addDaemon("picot-gateway", "gateway", "50m")
	active := startController(t, r.Server, controller.Options{})
	r.untilReleased("agent")
	r.bind(systemPods, "agent", "node")
	r.untilWaiting(active, "gateway", "lacks 35m cpu")
	r.remove("default", "member")
	r.untilReleased("gateway")
}

func TestDeletedAgentTakesItsRoomBackFromANewcomer(t *testing.T) {
	t.Parallel()
	r := newRolloutRig(t)
	active := startController(t, r.Server, controller.Options{})
	r.addNode("node")
	r.addAgent("old", "node")
	r.untilReleased("old")
	r.bind(systemPods, "old", "node")
	r.addAgent("new", "node")
	r.untilWaiting(active, "new", "kubectl cordon node,")
	if text := fmt.Sprint(active.Findings()); strings.Contains(text, "delete pod") || strings.Contains(text, "surge") {
		t.Errorf("the remedy stops a working agent: %s", text)
	}

	testkit.Must(t, r.c.Core().Pods(v1alpha1.SystemNamespace).Delete(ctx(), "old", metav1.DeleteOptions{}))
	r.addWorkload("newcomer", "node", "600m", "")
	time.Sleep(time.Second) // the final deletion then has a later timestamp than the newcomer's binding
	r.remove(v1alpha1.SystemNamespace, "old")
	r.untilReleased("new")
}

func TestStandbyReplicaRemovesGatesAndTaints(t *testing.T) {
	t.Parallel()
	r := newRolloutRig(t)
	r.Apply(t, `{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: picot-controller, namespace: picot-system},
  spec: {holderIdentity: dead, leaseDurationSeconds: 3600, renewTime: "2100-01-01T00:00:00.000000Z"}}`)
	standby := startController(t, r.Server, controller.Options{})
	r.addNode("node")
	r.addAgent("agent", "node")
	r.untilReleased("agent")
	r.untilTainted("node", true)
	r.bind(systemPods, "agent", "node")
	r.Patch(t, systemPods+"agent/status", `{"status": {"initContainerStatuses": [{"name": "install-cni", "ready": true}]}}`)
	r.untilTainted("node", false)
	if standby.Active() {
		t.Error("the replica has taken the Lease")
	}
}

func TestNoNodeStaysTaintedWithoutAController(t *testing.T) {
	t.Parallel()
	r := newRolloutRig(t)
	r.addNode("node")
	r.addAgent("agent", "node")
	r.addPod("controller.yaml", "successor", "")
	r.bind(systemPods, "successor", "elsewhere")
	const readiness = `{"status": {"conditions": [{"type": "Ready", "status": %q}]}}`
	r.Patch(t, systemPods+"successor/status", fmt.Sprintf(readiness, "True"))
	run := func() {
		replica := startController(t, r.Server, controller.Options{})
		r.untilTainted("node", true)
		testkit.Until(t, "an active replica", replica.Active)
		replica.end()
	}
	run()
	if !r.tainted("node") {
		t.Fatal("a replica that has a successor removed the taint")
	}
	var removed []string
	testkit.Must(t, controller.Uninstall(ctx(), r.Config(), v1alpha1.SystemNamespace, false, func(s string) { removed = append(removed, s) }, func(string) {}))
	if r.tainted("node") || !slices.Contains(removed, "1 taints of new Nodes") {
		t.Fatalf("the cleanup removed only %q", removed)
	}

	// The other replica never becomes ready.
	r.Patch(t, systemPods+"successor/status", fmt.Sprintf(readiness, "False"))
	run()
	if r.tainted("node") {
		t.Error("the last replica left the taint")
	}
}

func TestControllerChangesOnlyTheGateAndTheTaint(t *testing.T) {
	t.Parallel()
	r := newRolloutRig(t)
	r.addNode("node")
	r.Patch(t, "/api/v1/nodes/node", `{"spec": {"taints": [{"key": "other", "effect": "NoSchedule"}]}}`)
	r.Apply(t, `{apiVersion: v1, kind: Pod, metadata: {name: p, namespace: picot-system},
  spec: {schedulingGates: [{name: picot.dev/room}, {name: example.com/other}], containers: [{name: c, image: none}]}}`)
	api := controllerClient(t, r.Server).Core()
	dryRun := metav1.PatchOptions{DryRun: []string{metav1.DryRunAll}}

	const ungated = `"schedulingGates": [{"name": "example.com/other"}]`
	for patch, refusal := range map[string]string{
		`{"spec": {` + ungated + `}}`:                                                 "",
		`{"spec": {"schedulingGates": null}}`:                                         "only removes",
		`{"spec": {` + ungated + `, "containers": [{"name": "c", "image": "evil"}]}}`: "only removes",
		`{"spec": {` + ungated + `, "nodeSelector": {"a": "b"}}}`:                     "only removes",
		`{"spec": {` + ungated + `}, "metadata": {"annotations": {"a": "b"}}}`:        "only removes",
		`{"spec": {` + ungated + `}, "metadata": {"labels": {"a": "b"}}}`:             "only removes",
		`{"spec": {` + ungated + `}, "metadata": {"finalizers": ["example.com/a"]}}`:  "only removes",
	} {
		_, err := api.Pods(v1alpha1.SystemNamespace).Patch(ctx(), "p", types.MergePatchType, []byte(patch), dryRun)
		wantErr(t, err, refusal)
	}
	r.addWorkload("tenant", "node", "0", "")
	_, err := api.Pods("default").Patch(ctx(), "tenant", types.MergePatchType, []byte(`{}`), dryRun)
	wantErr(t, err, "forbidden")

	const taints = `{"spec": {"taints": [{"key": "other", "effect": "NoSchedule"}, {"key": %q, "effect": %q}]}}`
	for patch, refusal := range map[string]string{
		fmt.Sprintf(taints, wellknown.NewNodeTaint, "NoSchedule"): "",
		fmt.Sprintf(taints, wellknown.NewNodeTaint, "NoExecute"):  "only picot's taint",
		fmt.Sprintf(taints, "third", "NoSchedule"):                "only picot's taint",
		`{"spec": {"taints": null}}`:                              "only picot's taint",
		`{"spec": {"unschedulable": true}}`:                       "only picot's taint",
		`{"metadata": {"labels": {"a": "b"}}}`:                    "only picot's taint",
	} {
		_, err := api.Nodes().Patch(ctx(), "node", types.MergePatchType, []byte(patch), dryRun)
		wantErr(t, err, refusal)
	}
}
