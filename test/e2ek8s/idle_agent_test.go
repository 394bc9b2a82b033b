// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/agent/lifecycle/supervise"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// An agent that stands by takes the node back from a deleted pod, as in a rollback. If a third pod is faster, it leaves the
// node to that one.
func TestStandbyReplacesOnlyADeletedPod(t *testing.T) {
	t.Parallel()
	c := kubelab.NewOn(t, lab.Options{}, apitest.Options{})
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, ""))
	a, b := c.NewPod(c.N1, "a"), c.NewPod(c.N1, "b")
	testkit.Must(t, c.N1.Controller.Launch(t.Context()))
	first := startAgentPod(c, c.N1, kubelab.Picot(), "--takeover")
	c.Reaches(a, b)
	second := startAgentPod(c, c.N1, kubelab.Picot(), "--takeover")
	first.wantStandby(c)
	logs := func(text string) {
		t.Helper()
		testkit.Until(t, "the log to say "+text, func() bool { return strings.Contains(c.N1.Log(), text) })
	}
	logs("idle until")

	// The running agent answers no hello while it is paused, so the standby finds the marker gone.
	resume := testkit.Pause(t, second.agent())
	unset, err := control.Leaving(c.N1.RunDir()).Set()
	testkit.Must(t, err)
	logs("this one starts again")
	unset()
	resume()
	logs("another agent has started meanwhile")
	second.wantCopies(c, "the standby's start", 2)

	unset, err = control.Leaving(c.N1.RunDir()).Set()
	testkit.Must(t, err)
	second.wantStandby(c)
	unset()
	first.wantCopies(c, "the deletion of the second pod", 2)
	c.Reaches(a, b)
}

// The test plays the kubelet and the DaemonSet controller.
func TestDeletedAgentOnAFullNodeEndsAtOnce(t *testing.T) {
	t.Parallel()
	c := kubelab.NewOn(t, lab.Options{}, apitest.Options{})
	c.StartAgents(0)
	c.SetAgentRunning(c.N1.Name)
	c.Server.Patch(t, "/api/v1/nodes/node1/status", `{"status": {"capacity": {"pods": "1"}, "allocatable": {"pods": "1"}}}`)
	c.Server.Delete(t, "/api/v1/namespaces/picot-system/pods/picot-agent-node1")
	ended := make(chan error, 1)
	go func() { ended <- supervise.AwaitSuccessor(t.Context(), c.N1.RunDir()) }()
	c.Server.Apply(t, `{apiVersion: v1, kind: Pod, metadata: {name: next, namespace: picot-system, labels: {app.kubernetes.io/name: picot-agent}},
  spec: {serviceAccountName: picot-agent, schedulingGates: [{name: picot.dev/room}], containers: [{name: c, image: none}],
    affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [
      {matchFields: [{key: metadata.name, operator: In, values: [node1]}]}]}}}}}`)
	created := time.Now()
	testkit.Must(t, <-ended)
	t.Logf("the hook ended %v after the successor was created", time.Since(created).Round(time.Millisecond))
	testkit.Until(t, "the agent to name its successor", func() bool {
		return regexp.MustCompile(`ends without a takeover.*successor\W+next`).MatchString(c.N1.Log())
	})
}
