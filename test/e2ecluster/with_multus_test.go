// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
)

// With Multus, a pod gets the addresses, the MAC and the interface name that it requests, and the pod's network status
// lists these values. Forty pods reach each other, just as in the test without Multus.
func TestMultus(t *testing.T) {
	c := start(t)
	c.install(t)
	c.scale(t, 0, 0)
	c.installWithMultus(t)
	t.Cleanup(func() { c.try("kubectl delete --ignore-not-found -f test/e2ecluster/testdata/multus.yaml") })
	c.run(t, `kubectl apply -f test/e2ecluster/testdata/multus.yaml
		kubectl -n peers wait --for=condition=Ready pod/fixed pod/simple --timeout=3m`)

	type network struct {
		Name, Interface, MAC string
		IPs                  []string
	}
	status := func(pod string) network {
		var list []network
		text := c.run(t, "kubectl -n peers get pod "+pod+` -o jsonpath='{.metadata.annotations.k8s\.v1\.cni\.cncf\.io/network-status}'`)
		if err := json.Unmarshal([]byte(text), &list); err != nil || len(list) != 2 {
			t.Fatalf("networks of pod %s are %s (%v), want eth0 and another one", pod, text, err)
		}
		return list[1]
	}
	fixed, simple := status("fixed"), status("simple")
	if want := []string{"10.102.0.5", "fd00:102::5"}; fixed.Name != "peers/data" || fixed.Interface != "data0" || fixed.MAC != "02:00:00:00:00:05" || !slices.Equal(fixed.IPs, want) {
		t.Errorf("the pod named fixed does not have the requested settings: %+v", fixed)
	}
	endpoint := c.peers(t)["simple"][0].Spec
	if len(simple.IPs) != 2 || simple.Interface != "net1" || simple.MAC != string(endpoint.MAC) || simple.IPs[0] != string(endpoint.Addresses[0]) {
		t.Errorf("the pod named simple has the network status %+v, which differs from its endpoint %+v", simple, endpoint)
	}
	for _, ip := range fixed.IPs {
		if out := c.run(t, "kubectl -n peers exec -i simple -- /peer check <<<'net1 "+ip+" fixed'"); out != "asked 3\n" {
			t.Errorf("from pod simple: %s", out)
		}
	}
	c.run(t, "kubectl -n peers delete pod fixed simple")
	c.passesConnectivityTest(t)
	c.scale(t, 38, 2)
	c.checkPeers(t, 40)
	if n := strings.Count(c.run(t, "kubectl -n peers get pods -o yaml"), `"name": "peers/east"`); n != 40 {
		t.Errorf("Multus attached %d pods, want 40", n)
	}
	c.scale(t, 0, 0)
}

// installWithMultus installs Multus, and installs picot with the settings for Multus. Multus stays for the next test,
// except in a cluster that outlives the tests.
func (c *cluster) installWithMultus(t *testing.T) {
	t.Helper()
	c.run(t, c.applyWith("cni.multus=true")+`
		kubectl -n picot-system rollout status daemonset/picot-agent --timeout=5m
		for node in node1 node2; do
			timeout 120 test/lab/cluster/cluster exec $node sh -c 'while [ -e /etc/cni/net.d/00-picot.json ]; do sleep 0.2; done'
		done`)
	if c.run(t, "kubectl -n kube-system get daemonset kube-multus-ds --ignore-not-found") != "" {
		return
	}
	c.multus = true
	if c.running {
		t.Cleanup(func() { c.removeMultus(t) })
	}
	c.run(t, "test/lab/cluster/cluster multus")
}

// removeMultus removes a Multus that a test has installed. It then installs picot without Multus, and waits for its CNI
// configuration. The end of the rollout does not suffice, because a new pod writes that file only after the old pod has
// ended.
func (c *cluster) removeMultus(t *testing.T) {
	t.Helper()
	if !c.multus {
		return
	}
	c.multus = false
	c.try("kubectl delete -f " + c.dir() + "/multus.yaml")
	for _, node := range nodes {
		c.on(t, node, "rm -rf /etc/cni/net.d/*multus*")
	}
	c.run(t, "kubectl apply -f deploy/install.yaml")
	for _, node := range nodes {
		c.await(t, "test/lab/cluster/cluster exec "+node+" test -e /etc/cni/net.d/00-picot.json")
	}
}
