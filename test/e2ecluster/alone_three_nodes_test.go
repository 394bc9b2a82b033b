// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// In a cluster of three nodes, the pods of each node resolve the names of Services and reach the pods of both other
// nodes. When the node of a router loses power, the other two keep working, and so does routing.
func TestThreeNodes(t *testing.T) {
	t.Setenv("PICOT_CLUSTER_NODES", "3")
	c := startOn(t, "dual-stack")
	c.run(t, `kubectl apply -f deploy/data.yaml -f deploy/install.yaml
		kubectl -n picot-system wait --for=jsonpath='{.status.numberReady}'=3 daemonset/picot-agent --timeout=5m
		kubectl apply -f - <<<'{"apiVersion": "picot.dev/v1alpha1", "kind": "Network", "metadata": {"name": "trio"},
			"spec": {"namespaceSelector": {}, "prefixes": ["10.33.0.0/24"]}}'
		kubectl wait --for=condition=Ready network/trio --timeout=2m
		for node in node1 node2 node3; do
			kubectl run $node --image=busybox:1.35 --annotations=picot.dev/networks=trio \
				--overrides='{"spec": {"nodeName": "'$node'"}}' -- sleep 3600
		done
		kubectl wait --for=condition=Ready pods --all --timeout=3m`)
	// Each pod has the name of its node.
	check := func(pods ...string) {
		t.Helper()
		addresses := c.run(t, fmt.Sprintf(`kubectl get pods {%[1]s} -o jsonpath='{..podIP} '
			kubectl get networkendpoints {%[1]s}.net1 -o jsonpath='{..spec.addresses[0]}'`, strings.Join(pods, ",")))
		if len(strings.Fields(addresses)) != 2*len(pods) {
			t.Fatalf("the pods %v have the addresses %q, want two each", pods, addresses)
		}
		for _, pod := range pods {
			c.resolvesServices(t, pod)
			c.run(t, fmt.Sprintf("kubectl exec %s -- sh -ec 'for a in %s; do ping -c 1 -W 10 $a; done'", pod, addresses))
		}
	}
	all := c.nodeNames()
	check(all...)
	dead := c.cutActiveRouter(t)
	check(slices.DeleteFunc(all, func(node string) bool { return node == dead })...)
}

// resolvesServices checks that a pod of the namespace default resolves a Service's name with the pod's own resolv.conf.
func (c *cluster) resolvesServices(t *testing.T, pod string) {
	t.Helper()
	c.await(t, "kubectl exec "+pod+` -- nslookup -type=a kubernetes.default.svc.cluster.local | grep -x 'Address: 10\.96\.0\.1'`)
}
