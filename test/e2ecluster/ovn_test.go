// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"testing"

	"picot.dev/picot/test/lab/ovn"
)

// The deployment overlay "gateway" gives the OVN gateway's container all the mounts and rights that it needs. The
// container finds OVN on its node, installs its flows and copies MAC bindings. A node without OVN stays ready.
func TestGatewayOverlay(t *testing.T) {
	c := start(t)
	c.install(t)
	const lab = "OVN_LAB_DIR=/run/ovn-lab bash /run/ovn-lab.sh "
	c.run(t, "test/lab/cluster/cluster exec node1 tee /run/ovn-lab.sh <test/lab/ovn/ovn-lab.sh")
	t.Cleanup(func() {
		c.install(t)
		c.run(t, "kubectl delete --ignore-not-found clusterrole,clusterrolebinding picot-gateway")
		c.on(t, "node1", lab+"down; rm /run/openvswitch")
	})
	c.on(t, "node2", "mkdir -p /run/openvswitch")
	c.on(t, "node1", lab+"up 3 && "+lab+`flows gate-off && ln -s ovn-lab/run /run/openvswitch &&
		cd /run/openvswitch && ln -s nb.sock ovnnb_db.sock && ln -s sb.sock ovnsb_db.sock`)
	c.run(t, fmt.Sprintf(`kubectl annotate --overwrite node node1 k8s.ovn.org/l3-gateway-config='{"default":{"mode":"shared","mac-address":%q,"ip-addresses":["%s/16"],"vlan-id":"0"}}'
		`+c.applyWith("gateway.enabled=true")+`
		kubectl -n picot-system rollout status daemonset/picot-agent --timeout=5m
		timeout 60 bash -c 'until kubectl picot show --nodes node1 status | tee /dev/stderr | grep "gateway ready *true"; do sleep 2; done'
		kubectl picot show --nodes node1 gateway | grep br-ex`, ovn.NodeMAC, ovn.NodeIP4))
	c.on(t, "node1", lab+"exec ovs-ofctl dump-flows br-ex | grep cookie=0x7069636f74 && "+lab+"ping 3 "+ovn.ExtIP4+" -c1 -w30 && "+
		lab+"exec ovn-sbctl list MAC_Binding | grep 7069636f7401")
}
