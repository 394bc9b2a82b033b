// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"testing"
)

// A deleted agent forwards until its successor has taken over. The guides' recipes that delete its pod to force a
// change still work, and a pod without a successor ends too.
func TestDeletedAgentHandsOver(t *testing.T) {
	c := startOn(t, "dual-stack")
	// The default never gives nine workers.
	c.run(t, helmInstall+` --wait --set multiNetworkPolicy.installCRD=true,settings.workers=9
		kubectl apply -f deploy/demo.yaml
		kubectl rollout status deployment/picot-demo --timeout=3m`)
	pods := c.pods(t)
	node := pods[0].node
	onNode := agentPods + "--field-selector spec.nodeName=" + node
	deleteAgent := inSystem + "delete" + onNode + "\n"

	t.Log("ten deletions")
	wantConnectionLasts := c.connectThroughPolicy(t, pods[0])
	c.pingDuring(t, pods, func() {
		for range 10 {
			c.run(t, deleteAgent)
		}
		c.run(t, agentsRolled)
	})
	wantConnectionLasts()
	c.run(t, `test -z "$(`+inSystem+`get events --field-selector reason=FailedPreStopHook -o name)"`)

	t.Log("a rollback while the new agent is on trial")
	c.pingDuring(t, pods, func() {
		c.run(t, inSystem+`patch daemonset picot-agent -p '{"spec":{"minReadySeconds":600}}'
			`+inSystem+"rollout restart daemonset/picot-agent")
		c.await(t, inSystem+"logs -l app.kubernetes.io/name=picot-agent -c agent --tail=-1 --ignore-errors | grep 'idle until'")
		c.run(t, inSystem+"rollout undo daemonset/picot-agent; "+inSystem+`patch daemonset picot-agent -p '{"spec":{"minReadySeconds":0}}'`)
		c.await(t, `[ "$(`+inSystem+"get"+agentPods+`-o name | wc -l)" = 2 ]`)
	})

	t.Log("workers")
	c.run(t, helmUpgrade+"--wait --set settings.workers=null; "+agentsRolled+"; kubectl picot status --wait 2m")
	keepsWorkers := "kubectl picot show status -o yaml --nodes " + node + " | grep WorkersKept"
	c.await(t, keepsWorkers)
	c.run(t, deleteAgent+agentsRolled+"; kubectl picot status --wait 2m")
	if kept := c.try(keepsWorkers); kept != "" {
		t.Errorf("after the deletion: %s", kept)
	}

	t.Log("a new key")
	readKey := "kubectl get srv6node " + node + " -o jsonpath='{.status.receives.publicKey}'"
	oldKey := c.run(t, readKey)
	c.on(t, node, "rm /var/lib/picot/"+node+".key")
	c.run(t, deleteAgent+"kubectl picot status --wait 3m")
	if c.run(t, readKey) == oldKey {
		t.Error("the node still has its old key")
	}
	c.pingAllPairs(t, pods)

	t.Log("a node leaves the selector")
	c.run(t, "kubectl label nodes --all picot=enabled; kubectl label node "+node+" picot-; "+helmUpgrade+"--set nodeSelector.picot=enabled")
	c.run(t, inSystem+"wait --for=delete"+onNode+" --timeout=2m")
}

// connectThroughPolicy connects from a pod to a new one on the other node, whose policy lets it only answer. The
// returned function checks that this connection still carries data in both directions.
func (c *cluster) connectThroughPolicy(t *testing.T, client pod) (wantLasts func()) {
	t.Helper()
	other := map[string]string{"node1": "node2", "node2": "node1"}[client.node]
	c.run(t, `kubectl apply -f - <<<'{"apiVersion": "k8s.cni.cncf.io/v1beta1", "kind": "MultiNetworkPolicy",
			"metadata": {"name": "answers", "annotations": {"k8s.v1.cni.cncf.io/policy-for": "red"}},
			"spec": {"podSelector": {"matchLabels": {"run": "answers"}}, "policyTypes": ["Egress"]}}'
		kubectl apply -f - <<<'{"apiVersion": "k8s.cni.cncf.io/v1beta1", "kind": "MultiNetworkPolicy",
			"metadata": {"name": "asks", "annotations": {"k8s.v1.cni.cncf.io/policy-for": "red"}},
			"spec": {"podSelector": {"matchLabels": {"app": "picot-demo"}}, "policyTypes": ["Ingress"],
				"ingress": [{"from": [{"podSelector": {"matchLabels": {"app": "picot-demo"}}}]}]}}'
		kubectl run answers --image=busybox:1.35 --annotations=picot.dev/networks=red --restart=Never \
			--overrides='{"spec": {"nodeName": "`+other+`"}}' -- nc -l -p 7 -e cat
		kubectl wait --for=condition=Ready pod/answers --timeout=2m`)
	server := c.run(t, "kubectl get nep answers.net1 -o jsonpath='{.spec.addresses[0]}'")
	inClient := "kubectl exec " + client.name + " -- sh -c "
	c.await(t, "kubectl exec answers -- netstat -ltn | grep ':7 '")
	c.run(t, inClient+fmt.Sprintf("'(while echo line; do sleep 0.1; done | nc %s 7) >/tmp/echoed 2>&1 </dev/null &'", server))
	wantLasts = func() {
		t.Helper()
		c.await(t, inClient+`'before=$(grep -c line /tmp/echoed); sleep 1; [ $(grep -c line /tmp/echoed) -gt $before ]'`)
	}
	wantLasts()
	return wantLasts
}
