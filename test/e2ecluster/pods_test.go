// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// slowPod is a script that creates a Deployment in the network west. The Deployment's pod ignores SIGTERM, so the pod
// runs until its grace period ends.
const slowPod = `kubectl create namespace %[1]s
	kubectl -n %[1]s wait --for=create serviceaccount/default
	kubectl -n %[1]s apply -f - <<<'{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "slow"}, "spec": {
		"selector": {"matchLabels": {"app": "slow"}},
		"template": {"metadata": {"labels": {"app": "slow"}, "annotations": {"picot.dev/networks": "west"}}, "spec": {
			"nodeName": "%[2]s", "terminationGracePeriodSeconds": 300,
			"containers": [{"name": "c", "image": "busybox:1.35", "command": ["sh", "-c", "until [ -e /tmp/end ]; do sleep 1; done"]}]}}}}'
	`

// A pod keeps its network until the pod has ended, even during a foreground deletion or the deletion of the pod's
// namespace. The deletion then completes.
func TestDeletionKeepsTheNetworkForTheGracePeriod(t *testing.T) {
	c := startSideBySide(t)
	defer c.try("kubectl delete --ignore-not-found namespace watcher foreground whole --wait=false; for n in watcher foreground whole; do kubectl -n $n delete pods --all --force; done")
	pods := map[string]string{"watcher": "node1", "foreground": "node2", "whole": "node2"}
	address := map[string]string{}
	for namespace, node := range pods {
		c.run(t, fmt.Sprintf(slowPod, namespace, node))
	}
	for namespace := range pods {
		c.run(t, "kubectl -n "+namespace+" rollout status deployment/slow --timeout=3m")
		address[namespace] = c.run(t, "kubectl -n "+namespace+" get nep -o jsonpath='{.items[0].spec.addresses[0]}'")
		c.run(t, fmt.Sprintf(`timeout 60 bash -c 'until kubectl -n %s get pods -o yaml | grep -A1 network-status | grep -F %s; do sleep 1; done'`, namespace, address[namespace]))
	}
	// Wait until Kubernetes' garbage collector knows picot's CRDs, which takes up to 30 s. The test detects that moment
	// with an endpoint whose owner does not exist: the garbage collector then deletes this endpoint.
	c.run(t, `kubectl -n watcher create -f - <<<'{"apiVersion": "picot.dev/v1alpha1", "kind": "NetworkEndpoint", "spec": {"network": "west", "nodeName": "node1"},
			"metadata": {"name": "garbage", "ownerReferences": [{"apiVersion": "v1", "kind": "Pod", "name": "none", "uid": "none"}]}}'
		timeout 120 bash -c 'while kubectl -n watcher get nep garbage; do sleep 1; done'`)
	c.run(t, `kubectl -n foreground delete deployment slow --cascade=foreground --wait=false
		kubectl delete namespace whole --wait=false
		timeout 60 bash -c 'until kubectl -n foreground get nep -o yaml | grep deletionTimestamp; do sleep 0.2; done'
		timeout 120 bash -c 'until kubectl -n whole get pods | grep Terminating; do sleep 0.2; done'`)
	for _, namespace := range []string{"foreground", "whole"} {
		if out := c.try("kubectl -n watcher exec deployment/slow -- ping -c 10 " + address[namespace]); !strings.Contains(out, " 0% packet loss") {
			t.Errorf("the terminating pod in the namespace %s lost pings:\n%s", namespace, out)
		}
	}
	c.run(t, `for n in watcher foreground whole; do kubectl -n $n exec $(kubectl -n $n get pods -o name) -- touch /tmp/end; done
		kubectl -n foreground wait --for=delete deployment/slow --timeout=2m
		timeout 120 bash -c 'while kubectl get nep,fdb,neigh -A -o yaml | grep -E "namespace: (foreground|whole)"; do sleep 1; done'
		kubectl wait --for=delete namespace/whole --timeout=3m`)
}

// If a pod starts on a node that does not have picot's CNI files yet, picot reports that pod once the agent runs. It
// replaces the pods of a Deployment, so that each has its interface within a minute.
func TestPodThatStartedBeforeTheCNIFiles(t *testing.T) {
	c := start(t)
	c.install(t)
	c.scale(t, 0, 0)
	const resume = `kubectl -n picot-system patch daemonset picot-agent --type=merge -p '{"spec": {"template": {"spec": {"nodeSelector": {"no": null}}}}}'
		kubectl -n picot-system rollout status daemonset/picot-agent --timeout=5m`
	defer c.try("kubectl -n peers delete pod/early deployment/waiting --now --ignore-not-found\n" + resume)
	c.run(t, `kubectl -n picot-system patch daemonset picot-agent -p '{"spec": {"template": {"spec": {"nodeSelector": {"no": "node"}}}}}'
		kubectl -n picot-system wait --for=delete pods -l app.kubernetes.io/name=picot-agent --timeout=3m`)
	c.on(t, "node2", "rm -f /etc/cni/net.d/*picot* /opt/cni/bin/picot")
	c.run(t, `kubectl -n peers run early --image=busybox:1.35 --annotations=picot.dev/networks=west --overrides='{"spec": {"nodeName": "node2"}}' -- sleep 1000
		kubectl -n peers wait --for=condition=Ready pod/early --timeout=3m
		test -z "$(kubectl -n peers exec early -- ip link | grep net1)"
		kubectl -n peers apply -f - <<<'{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "waiting"}, "spec": {
			"replicas": 3, "selector": {"matchLabels": {"app": "waiting"}},
			"template": {"metadata": {"labels": {"app": "waiting"}, "annotations": {"picot.dev/networks": "west"}}, "spec": {
				"nodeName": "node2", "terminationGracePeriodSeconds": 1,
				"containers": [{"name": "c", "image": "busybox:1.35", "command": ["sleep", "1000"]}]}}}}'
		kubectl -n peers rollout status deployment/waiting --timeout=3m
		test -z "$(kubectl -n peers exec deployment/waiting -- ip link | grep net1)"
		`+resume)
	began := time.Now()
	c.run(t, `timeout 60 bash -c 'until [ "$(for p in $(kubectl -n peers get pods -l app=waiting -o name); do
			kubectl -n peers exec $p -- ip -o link show net1; done | wc -l)" = 3 ]; do sleep 1; done'`)
	c.run(t, `timeout 120 bash -c 'until kubectl -n peers events --for pod/early | grep "NetworkInterfaceMissing.*no interface net1 in Network west"; do sleep 1; done'`)
	t.Logf("replaced and reported %v after the agents were ready", time.Since(began))
	c.await(t, "(kubectl picot status || true) | grep 'Pod peers/early: no interface net1'")
	c.run(t, `kubectl -n peers delete pod early --now
		timeout 120 bash -c 'while kubectl picot status | grep peers/early; do sleep 1; done'`)
}
