// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import "testing"

// The order of creation and deletion does not matter. The test creates a Deployment with a fixed address before it
// creates the Network. It then rolls the Deployment out, deletes the Network, and deletes the Deployment last.
func TestDeploymentAndItsNetworkInAnyOrder(t *testing.T) {
	c := startSideBySide(t)
	defer c.try("kubectl delete --ignore-not-found network/fixed deployment/fixed --timeout=2m")
	c.run(t, `kubectl apply -f - <<<'{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "fixed"}, "spec": {
			"selector": {"matchLabels": {"app": "fixed"}}, "template": {
			"metadata": {"labels": {"app": "fixed"}, "annotations": {"picot.dev/networks": "[{\"name\": \"fixed\", \"ips\": [\"10.32.0.5\"]}]"}},
			"spec": {"terminationGracePeriodSeconds": 1, "containers": [{"name": "c", "image": "busybox:1.35", "command": ["sleep", "3600"]}]}}}}'
		kubectl apply -f - <<<'{"apiVersion": "picot.dev/v1alpha1", "kind": "Network", "metadata": {"name": "fixed"},
			"spec": {"namespaceSelector": {}, "prefixes": ["10.32.0.0/24"]}}'
		kubectl rollout status deployment/fixed --timeout=3m
		kubectl rollout restart deployment/fixed`)
	c.await(t, "kubectl events | grep 'give Deployment fixed the strategy Recreate'")
	c.run(t, `kubectl patch deployment fixed --type=merge -p '{"spec": {"strategy": {"type": "Recreate", "rollingUpdate": null}}}'
		kubectl rollout status deployment/fixed --timeout=3m
		kubectl wait --for=jsonpath={.metadata.finalizers} network/fixed --timeout=1m
		kubectl delete network fixed --wait=false
		kubectl wait --for=condition=Ready=False network/fixed --timeout=1m
		kubectl delete deployment fixed
		kubectl wait --for=delete network/fixed --timeout=2m`)
}
