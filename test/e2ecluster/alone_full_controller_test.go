// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import "testing"

// The controller and picot-names start and roll out on a node without any free CPU or memory, for which other pods wait.
// The controller also removes gates while other pods use all CPU time.
func TestControllerNeverWaitsForRoom(t *testing.T) {
	t.Setenv("PICOT_CLUSTER_NODES", "1")
	c := startOn(t, "dual-stack")
	const rolled = inSystem + "rollout status deployments --timeout=3m"
	// The LimitRange would give requests to a pod that omits them, and the quota would refuse such a pod.
	c.run(t, `kubectl create namespace picot-system
		`+inSystem+`create quota requests --hard=requests.cpu=100,requests.memory=100Gi
		`+inSystem+`create -f - <<<'{"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "defaults"},
			"spec": {"limits": [{"type": "Container", "defaultRequest": {"cpu": "5m", "memory": "20Mi"}}]}}'`)
	c.fill(t, "cpu", "cpu", "0")
	c.fill(t, "memory", "memory", "0")
	c.run(t, requestingPod("needs-cpu", "cpu", "10m", "")+requestingPod("needs-memory", "memory", "100Mi", ""))

	c.run(t, helmInstall+" --set names.enabled=true; "+rolled)
	c.run(t, inSystem+"rollout restart deployments; "+rolled)
	c.run(t, "kubectl get pods cpu memory; kubectl delete pods needs-cpu needs-memory cpu memory; "+agentsRolled)

	c.run(t, inSystem+"delete deployment picot-names --cascade=foreground")
	c.fill(t, "busy", "cpu", "0")
	c.run(t, `kubectl exec busy -- sh -c 'for i in $(seq $((2 * $(nproc)))); do timeout 300 sh -c "while :; do :; done" >/dev/null 2>&1 & done'
		`+inSystem+"delete"+agentPods+"--force")
	c.await(t, inSystem+"get"+agentPods+"--field-selector spec.nodeName=node1 | grep picot-agent")
	c.run(t, "kubectl delete pod busy")
}
