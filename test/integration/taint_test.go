// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/controller"
)

// addLabelledNode creates a node with one CPU, an operating system and these taints.
func (r *rolloutRig) addLabelledNode(name, system, taints string) {
	r.Apply(r.t, fmt.Sprintf(`{apiVersion: v1, kind: Node, metadata: {name: %s, labels: {kubernetes.io/os: %s, kubernetes.io/arch: amd64}},
  spec: {taints: [%s]}, status: {capacity: {cpu: 1, memory: 8Gi, pods: 110}}}`, name, system, taints))
}

func TestNewNodeIsTaintedBeforeItsAgentHasAPod(t *testing.T) {
	t.Parallel()
	r := newRolloutRig(t)
	r.Apply(t, apitest.Rendered(t, "daemonset.yaml"))
	const registered = "{key: " + wellknown.NewNodeTaint + ", effect: NoSchedule}"
	r.addLabelledNode("registered", "linux", registered)
	r.addLabelledNode("windows", "windows", registered)
	active := startController(t, r.Server, controller.Options{})
	r.untilTainted("windows", false)

	r.addLabelledNode("full", "linux", "")
	r.untilTainted("full", true)
	r.addWorkload("static", "full", "700m", "")
	r.addAgent("agent", "full")
	r.untilWaiting(active, "agent", "lacks")
	r.untilTainted("full", false)

	r.addLabelledNode("node", "linux", "")
	r.untilTainted("node", true)
	if !r.tainted("registered") {
		t.Error("a node has lost the taint that it registered with")
	}
	testkit.Must(t, r.c.DaemonSets(v1alpha1.SystemNamespace).Delete(ctx(), "picot-agent", metav1.DeleteOptions{}))
	r.untilTainted("node", false)
	r.untilTainted("registered", false)
}

// A cloud's controllers change the labels and taints of a node in its first seconds.
func TestTaintFollowsTheSelectorOfTheDaemonSet(t *testing.T) {
	t.Parallel()
	r := newRolloutRig(t)
	r.addLabelledNode("node", "linux", "")
	startController(t, r.Server, controller.Options{})
	r.Apply(t, strings.Replace(apitest.Rendered(t, "daemonset.yaml"), "kubernetes.io/os: linux", "pool: l2", 1))
	for range 2 {
		r.Patch(t, "/api/v1/nodes/node", `{"metadata": {"labels": {"pool": "l2"}}}`)
		r.untilTainted("node", true)
		r.Patch(t, "/api/v1/nodes/node", `{"metadata": {"labels": {"pool": null}}}`)
		r.untilTainted("node", false)
	}
}
