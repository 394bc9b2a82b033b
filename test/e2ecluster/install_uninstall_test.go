// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"picot.dev/picot/k8s/api/v1alpha1"
)

// Invalid settings and objects cause no packet loss. An uninstall under traffic that deletes the data before the cleanup
// leaves nothing. Pods without picot's networks can start throughout.
func TestInstallBreakUninstall(t *testing.T) {
	c := startWithoutPicot(t)
	defer c.keepStartingPlainPods(t)()
	c.install(t)
	c.scale(t, 2, 0)
	c.checkPeers(t, 2)

	stop := c.streamBetweenPeers(t)
	c.makeMistakes(t)
	if sent, arrived := stop(); sent == 0 || arrived != sent {
		t.Errorf("%d packets were sent during the mistakes, and %d arrived", sent, arrived)
	}

	// The packet stream ends with this subtest. Otherwise the stream's receiver would keep the pod's network namespace alive.
	t.Run("uninstall under traffic", func(t *testing.T) {
		c.streamBetweenPeers(t)
		cleanUp := blocksOf(t, "install-without-helm.md", "Uninstall")[1]
		c.run(t, "cd "+c.files+`
			kubectl delete -f install.yaml -f data.yaml --timeout=10m &
			kubectl wait --for=delete namespace/picot-system --timeout=5m
			`+cleanUp+"wait $!\n"+sectionsOf(t, "install-without-helm.md", "Delete the data"))
	})
	c.run(t, "kubectl delete namespace peers --timeout=5m")
	c.checkUninstalled(t)
}

// checkUninstalled fails the test if more of picot than its plugin stays in the API server or on a node.
func (c *cluster) checkUninstalled(t *testing.T) {
	t.Helper()
	c.await(t, "! kubectl get crds,namespaces,clusterroles,validatingadmissionpolicies -o name | grep picot")
	c.checkNodesClean(t, c.nodeNames()...)
}

// listFiles is a script that lists the places on a node where picot writes files. It omits the CNI plugin and its link,
// which an uninstall keeps.
const listFiles = `ls -d /run/picot /var/lib/picot /sys/fs/bpf/* 2>/dev/null
	ls -A /etc/cni/net.d 2>/dev/null
	ls -A /opt/cni/bin /usr/lib/cni /var/lib/rancher/k3s/data/cni 2>/dev/null | grep -vxF -e picot -e .picot-former-conf-dir
	`

// checkNodesClean fails the test if more of picot than its plugin stays on these nodes. Their pods with picot must have ended.
func (c *cluster) checkNodesClean(t *testing.T, names ...string) {
	t.Helper()
	for _, node := range names {
		// The kernel frees a deleted pod's network namespace, and with it the pod's veths, some time later.
		c.await(t, "! test/lab/cluster/cluster exec "+node+" ip link | grep picot")
		left := c.on(t, node, listFiles+"ip -d link; nft list tables")
		if strings.Contains(left, "picot") || strings.Contains(left, "prog/xdp") {
			t.Errorf("%s has files, devices, programs or nftables tables of picot:\n%s", node, left)
		}
	}
}

// makeMistakes applies one invalid setting or object of each kind. It checks that each mistake is refused or reported,
// and then corrects the mistake.
func (c *cluster) makeMistakes(t *testing.T) {
	t.Helper()
	const k = "kubectl -n picot-system "
	reported := func(text string) { c.await(t, "(kubectl picot status || true)"+unwrap+" | grep -e '"+text+"'") }
	refused := func(command, text string) {
		t.Helper()
		if out, err := c.command(command).CombinedOutput(); err == nil || !strings.Contains(string(out), text) {
			t.Errorf("%s: %v, want an error about %q:\n%s", command, err, text, out)
		}
	}

	c.run(t, rollOut("uplink: eht0"))
	c.awaitInNamedLog(t, "picot-agent", "--uplink eht0")

	const hosts = "fd00:30::/64" // this prefix contains the nodes' own addresses
	c.run(t, "kubectl annotate node node2 picot.dev/locator="+hosts)
	c.run(t, `kubectl patch srv6node node1 --type=merge -p '{"spec":{"locator":"`+hosts+`"}}'`)
	reported(hosts)
	c.on(t, "node1", "ping -c 1 -W 30 fd00:30::12")

	refused(`kubectl patch network east --type=merge -p '{"spec":{"gateway":{"addresses":["10.9.9.1"],"mac":"02:00:00:00:09:01"}}}'`, "prefix")
	c.run(t, "kubectl wait --for=condition=InUse network/east --timeout=3m")
	refused(`kubectl patch network east --type=merge -p '{"spec":{"prefixes":null,"gateway":null}}'`, "in use")
	c.run(t, `kubectl apply -f - <<<'{"apiVersion": "picot.dev/v1alpha1", "kind": "Network", "metadata": {"name": "hosts"},
			"spec": {"namespaceSelector": {}, "prefixes": ["172.30.0.0/24"]}}'
		kubectl wait --for=condition=Overlap network/hosts --timeout=3m
		kubectl delete network hosts`)
	refused(`test/lab/cluster/cluster exec node1 timeout 60 unshare --net env CNI_COMMAND=ADD CNI_CONTAINERID=self CNI_IFNAME=net1 \
		CNI_NETNS=/proc/1/ns/net CNI_PATH=/opt/cni/bin CNI_ARGS='K8S_POD_NAMESPACE=peers;K8S_POD_NAME=self' /opt/cni/bin/picot \
		<<<'{"cniVersion": "1.0.0", "name": "self", "type": "picot", "network": "west", "ipam": {"type": "picot"}}'`, "ipam.type")

	c.run(t, `kubectl annotate node node2 picot.dev/locator-
		`+rollOut(defaultSettings)+`
		`+k+`rollout status daemonset/picot-agent --timeout=5m`)
}

// await waits until a script succeeds.
func (c *cluster) await(t *testing.T, script string) {
	t.Helper()
	c.run(t, "until "+script+"; do [ $SECONDS -lt 240 ]; sleep 1; done")
}

// streamBetweenPeers sends 100 numbered packets per second between two pods on different nodes, until stop is called.
func (c *cluster) streamBetweenPeers(t *testing.T) (stop func() (sent, arrived int)) {
	t.Helper()
	var ends []v1alpha1.NetworkEndpoint
	for _, endpoints := range c.peers(t) {
		ends = append(ends, endpoints[0])
	}
	if ends[0].Spec.NodeName == ends[1].Spec.NodeName {
		t.Fatalf("both pods are on %s", ends[0].Spec.NodeName)
	}
	receiver := c.startCounter(t, ends[1])
	receiver.read(t, new(string))
	sender := c.startPeer(t, ends[0], fmt.Sprint("stream ", ends[1].Spec.Addresses[0], " 100"))
	return func() (sent, arrived int) {
		t.Helper()
		sender.Close()
		sender.read(t, &sent, new(int))
		receiver.Close()
		receiver.read(t, &arrived, new(int))
		t.Logf("%d packets sent, %d arrived", sent, arrived)
		return sent, arrived
	}
}

// keepStartingPlainPods repeatedly starts and deletes a pod without picot's networks on each node, until stop is
// called. Each pod must become ready.
func (c *cluster) keepStartingPlainPods(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var starters sync.WaitGroup
	for _, node := range c.nodeNames() {
		starters.Go(func() {
			n := 0
			for ; ctx.Err() == nil; n++ {
				out, err := c.command(fmt.Sprintf(`kubectl run %[1]s --image=busybox:1.35 --overrides='{"spec": {"nodeName": "%[2]s", "terminationGracePeriodSeconds": 1}}' -- sleep 600
					kubectl wait --for=condition=Ready pod/%[1]s --timeout=1m || { kubectl describe pod %[1]s; exit 1; }
					sleep 5 # leaves the two CPUs to the rest of the test
					kubectl delete pod %[1]s --timeout=1m`, fmt.Sprintf("plain-%s-%d", node, n), node)).CombinedOutput()
				if err != nil {
					t.Errorf("plain pod %d on %s: %v\n%s", n, node, err, out)
					return
				}
			}
			t.Logf("%d plain pods started and ended on %s", n, node)
		})
	}
	return func() {
		cancel()
		starters.Wait()
	}
}
