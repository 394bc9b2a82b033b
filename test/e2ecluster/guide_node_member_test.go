// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"strings"
	"testing"
)

// checkNodeMember checks that the firewall of node-member.md blocks each path that the page warns of, and that the
// node is a member again after a reboot.
func (c *cluster) checkNodeMember(t *testing.T) {
	// The lab's nodes have no systemd, so the test runs the unit's command.
	const startUnit = "$(sed -n s/^ExecStart=//p /etc/systemd/system/storage0.service)"
	const reachesServer = `timeout 3 bash -c "grep reachable </dev/tcp/10.50.0.100/2049"`
	c.run(t, "kubectl picot status --wait 2m")
	t.Cleanup(func() { c.run(t, "kubectl delete --now pod/intruder pod/neighbour service/neighbour") })
	// The default port security would drop most replies, and so hide whether a request has passed the firewall.
	c.run(t, `kubectl patch pnet storage --type=merge -p 'spec: {portSecurity: MAC}'`)
	c.run(t, `kubectl run intruder --image=busybox:1.35 --privileged --annotations=picot.dev/networks=storage \
			--annotations=k8s.v1.cni.cncf.io/networks=storage --overrides='{"spec": {"nodeName": "node1"}}' -- sleep 3600
		kubectl run neighbour --image=busybox:1.35 --overrides='{"spec": {"nodeName": "node2"}}' -- nc -ll -p 80 -e true
		kubectl expose pod neighbour --port=80 --type=NodePort
		kubectl wait --for=condition=Ready pod/intruder pod/neighbour --timeout=3m`)
	neighbour := strings.TrimSpace(c.run(t, "kubectl get pod neighbour -o jsonpath='{.status.podIP}'"))
	nodePort := strings.TrimSpace(c.run(t, "kubectl get service neighbour -o jsonpath='{.spec.ports[0].nodePort}'"))
	c.run(t, "for to in 172.30.0.12 "+neighbour+"; do kubectl exec intruder -- ip route add $to via 10.50.0.11; done")
	paths := map[string]string{
		"the kubelet":                   "intruder -- nc -w $wait 10.50.0.11 10250",
		"the node's other address":      "intruder -- nc -w $wait 172.30.0.12 10250",
		"a pod on the primary network":  "intruder -- nc -w $wait " + neighbour + " 80",
		"a NodePort":                    "intruder -- nc -w $wait 10.50.0.11 " + nodePort,
		"the Network, through the node": "neighbour -- nc -w $wait 10.50.0.100 2049",
	}
	c.on(t, "node2", "nft delete table inet storage0")
	for _, path := range paths {
		c.run(t, "wait=2; for i in $(seq 30); do kubectl exec "+path+" -e true && exit; sleep 1; done; exit 1")
	}
	c.on(t, "node2", startUnit)
	for name, path := range paths {
		if out := c.try("wait=2; kubectl exec " + path + " -e true"); !strings.Contains(out, "timed out") {
			t.Errorf("the firewall does not block the path to %s: %s", name, out)
		}
	}
	c.on(t, "node2", reachesServer)
	c.run(t, `kubectl patch pnet storage --type=merge -p 'spec: {portSecurity: MACAndIP}'`)

	c.run(t, `test/lab/cluster/cluster off node2
		timeout 240 sh -c 'while `+onControl+`ip link show node2; do sleep 1; done'
		test/lab/cluster/cluster on node2`)
	c.on(t, "node2", "! ip link show veth-storage && "+startUnit)
	c.on(t, "node2", "for i in $(seq 120); do "+reachesServer+" && exit; sleep 1; done; exit 1")
	c.run(t, "kubectl picot status --wait 3m")
}
