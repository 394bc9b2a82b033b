// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller"
)

const (
	defaultPods = "/api/v1/namespaces/default/pods/"
	asksForRed  = "annotations: {picot.dev/networks: red}, "
)

func ownedBy(kind, name string) string {
	return fmt.Sprintf("ownerReferences: [{apiVersion: apps/v1, kind: %s, name: %s, uid: %[2]s, controller: true}], ", kind, name)
}

// runPod creates a running and ready pod on a node. If labelled is set, the pod gets the label with which an agent
// asks for its replacement.
func runPod(t *testing.T, s *apitest.Server, name, node, metadata, spec string, labelled bool) *corev1.Pod {
	t.Helper()
	s.Apply(t, fmt.Sprintf("apiVersion: v1\nkind: Pod\nmetadata: {%sname: %s}\nspec: {nodeName: %s, containers: [{name: c, image: none}], %s}", metadata, name, node, spec))
	s.Patch(t, defaultPods+name+"/status", `{"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}`)
	p, err := s.Client(t).Core().Pods("default").Get(ctx(), name, metav1.GetOptions{})
	testkit.Must(t, err)
	if labelled {
		s.Patch(t, defaultPods+name, replaceLabel(p.UID))
	}
	return p
}

func replaceLabel(value types.UID) string {
	return fmt.Sprintf(`{"metadata": {"labels": {"picot.dev/replace": %q}}}`, value)
}

// The API server itself limits the controller's evictions, and the pods that an agent can label for them.
func TestOnlyLabelledPodsThatAskForPicotCanBeEvicted(t *testing.T) {
	t.Parallel()
	s := server(t)
	web := ownedBy("ReplicaSet", "web")
	evict := func(c *client.Client, p *corev1.Pod, labels, options string) error {
		body := fmt.Appendf(nil, `{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": %q, "labels": {%s}},
			"deleteOptions": {"dryRun": ["All"], %s "preconditions": {"uid": %q}}}`, p.Name, labels, options, p.UID)
		return c.Core().RESTClient().Post().AbsPath(defaultPods, p.Name, "eviction").SetHeader("Content-Type", "application/json").Body(body).Do(ctx()).Error()
	}
	const label = `"picot.dev/replace": ""`
	replica := controllerClient(t, s)
	good := runPod(t, s, "good", "node-a", asksForRed+web, "", true)
	plain := runPod(t, s, "plain", "node-a", web, "", true)
	for p, refusal := range map[*corev1.Pod]string{
		plain: "asks for a network",
		runPod(t, s, "healthy", "node-a", asksForRed+web, "", false):                                                               "its agent has labelled",
		runPod(t, s, "copied", "node-a", asksForRed+web+"labels: {picot.dev/replace: "+string(good.UID)+"}, ", "", false):          "its agent has labelled",
		runPod(t, s, "bare", "node-a", asksForRed, "", true):                                                                       "has an owner",
		runPod(t, s, "vm", "node-a", asksForRed+ownedBy("VirtualMachineInstance", "vm"), "", true):                                 "nor a VM",
		runPod(t, s, "static", "node-a", "annotations: {picot.dev/networks: red, kubernetes.io/config.mirror: x}, "+web, "", true): "static pod",
	} {
		// The policy reads the pods from the API server's cache.
		testkit.Eventually(t, "the refusal of "+p.Name, func() error {
			err := evict(replica, p, label, "")
			if err == nil || !strings.Contains(err.Error(), refusal) {
				return fmt.Errorf("got %v, want %q", err, refusal)
			}
			return nil
		})
	}
	wantErr(t, evict(replica, good, label, ""), "")
	wantErr(t, evict(replica, plain, "", ""), "has the label")
	wantErr(t, evict(replica, good, label, `"gracePeriodSeconds": 0,`), "grace period")
	wantErr(t, replica.Core().Pods("default").Delete(ctx(), "good", metav1.DeleteOptions{}), "forbidden")
	wantErr(t, evict(s.Client(t), plain, "", ""), "")

	agent, err := client.New(s.AgentConfig(t, "node-a"))
	testkit.Must(t, err)
	wantErr(t, evict(agent, good, label, ""), "forbidden")
	far := runPod(t, s, "far", "node-b", asksForRed+web, "", false)
	for _, x := range []struct{ pod, patch, refusal string }{
		{"far", replaceLabel(far.UID), "only the pods of its own node"},
		{"good", `{"metadata": {"labels": {"picot.dev/replace": null}}}`, ""},
		{"good", replaceLabel("other"), "only the annotation"},
		{"good", replaceLabel(good.UID), ""},
	} {
		_, err := agent.Core().Pods("default").Patch(ctx(), x.pod, types.MergePatchType, []byte(x.patch), metav1.PatchOptions{}, "status")
		wantErr(t, err, x.refusal)
	}
}

func countEvicted(t *testing.T, s *apitest.Server, names ...string) (n int) {
	t.Helper()
	pods := s.Client(t).Core().Pods("default")
	for _, name := range names {
		p, err := pods.Get(ctx(), name, metav1.GetOptions{})
		testkit.Must(t, err)
		if p.DeletionTimestamp != nil {
			n++
		}
	}
	return n
}

// wantKept waits until a replica reports that it does not replace a pod, with this cause.
func wantKept(t *testing.T, r *replica, cause string) {
	t.Helper()
	testkit.Eventually(t, cause, func() error {
		list := r.Findings().WithCode(finding.PodNotReplaced)
		if !strings.Contains(strings.Join(list.Strings(), "\n"), cause) {
			return fmt.Errorf("the findings are %v", list)
		}
		return nil
	})
}

// The rule holds across nodes, and across restarts of the controller.
func TestControllerEvictsOnePodOfAnOwnerAtATime(t *testing.T) {
	t.Parallel()
	s := server(t)
	db := asksForRed + ownedBy("StatefulSet", "db")
	old := []string{"db-0", "db-1", "db-2"}
	for _, name := range old {
		runPod(t, s, name, "node-of-"+name, db, "", true)
	}
	wantEvicted := func(want int) {
		t.Helper()
		r := startController(t, s, controller.Options{})
		defer r.end()
		testkit.Until(t, "each pod to be evicted or to wait", func() bool {
			waiting := strings.Count(fmt.Sprint(r.Findings().Strings()), "one pod of an owner at a time")
			return waiting+countEvicted(t, s, old...) >= len(old)
		})
		if got := countEvicted(t, s, old...); got != want {
			t.Fatalf("%d pods are evicted, want %d", got, want)
		}
	}
	wantEvicted(1)
	wantEvicted(1)
	runPod(t, s, "new-0", "node-a", db, "", false)
	wantEvicted(2)
	runPod(t, s, "new-1", "node-a", db, "", false)
	wantEvicted(3)
}

func TestReplacementOfPodsCanBeTurnedOff(t *testing.T) {
	t.Parallel()
	s := server(t)
	runPod(t, s, "web", "node-a", asksForRed+ownedBy("ReplicaSet", "web"), "", true)
	wantKept(t, startController(t, s, controller.Options{KeepPods: true}), "turned off")
	if countEvicted(t, s, "web") > 0 {
		t.Error("the pod was evicted")
	}
}

// The controller evicts a labelled pod unless that would do harm. Another replica does not evict its replacement.
func TestControllerReplacesLabelledPodsOnce(t *testing.T) {
	t.Parallel()
	s := server(t)
	evicted := func(names ...string) int { return countEvicted(t, s, names...) }
	for name, limit := range map[string]int{"once": 0, "retried": 6} {
		s.Apply(t, fmt.Sprintf(`{apiVersion: batch/v1, kind: Job, metadata: {name: %s},
			spec: {backoffLimit: %d, template: {spec: {restartPolicy: Never, containers: [{name: c, image: none}]}}}}`, name, limit))
		runPod(t, s, name, "node-a", asksForRed+ownedBy("Job", name), "restartPolicy: Never", true)
	}
	s.Apply(t, `{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: db}, spec: {maxUnavailable: 1, selector: {matchLabels: {app: db}}}}`)
	const budget = "/apis/policy/v1/namespaces/default/poddisruptionbudgets/db/status"
	s.Patch(t, budget, `{"status": {"observedGeneration": 1, "disruptionsAllowed": 1, "currentHealthy": 2, "desiredHealthy": 1, "expectedPods": 2}}`)
	web := ownedBy("ReplicaSet", "web")
	for _, n := range []string{"1", "2"} {
		runPod(t, s, "db-"+n, "node-a", asksForRed+ownedBy("StatefulSet", "db")+"labels: {app: db}, ", "", true)
		runPod(t, s, "web-"+n, "node-a", asksForRed+web, "", true)
	}
	runPod(t, s, "task", "node-a", asksForRed+ownedBy("TaskRun", "task"), "restartPolicy: Never", true)
	runPod(t, s, "plain", "node-a", web, "", true)
	runPod(t, s, "macvlan", "node-a", "annotations: {k8s.v1.cni.cncf.io/networks: macvlan}, "+web, "", true)
	runPod(t, s, "bare", "node-a", asksForRed, "", true)
	last := runPod(t, s, "vm", "node-a", asksForRed+ownedBy("VirtualMachineInstance", "vm"), "", true)

	first := startController(t, s, controller.Options{})
	wantKept(t, first, "one pod of an owner at a time")
	runPod(t, s, "web-new", "node-a", asksForRed+web, "", false)
	testkit.Until(t, "the evictions", func() bool { return evicted("web-1", "web-2", "retried") == 3 })
	wantKept(t, first, "could make Job once fail")
	wantKept(t, first, "its TaskRun may not run it again")
	wantKept(t, first, "let its PodDisruptionBudget allow")
	if n := evicted("db-1", "db-2"); n != 1 {
		t.Errorf("%d pods were evicted with a budget of 1", n)
	}
	first.end()

	testkit.Until(t, "a later creation time", func() bool { return time.Since(last.CreationTimestamp.Time) > time.Second })
	runPod(t, s, "web-3", "node-a", asksForRed+web, "", true)
	runPod(t, s, "web-4", "node-b", asksForRed+web, "", true)
	runPod(t, s, "db-new", "node-a", asksForRed+ownedBy("StatefulSet", "db"), "", false)
	s.Patch(t, budget, `{"status": {"disruptionsAllowed": 1}}`)
	second := startController(t, s, controller.Options{})
	wantKept(t, second, "web-3: it lacks an interface, but the controller has already replaced")
	testkit.Until(t, "the evictions on another node and within the budget", func() bool { return evicted("web-4", "db-1", "db-2") == 3 })
	for _, name := range []string{"web-3", "once", "task", "plain", "macvlan", "bare", "vm"} {
		if evicted(name) > 0 {
			t.Errorf("%s was evicted", name)
		}
	}
}

func TestPodWithTwoBudgetsGetsARemedyAboutThem(t *testing.T) {
	t.Parallel()
	s := server(t)
	for _, name := range []string{"one", "two"} {
		s.Apply(t, fmt.Sprintf(`{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: %s}, spec: {maxUnavailable: 1, selector: {}}}`, name))
	}
	runPod(t, s, "web", "node-a", asksForRed+ownedBy("ReplicaSet", "web"), "", true)
	wantKept(t, startController(t, s, controller.Options{}), "if several PodDisruptionBudgets select the pod")
}
