// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"strings"
	"testing"

	"picot.dev/picot/test/guides"
)

// extra is the lab's part in following a page.
type extra struct {
	// like is the distribution that a new cluster imitates.
	like string
	// prepare provides the things that the page expects of its reader's site.
	prepare func(*cluster, *testing.T)
	// fault is a further state in which the page's check must fail.
	fault *fault
	// then runs after the page's check.
	then func(*cluster, *testing.T)
}

var extras = map[string]extra{
	guides.README:              {then: (*cluster).checkFirstPods},
	"platforms.md#k3s-and-k3d": {like: "k3s"},
	"install-without-helm.md":  {prepare: (*cluster).leavesNoTrace, then: (*cluster).upgradeWithManifests},
	"uninstall.md": {fault: &fault{
		cause:  helmUninstall + " --no-hooks",
		repair: helmInstall + " --wait --set image.repository=" + guides.Image,
		prints: `(?s)No resources found.*\nnode1 `, // only the Leases are left
	}},
	"install.md#attach-pods-through-multus":         {prepare: (*cluster).addMultus},
	"tenants.md#let-tenants-create-networks":        {then: (*cluster).checkTenantNetwork},
	"node-member.md":                                {then: (*cluster).checkNodeMember},
	"lan.md#connect-a-pod-to-your-lan":              {then: (*cluster).pingFromLAN},
	"lan.md#use-your-lans-dhcp-server":              {prepare: (*cluster).startDHCP},
	"router.md#reach-the-internet":                  {prepare: (*cluster).serveFileOutside},
	"tenants.md#build-subnets-with-internet-access": {prepare: (*cluster).serveFileOutside},
	"router.md#expose-a-vm-through-a-service": {prepare: runs(
		`kubectl run guest --image=busybox:1.35 --annotations='picot.dev/networks=[{"name": "office", "ips": ["10.30.0.9"]}]' \
			--annotations='k8s.v1.cni.cncf.io/networks=[{"name": "office", "ips": ["10.30.0.9"]}]' \
			-- nc -ll -p 22 -e echo SSH-2.0-stand-in
		kubectl wait --for=condition=Ready pod/guest --timeout=3m`,
		"kubectl delete pod guest --now",
	)},
	"load-balancer.md": {prepare: (*cluster).loadHAProxy, then: (*cluster).checkLoadBalancer},
	"router.md#use-a-dedicated-external-ip-address": {then: (*cluster).checkOutsideAddress},
	"sizing.md#size-a-large-cluster": {fault: &fault{
		cause:  "helm upgrade picot deploy/chart -n picot-system --reset-then-reuse-values --set resources.requests.cpu=1000",
		repair: "helm rollback picot -n picot-system --wait",
		prints: `timed out`, // the new agent stays Pending
	}},
	"operations.md#exclude-nodes": {prepare: runs(vacateNode2, returnToNode2)},
	// The revoked node would lose its pods. It registers again when it has restarted.
	"operations.md#replace-or-revoke-a-nodes-key": {prepare: runs(vacateNode2, `test/lab/cluster/cluster off node2
		timeout 240 sh -c 'while `+onControl+`ip link show node2; do sleep 1; done'
		test/lab/cluster/cluster on node2
		kubectl wait --for=create srv6node/node2 --timeout=3m`+returnToNode2)},
	"underlay.md#choose-the-uplink": {prepare: (*cluster).addSecondLink},
	"ovn-gateway.md#enable-the-ovn-gateway": {prepare: func(c *cluster, t *testing.T) {
		for _, node := range nodes {
			c.startOVN(t, node)
		}
	}},
}

const startTwoPods = `kubectl apply -f examples/two-pods.yaml
	kubectl wait --for=condition=Ready pod/first-a pod/first-b --timeout=3m`

// vacateNode2 moves the README's pods to node1, for the tasks that take node2 out of picot.
var vacateNode2 = "kubectl delete pod first-a first-b --now\n" + onlyNode1(startTwoPods)

// returnToNode2 moves first-b back, once node2 has an agent again.
const returnToNode2 = awaitHealth + "kubectl delete pod first-b --now\nkubectl cordon node1\n" + startTwoPods +
	"\nkubectl uncordon node1" + awaitHealth

// runs returns a function that runs one script at once, and the other when the test ends.
func runs(now, later string) func(*cluster, *testing.T) {
	return func(c *cluster, t *testing.T) {
		c.run(t, now)
		t.Cleanup(func() { c.run(t, later) })
	}
}

// checkFirstPods checks that the README's pods run on two nodes, and reach each other. The test keeps them, because a
// reader still has them when following the guides.
func (c *cluster) checkFirstPods(t *testing.T) {
	on := strings.Fields(c.run(t, "kubectl get pods first-a first-b -o jsonpath='{.items[*].spec.nodeName}'"))
	if on[0] == on[1] {
		t.Errorf("both pods are on %s", on[0])
	}
	c.run(t, `kubectl picot status --wait 2m
		kubectl exec first-a -- ping -c 3 $(kubectl get nep first-b.net1 -o jsonpath='{.spec.addresses[0]}')`)
}

// pingFromLAN checks that a host of the LAN finds and reaches the pod of lan.md#connect-a-pod-to-your-lan.
func (c *cluster) pingFromLAN(t *testing.T) {
	address := strings.TrimSpace(c.run(t, "kubectl get nep on-lan.net1 -o jsonpath='{.spec.addresses[0]}'"))
	c.on(t, "control", "ip neigh flush to "+address+"; ping -c1 -w60 "+address)
}

// addSecondLink connects the nodes by a further device, eth1, until the test ends.
func (c *cluster) addSecondLink(t *testing.T) {
	c.run(t, "ip link add eth1 netns "+c.namespaceOf(t, "node1")+" type veth peer name eth1 netns "+c.namespaceOf(t, "node2"))
	t.Cleanup(func() { c.on(t, "node1", "ip link delete eth1") })
	c.on(t, "node1", "ip address add 172.31.0.11/24 dev eth1 && ip link set eth1 up")
	c.on(t, "node2", "ip address add 172.31.0.12/24 dev eth1 && ip link set eth1 up")
}
