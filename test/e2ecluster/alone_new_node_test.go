// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"testing"

	"picot.dev/picot/k8s/api/wellknown"
)

// hasTaint returns a script that succeeds if a node has the taint of new nodes.
func hasTaint(node string) string {
	return "kubectl get node " + node + " -o jsonpath={.spec.taints} | grep " + wellknown.NewNodeTaint
}

// Pods that wait for a new node start with their Network, although the node is ready before its agent has a pod, and gets
// picot's image long after theirs.
func TestPodsOnANewNodeStartWithTheirNetwork(t *testing.T) {
	c := startOn(t, "dual-stack")
	c.run(t, fmt.Sprintf(`test/lab/cluster/cluster off node2; kubectl delete node node2; rm -rf %s/node2
		%s --set controller.replacePods=false; kubectl -n picot-system wait --for=create daemonset/picot-agent; %s
		%s
		kubectl -n picot-system rollout status deployment/picot-controller --timeout=3m
		kubectl -n picot-system create quota no-pods --hard=pods=0
		kubectl -n picot-system wait --for=jsonpath={.status.hard.pods}=0 quota/no-pods --timeout=2m
		test/lab/cluster/cluster on node2`, c.dir(), helmInstall, agentsRolled, plainNetwork))
	c.await(t, "kubectl wait --for=condition=Ready node/node2")
	c.await(t, hasTaint("node2"))
	c.run(t, `kubectl create deployment waiting --image=busybox:1.35 --replicas=0 -- sleep 3600
		kubectl patch deployment waiting -p '{"spec": {"replicas": 3, "template": {
			"metadata": {"annotations": {"picot.dev/networks": "red"}}, "spec": {"nodeSelector": {"kubernetes.io/hostname": "node2"}}}}}'`)
	c.await(t, "[ $(kubectl get pods -l app=waiting -o jsonpath={..reason} | grep -o Unschedulable | wc -l) = 3 ]")
	// The annotation ends the DaemonSet controller's backoff.
	c.run(t, inSystem+"delete quota no-pods; "+inSystem+"annotate daemonset/picot-agent example.com/retry=now")
	c.await(t, "test/lab/cluster/cluster load "+c.dir()+"/busybox.tar")
	c.await(t, inSystem+"get"+agentPods+"--field-selector spec.nodeName=node2 | grep ImagePullBackOff")
	c.run(t, "test/lab/cluster/cluster load "+c.files+`/dev.tar
		kubectl rollout status deployment/waiting --timeout=4m
		for pod in $(kubectl get pods -l app=waiting -o name); do kubectl exec $pod -- ip link show net1; done
		! `+hasTaint("node2"))
}

// If the plugin is never installed, the taint of a cluster's only node still ends: when the controller is scaled to zero,
// after five minutes, and with the uninstall.
func TestNoNodeStaysTainted(t *testing.T) {
	t.Setenv("PICOT_CLUSTER_NODES", "1")
	c := startOn(t, "dual-stack")
	// The agent's pod does not start without the directory of the CNI configuration.
	const install = helmInstall + " --set cni.confDir=/etc/missing,tolerations=null"
	untainted := "! " + hasTaint("node1")

	c.run(t, install)
	c.await(t, hasTaint("node1"))
	c.run(t, inSystem+"scale deployment/picot-controller --replicas=0")
	c.await(t, untainted)
	c.run(t, inSystem+"scale deployment/picot-controller --replicas=2")
	c.await(t, hasTaint("node1"))

	c.run(t, inSystem+"delete"+controllerPods+"--force; "+inSystem+"rollout status deployment/picot-controller --timeout=3m")
	c.run(t, `kubectl run plain --image=busybox:1.35 -- sleep 3600
		kubectl wait --for=condition=Ready pod/plain --timeout=7m; `+untainted)

	// The cleanup removes a taint that a killed controller has left.
	c.run(t, inSystem+"scale deployment/picot-controller --replicas=0; "+inSystem+"wait --for=delete"+controllerPods+`--timeout=2m
		kubectl taint node node1 `+wellknown.NewNodeTaint+":NoSchedule")
	c.on(t, "node1", "mkdir /etc/missing")
	c.uninstallWith(t, helmUninstall, "1 taints of new Nodes")
	c.run(t, untainted)
}
