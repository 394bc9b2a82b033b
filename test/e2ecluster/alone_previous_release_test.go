// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"strings"
	"testing"
)

// loadPreviousRelease gives the nodes the image of the previous release, with the tag previous. It returns the directory
// with that release's files.
func (c *cluster) loadPreviousRelease(t *testing.T) (dir string) {
	t.Helper()
	c.run(t, "make -s previous-release")
	dir = strings.TrimSpace(c.run(t, "scripts/previous-release --cached"))
	c.run(t, fmt.Sprintf(`scripts/pack-image %[2]s/previous.tar picot.dev/picot:previous %[1]s/bin --file %[1]s/Dockerfile
		test/lab/cluster/cluster load %[2]s/previous.tar`, dir, c.files))
	return dir
}

// awaitImage waits until all pods in picot's namespace have the image with this tag.
func (c *cluster) awaitImage(t *testing.T, tag string) {
	t.Helper()
	c.run(t, agentsRolled)
	c.await(t, "! "+inSystem+`get pods -o jsonpath='{range .items[*]}{.spec.containers[0].image}{"\n"}{end}' | grep -v :`+tag)
}

// A cluster of the previous release upgrades to this one and rolls back, with its objects and Helm values, and loses no
// ping, also if its nodes are full. A policy keeps its pod closed all the time.
func TestUpgradeFromThePreviousRelease(t *testing.T) {
	c := startOn(t, "dual-stack")
	previous := c.loadPreviousRelease(t)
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
	awaitRollout := func(tag string) {
		c.awaitImage(t, tag)
		c.run(t, "kubectl picot status --wait 2m; kubectl picot show status -o yaml | grep 'maxPorts: 300'")
	}
	rollOutTo := func(helm, tag string) {
		c.run(t, helm+" --wait --timeout 8m")
		awaitRollout(tag)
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
		awaitRollout("dev")
		onFullNodes(func() { waitsForRoom(rollBack) })
		awaitRollout("previous")
		if got := c.run(t, readPodSpecs); got != installed {
			t.Errorf("after the rollback, picot's pods have the specs\n%s\nwant those of the installation:\n%s", got, installed)
		}
		rollOutTo(upgrade, "dev")
	})
	c.run(t, knocker+"pidof ping; ! "+knocker+"grep seq= /tmp/closed")
	c.pingAllPairs(t, pods)
}

// Under Multus, an upgrade and a rollback keep the pods' addresses and traffic, the generated definitions, and the routers
// of a Network with spec.nat. The definitions then still attach new pods.
func TestUpgradeFromThePreviousReleaseUnderMultus(t *testing.T) {
	c := startOn(t, "dual-stack")
	previous := c.loadPreviousRelease(t)
	c.explainNATFailure(t)
	const inAcme = "kubectl -n acme "
	c.run(t, fmt.Sprintf(`test/lab/cluster/cluster multus
		helm install picot %[1]s/deploy/chart -n picot-system --create-namespace --wait --timeout 8m \
			--set image.tag=previous,cni.multus=true,multiNetworkPolicy.installCRD=true,nat.enabled=true
		kubectl apply -f %[1]s/examples/tenant-networks.yaml -f %[1]s/examples/two-pods.yaml
		kubectl apply -f %[1]s/examples/tenant-subnets.yaml`, previous))
	c.run(t, natNetwork("online", "default", withNAT)+natIsReady("online")+inAcme+"rollout status deployment --timeout=4m\n"+
		inNAT+"wait --for=jsonpath={.status.readyReplicas}=2 replicaset/online --timeout=4m")
	const readState = `kubectl get network-attachment-definitions -A -o custom-columns=:metadata.name,:metadata.uid
		` + inAcme + `get nep -o custom-columns=:metadata.name,:spec.addresses
		` + inNAT + `get pods -o custom-columns=':metadata.name,:..restartCount'`
	installed := c.run(t, readState)
	db := strings.TrimSpace(c.run(t, inAcme+`get nep -o jsonpath='{.items[*].spec.addresses[*]}' | grep -o '10\.200\.3\.[0-9]*'`))
	c.await(t, inAcme+"exec deployment/web -- ping -c 1 -W 1 -I net1 "+db)
	c.run(t, inAcme+"exec deployment/web -- sh -c 'ping -i 0.1 -I net1 "+db+" >/tmp/ping 2>&1 </dev/null &'")

	for _, step := range []struct{ helm, tag string }{
		{helmUpgrade + "--set image.tag=dev", "dev"},
		{"helm rollback picot -n picot-system", "previous"},
	} {
		c.run(t, step.helm+" --wait --timeout 8m")
		c.awaitImage(t, step.tag)
		c.await(t, inNAT+"get replicaset online -o jsonpath='{..image}' | grep :"+step.tag)
		if now := c.run(t, readState); now != installed {
			t.Errorf("with the image %s, %v", step.tag, difference(installed, now))
		}
	}
	c.run(t, inAcme+"exec deployment/web -- ping -c 3 -W 5 -I net1 "+db)
	checkNoPingLost(t, pingReply.FindAllStringSubmatch(c.run(t, inAcme+"exec deployment/web -- cat /tmp/ping"), -1))
	c.run(t, inAcme+"scale deployment/web --replicas=2; "+inAcme+"rollout status deployment/web --timeout=4m")
	c.run(t, "[ $("+inAcme+"get nep -o name | wc -l) = 3 ]")
}
