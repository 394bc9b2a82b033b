// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// startWithPreviousImage returns a new cluster that also has the previous release's image, with the tag previous, and the
// checkout of that release, which PICOT_PREVIOUS_SOURCE names.
func startWithPreviousImage(t *testing.T) (c *cluster, previous string) {
	t.Helper()
	previous = os.Getenv("PICOT_PREVIOUS_SOURCE")
	if previous == "" {
		t.Skip("set PICOT_PREVIOUS_SOURCE to a checkout of the previous release")
	}
	c = startOn(t, "dual-stack")
	c.run(t, fmt.Sprintf(`go build -C %[1]s -o %[2]s/picot/ -ldflags='-linkmode=external -extldflags=-static' ./cmd/picot{,-cni,-controller,-gateway,-probe}
		scripts/pack-image %[2]s/image.tar picot.dev/picot:previous %[2]s/picot --file %[1]s/Dockerfile
		test/lab/cluster/cluster load %[2]s/image.tar`, previous, t.TempDir()))
	return c, previous
}

// A cluster of the previous release upgrades to this one and rolls back, with its objects and Helm values, and loses no
// ping, also if its nodes are full. A policy keeps its pod closed all the time.
func TestUpgradeFromThePreviousRelease(t *testing.T) {
	c, previous := startWithPreviousImage(t)
	c.run(t, fmt.Sprintf(`helm install picot %[1]s/deploy/chart -n picot-system --create-namespace --wait \
			--set image.tag=previous,settings.max-ports=300,multiNetworkPolicy.installCRD=true,resources.requests.cpu=400m
		kubectl apply -f %[1]s/deploy/demo.yaml
		kubectl rollout status deployment/picot-demo --timeout=3m`, previous))
	pods := c.pods(t)
	c.run(t, `kubectl apply -f - <<<'{"apiVersion": "k8s.cni.cncf.io/v1beta1", "kind": "MultiNetworkPolicy",
			"metadata": {"name": "closed", "annotations": {"k8s.v1.cni.cncf.io/policy-for": "red"}},
			"spec": {"podSelector": {"matchLabels": {"run": "closed"}}, "policyTypes": ["Ingress"]}}'
		kubectl run closed --image=busybox:1.35 --annotations=picot.dev/networks=red -- sleep 3600
		kubectl wait --for=condition=Ready pod/closed --timeout=2m
		kubectl exec closed -- ping -c 1 -W 10 `+pods[0].addresses["net1"][0])
	knocker := "kubectl exec " + pods[0].name + " -- "
	closed := c.run(t, "kubectl get nep closed.net1 -o jsonpath='{.spec.addresses[0]}'")
	c.await(t, "! "+knocker+"ping -c 1 -W 1 "+closed)
	c.run(t, knocker+"sh -c 'ping -i 0.05 "+closed+" >/tmp/closed 2>&1 </dev/null &'")

	const upgrade, rollBack = helmUpgrade + "--set image.tag=dev", "helm rollback picot -n picot-system"
	awaitImage := func(tag string) {
		c.run(t, agentsRolled)
		c.await(t, "! "+inSystem+"get pods -o jsonpath='{range .items[*]}{.spec.containers[0].image}{\"\\n\"}{end}' | grep -v :"+tag)
		c.run(t, "kubectl picot status --wait 2m; kubectl picot show status -o yaml | grep 'maxPorts: 300'")
	}
	rollOutTo := func(helm, tag string) {
		c.run(t, helm+" --wait --timeout 8m")
		awaitImage(tag)
	}
	// A field that only this release sets, such as a scheduling gate, must not outlive the rollback.
	const readPodSpecs = inSystem + "get daemonsets,deployments -o jsonpath='{range .items[*]}{.spec.template.spec}{\"\\n\"}{end}'"
	installed := c.run(t, readPodSpecs)
	waitsForRoom := func(helm string) {
		c.run(t, helm+"; "+inSystem+"rollout status deployment/picot-controller --timeout=3m")
		c.await(t, "(kubectl picot status 2>&1 || true)"+unwrap+" | grep 'lacks .* cpu'")
	}
	onFullNodes := func(do func()) {
		c.await(t, "! kubectl get pods -A | grep Terminating")
		for _, node := range nodes {
			c.fillNode(t, node)
		}
		do()
		c.run(t, "kubectl delete pod tenant-node1 tenant-node2 --now") // this fails if one was preempted
	}
	c.pingDuring(t, pods, func() {
		onFullNodes(func() {
			waitsForRoom(upgrade)
			rollOutTo(rollBack, "previous")
			waitsForRoom(upgrade)
		})
		awaitImage("dev")
		onFullNodes(func() { waitsForRoom(rollBack) })
		awaitImage("previous")
		if got := c.run(t, readPodSpecs); got != installed {
			t.Errorf("after the rollback, picot's pods have the specs\n%s\nwant those of the installation:\n%s", got, installed)
		}
		rollOutTo(upgrade, "dev")
	})
	c.run(t, knocker+"pidof ping; ! "+knocker+"grep seq= /tmp/closed")
	c.pingAllPairs(t, pods)
}

// Under Multus, an upgrade gives the existing Networks no definitions. After a rollback, pods keep the addresses that they
// chose and their traffic, and the generated definitions still attach new pods.
func TestUpgradeFromThePreviousReleaseUnderMultus(t *testing.T) {
	c, previous := startWithPreviousImage(t)
	c.run(t, fmt.Sprintf(`test/lab/cluster/cluster multus
		helm install picot %[1]s/deploy/chart -n picot-system --create-namespace --wait \
			--set image.tag=previous,cni.multus=true,multiNetworkPolicy.installCRD=true
		kubectl apply -f %[1]s/examples/tenant-networks.yaml -f %[1]s/examples/two-pods.yaml`, previous))
	const (
		inAcme      = "kubectl -n acme "
		definitions = "kubectl get network-attachment-definitions -A -o jsonpath='{.items[*].metadata.name}'"
		addresses   = inAcme + "get nep -o jsonpath='{.items[*].spec.addresses[*]}'"
	)
	c.run(t, helmUpgrade+"--set image.tag=dev --wait --timeout 8m; "+agentsRolled)
	c.run(t, "kubectl apply -f examples/tenant-subnets.yaml; "+inAcme+"rollout status deployment --timeout=4m")
	if got := c.run(t, definitions); got != "acme-2" {
		t.Errorf("the definitions are %q, want only that of acme-2", got)
	}
	chosen := c.run(t, addresses)
	db := strings.TrimSpace(c.run(t, addresses+` | grep -o '10\.200\.3\.[0-9]*'`))
	c.await(t, inAcme+"exec deployment/web -- ping -c 1 -W 1 -I net1 "+db)
	c.run(t, inAcme+"exec deployment/web -- sh -c 'ping -i 0.1 -I net1 "+db+" >/tmp/ping 2>&1 </dev/null &'")

	c.run(t, "helm rollback picot -n picot-system --wait --timeout 8m; "+agentsRolled)
	c.await(t, "! "+inSystem+"get pods -o jsonpath='{..image}' | grep :dev")
	if got := c.run(t, addresses); got != chosen {
		t.Errorf("after the rollback, the addresses are %s, want %s", got, chosen)
	}
	c.run(t, inAcme+"exec deployment/web -- ping -c 3 -W 5 -I net1 "+db)
	c.run(t, inAcme+"exec deployment/web -- killall -INT ping")
	c.await(t, inAcme+"exec deployment/web -- grep ' 0% packet loss' /tmp/ping")
	c.await(t, inAcme+"events | grep 'RequestIgnored.*allocate-from'")
	c.run(t, inAcme+"scale deployment/web --replicas=2; "+inAcme+"rollout status deployment/web --timeout=4m")
	c.run(t, "[ $("+inAcme+"get nep -o name | wc -l) = 3 ]")
}
