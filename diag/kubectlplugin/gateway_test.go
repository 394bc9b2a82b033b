// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
)

func TestStatusReportsEachFaultOfAGatewayOnce(t *testing.T) {
	down := finding.List{{Code: finding.GatewayDatabaseDown, Object: finding.Node("node1"), Severity: finding.Problem, Cause: "no database"}}
	ready := readyAgent("old", "node1")
	unready := pod("new", "node1", corev1.PodRunning, "")
	creating := pod("new", "node1", corev1.PodPending, "ContainerCreating")
	creating.Spec.Volumes = []corev1.Volume{{Name: "openvswitch"}}
	probe := warning("Pod", "new", "Unhealthy", "Readiness probe failed: no database")
	for name, x := range map[string]struct {
		pods    []corev1.Pod
		event   corev1.Event
		ofAgent finding.List
		want    string
	}{
		"ready": {pods: []corev1.Pod{ready}, want: `OVN gateways: 1, 1 ready\n$`},
		"no Open vSwitch": {
			pods:  []corev1.Pod{creating},
			event: warning("Pod", "new", "FailedMount", `MountVolume.SetUp failed for volume "openvswitch" : hostPath type check failed`),
			want:  `1, 0 ready\n\nproblems:\n  Node node1: .*\[GatewayNotReady\] => start Open vSwitch.*\n$`,
		},
		"the agent has the cause": {[]corev1.Pod{unready}, probe, down, `problems:\n.*\[GatewayDatabaseDown\]\n$`},
		"the agent of another node has a cause": {
			[]corev1.Pod{pod("new", "node2", corev1.PodRunning, "")}, probe, down, `Node node2: .*no database.*\[GatewayNotReady\]`,
		},
		"a rollout waits": {[]corev1.Pod{ready, unready}, probe, nil, `1, 1 ready\n\nproblems:\n.*no database.*\[GatewayNotReady\] => .*\n$`},
	} {
		t.Run(name, func(t *testing.T) {
			summary, err := json.Marshal(status.Summary{Ready: true, Findings: x.ofAgent})
			testkit.Must(t, err)
			f := facts{answers: []answer{{node: "node1", out: summary}}, gatewayPods: x.pods, warnings: warnings{x.event}}
			var out strings.Builder
			testkit.Must(t, f.report().print(&out))
			wantMatch(t, testkit.Unwrap(out.String()), x.want)
		})
	}
}

func TestStatusWorksWithOnlyTheGateway(t *testing.T) {
	s := apitest.Start(t, apitest.Options{Bare: true})
	printed := func(args ...string) string {
		var out strings.Builder
		cmd := Command()
		cmd.SetArgs(append(args, "--kubeconfig", s.Kubeconfig))
		cmd.SetOut(&out)
		err := cmd.ExecuteContext(t.Context())
		return fmt.Sprint(out.String(), err)
	}
	const binding = `{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: %s},
  roleRef: {kind: ClusterRole, name: %[1]s}, subjects: [{kind: ServiceAccount, name: %[1]s, namespace: default}]}`
	s.Apply(t, fmt.Sprintf(binding, gatewayName))
	wantMatch(t, printed("status"), "name=picot-gateway .*kubectl -n default describe daemonsets")

	s.Apply(t, `{apiVersion: v1, kind: Pod, metadata: {name: g, labels: {app.kubernetes.io/name: picot-gateway}},
  spec: {nodeName: node1, containers: [{name: gateway, image: i}]}}`)
	wantMatch(t, printed("status"), `^OVN gateways: 1, 0 ready\n\nproblems:\n.*pod g is Pending.*\n +=> .*\n`+ErrReported.Error())
	wantMatch(t, printed("show", "gateway"), "== node1\nerror: pod g is Pending")
	wantMatch(t, printed("show", "ports"), "only the OVN gateway is installed")

	s.Patch(t, "/api/v1/namespaces/default/pods/g/status", `{"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}`)
	wantMatch(t, printed("status", "--wait", "1h"), `^OVN gateways: 1, 1 ready\n<nil>$`)

	// A ready gateway does not hide that installed agents have no pods.
	s.Apply(t, fmt.Sprintf(binding, "picot-agent"))
	wantMatch(t, printed("status"), "name=picot-agent .*describe daemonsets")
}
