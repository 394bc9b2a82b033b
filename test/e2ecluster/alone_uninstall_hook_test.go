// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"strings"
	"testing"
)

const (
	helmInstall   = "helm install picot deploy/chart -n picot-system --create-namespace"
	helmUninstall = "helm uninstall picot -n picot-system"
)

// helm uninstall alone removes picot, also from directories of another user. With a dead node or without its image it
// ends, and its advice works. Pods without picot start after each step.
func TestHelmUninstallIsTheWholeCommand(t *testing.T) {
	c := startOn(t, "dual-stack")
	for _, node := range nodes {
		c.on(t, node, "install -d -o 1234 -g 1234 -m 0755 /opt/cni/bin /etc/cni/net.d /run/picot /var/lib/picot")
	}
	up := nodes
	step := func(name string, do func()) {
		t.Log(name)
		do()
		c.startPlainPods(t, up)
	}
	const ping = "kubectl exec first-a -- ping -c 1 $(kubectl get nep first-b.net1 -o jsonpath='{.spec.addresses[0]}')"

	step("install", func() {
		c.followQuickStart(t)
		c.startShop(t)
	})
	step("uninstall", func() {
		if out := c.uninstallWith(t, helmUninstall, "left 2 Networks"); strings.Contains(out, "Validation failed") {
			t.Error("Helm printed a warning")
		}
		c.run(t, "kubectl delete namespace shop --timeout=2m")
		c.checkNoFinalizer(t)
		for _, node := range nodes {
			c.on(t, node, "! ("+listFiles+") | grep picot")
		}
	})
	step("install again", func() {
		c.run(t, helmInstall+" --wait")
		c.await(t, ping)
		c.run(t, "kubectl delete pod first-a first-b --timeout=2m")
		c.startShop(t)
	})
	step("upgrade to a plugin that does not start", func() {
		c.run(t, `dir=`+t.TempDir()+`
			cp -r `+c.files+`/picot $dir
			truncate -s 4096 $dir/picot/picot-cni
			scripts/pack-image $dir/image.tar picot.dev/picot:broken $dir/picot --file Dockerfile
			test/lab/cluster/cluster load $dir/image.tar
			helm upgrade picot deploy/chart -n picot-system --set image.tag=broken`)
		c.await(t, "kubectl -n picot-system events | grep 'Readiness probe failed.*does not start'")
		for _, node := range nodes {
			c.on(t, node, "cmp /opt/cni/bin/picot "+c.files+"/picot/picot-cni")
		}
	})
	step("uninstall with a dead node", func() {
		up = nodes[:1]
		c.run(t, "test/lab/cluster/cluster off node2")
		c.await(t, "kubectl get node node2 -o jsonpath={.spec.taints} | grep unreachable")
		c.uninstallWith(t, helmUninstall, "that are down: node2")
		c.checkNoFinalizer(t)
		// Kubernetes itself keeps the pods of a dead node, and so their namespace.
		c.run(t, "kubectl -n shop delete pod node2 --force; kubectl delete namespace shop --timeout=2m")
		c.checkNodesClean(t, "node1")
	})
	step("install with a dead node", func() {
		c.run(t, helmInstall)
		c.await(t, "test/lab/cluster/cluster exec node1 test -e /etc/cni/net.d/00-picot.json")
	})
	step("uninstall without the image", func() {
		c.run(t, "helm upgrade picot deploy/chart -n picot-system --set image.tag=missing")
		c.uninstallWith(t, "! "+helmUninstall+" --timeout 20s", "install and uninstall picot once more")
	})
	step("the node returns", func() {
		up = nodes
		c.run(t, "test/lab/cluster/cluster on node2; kubectl wait --for=condition=Ready node/node2 --timeout=2m")
	})
	step("follow the advice", func() {
		c.uninstallWith(t, helmInstall+"\n"+helmUninstall, "left 2 Networks")
		c.checkNodesClean(t, nodes...)
	})
}

// uninstallWith runs a script that uninstalls picot, and returns its output, which must contain want. No workload or
// role of picot may stay.
func (c *cluster) uninstallWith(t *testing.T, script, want string) string {
	t.Helper()
	out := c.run(t, script)
	t.Log(out)
	if !strings.Contains(out, want) {
		t.Errorf("the output lacks %q", want)
	}
	c.run(t, "! kubectl -n picot-system get daemonsets,jobs,configmaps,roles,clusterroles -o name | grep picot")
	return out
}

func (c *cluster) checkNoFinalizer(t *testing.T) {
	t.Helper()
	if left := c.run(t, "kubectl get pnet,nep -A -o jsonpath={.items[*].metadata.finalizers}"); left != "" {
		t.Errorf("finalizers are left: %s", left)
	}
}

// startShop creates the namespace and the Network "shop", and starts one member on each node.
func (c *cluster) startShop(t *testing.T) {
	t.Helper()
	c.run(t, `kubectl create namespace shop
		kubectl apply -f - <<<'{"apiVersion": "picot.dev/v1alpha1", "kind": "Network", "metadata": {"name": "shop"},
			"spec": {"namespaceSelector": {}, "prefixes": ["10.9.0.0/24"]}}'
		kubectl -n shop wait --for=create serviceaccount/default`)
	for _, node := range nodes {
		c.run(t, "kubectl -n shop run --annotations=picot.dev/networks=shop "+sleeperOn(node))
	}
	c.run(t, "kubectl -n shop wait --for=condition=Ready pods --all --timeout=2m")
	c.await(t, "kubectl -n shop exec node1 -- ping -c 1 $(kubectl -n shop get nep node2.net1 -o jsonpath='{.spec.addresses[0]}')")
}

// startPlainPods starts and deletes a pod without picot's networks on each of these nodes.
func (c *cluster) startPlainPods(t *testing.T, names []string) {
	t.Helper()
	for _, node := range names {
		c.run(t, "kubectl run --labels=app=plain "+sleeperOn(node))
	}
	c.run(t, `kubectl wait --for=condition=Ready pods -l app=plain --timeout=2m
		kubectl delete pods -l app=plain --timeout=2m`)
}

// sleeperOn returns the arguments of kubectl run for an idle pod with the name of its node.
func sleeperOn(node string) string {
	return node + ` --image=busybox:1.35 --overrides='{"spec": {"nodeName": "` + node + `", "terminationGracePeriodSeconds": 1}}' -- sleep 3600`
}
