// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"strings"
	"testing"

	"picot.dev/picot/internal/model"
)

// bridgeWithDHCP is the control: the reference plugin bridge on the same LAN.
const bridgeWithDHCP = `{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: bridge}, spec: {
  config: '{"cniVersion": "1.0.0", "name": "bridge", "type": "bridge", "bridge": "br-ex", "ipam": {"type": "dhcp"}}'}}`

// dhcpFiles returns the paths of the log and the leases of startDHCP.
func (c *cluster) dhcpFiles() (log, leases string) { return c.dir() + "/dhcp.log", c.dir() + "/leases" }

// startDHCP starts the LAN's DHCP server, and the daemon of the plugin dhcp on each node. They end with the cluster.
func (c *cluster) startDHCP(t *testing.T) {
	t.Helper()
	log, leases := c.dhcpFiles()
	c.on(t, "control", "dnsmasq --conf-file=/dev/null --pid-file= --user=root --port=0 --interface=br0 --no-ping"+
		" --dhcp-range=172.30.0.100,172.30.0.199,1h --dhcp-option=option:T1,5 --log-facility="+log+" --dhcp-leasefile="+leases)
	for _, node := range nodes {
		c.on(t, node, "setsid -f /opt/cni/bin/dhcp daemon >>"+log+" 2>&1") // the nodes have no systemd
	}
}

// Pods that follow the guide's recipe get and renew leases like those of the plugin bridge, and release them.
func TestPodsLeaseFromTheLAN(t *testing.T) {
	c := startOn(t, "bridge")
	c.startDHCP(t)
	log, leases := c.dhcpFiles()
	for _, node := range nodes {
		// The bridge would otherwise take the MAC of a control pod's port.
		c.on(t, node, `ip link set br-ex address $(ip -brief link show br-ex | awk "{print \$3}")`)
	}
	c.run(t, "test/lab/cluster/cluster multus")
	programs := c.uplinkPrograms(t)
	c.run(t, helmInstall+" --set cni.multus=true --wait"+awaitHealth)
	c.carriesTraffic(t, model.UDP, programs)
	t.Log(c.run(t, sectionsOf(t, "lan.md#use-your-lans-dhcp-server", "Create the Network and the pod", "See that it works")))
	c.run(t, "kubectl apply -f - <<END\n"+bridgeWithDHCP+"\nEND")
	for _, node := range nodes {
		for _, network := range []string{"lan-dhcp", "bridge"} {
			c.run(t, "kubectl run --annotations=k8s.v1.cni.cncf.io/networks="+network+" "+network+"-"+sleeperOn(node))
		}
	}
	c.run(t, "kubectl wait --for=condition=Ready pods --all --timeout=3m")
	addresses := map[string]string{}
	for pod := range strings.FieldsSeq(c.run(t, "kubectl get pods -o name")) {
		// Multus copies this annotation from the CNI result.
		status := "kubectl get " + pod + ` -o jsonpath='{.metadata.annotations.k8s\.v1\.cni\.cncf\.io/network-status}'`
		addresses[pod] = strings.TrimSpace(c.run(t, status+` | grep -Eo '172\.30\.0\.1[0-9]{2}'`))
		t.Logf("%s:\n%s", pod, c.run(t, "kubectl exec "+pod+" -- ip route"))
	}

	reachAndRenew := func() {
		c.run(t, ": >"+log)
		pings := "ping -c1 -W60 172.30.0.1"
		for _, address := range addresses {
			c.on(t, "control", "ip neigh flush to "+address+"; ping -c1 -w60 "+address)
			pings += "; ping -c1 -W60 " + address
		}
		for pod, address := range addresses {
			c.run(t, "kubectl exec "+pod+" -- sh -ec '"+pings+"'")
			// Only the daemon's log shows that the answer has arrived. It names the client's identifier, which
			// the file of leases has in hexadecimal.
			readID := fmt.Sprintf(`id=$(printf "$(awk '$3 == "%s" {print ":" $5}' %s | sed 's/^:00//; s/:/\\x/g')")`, address, leases)
			c.await(t, readID+`; test -n "$id" && grep -aF "$id: lease renewed" `+log)
		}
	}
	reachAndRenew()
	c.run(t, `kubectl -n picot-system delete pods -l app.kubernetes.io/name=picot-agent --now
		kubectl -n picot-system rollout status daemonset/picot-agent --timeout=5m`)
	reachAndRenew()

	// This needs a daemon whose release reaches dnsmasq, such as Debian's 1.1.1
	// (docs/reference/cni.md#addresses-from-a-dhcp-server).
	c.run(t, "kubectl delete pods --all --grace-period=1 --timeout=2m")
	for pod, address := range addresses {
		// The plugin bridge deletes the interface first, so its leases stay until they expire.
		if !strings.HasPrefix(pod, "pod/bridge-") {
			c.await(t, fmt.Sprintf("grep 'DHCPRELEASE(br0) %s ' %s && ! grep -wF %[1]s %[3]s", address, log, leases))
		}
	}
	t.Log(c.run(t, "grep DHCPRELEASE "+log))

	t.Run("former members end after the uninstall", c.formerMembersEnd)
}

// formerMembersEnd needs Multus, and picot as a Helm release, which it uninstalls. Multus calls picot's plugin when a
// former member ends, also after the uninstall. If that call fails, the pod stays Terminating, and its node cannot be
// drained.
func (c *cluster) formerMembersEnd(t *testing.T) {
	c.run(t, "kubectl apply -f test/e2ecluster/testdata/former-members.yaml")
	for _, node := range nodes {
		c.run(t, "kubectl run --annotations=k8s.v1.cni.cncf.io/networks=shop "+sleeperOn(node))
	}
	c.run(t, `kubectl wait --for=condition=Ready pods --all --timeout=3m
		kubectl get nep node1.net1 node2.net1`)

	c.run(t, helmUninstall)
	c.run(t, "kubectl delete pods --all --timeout=2m")
	c.startPlainPods(t, nodes)
	c.checkNodesClean(t, nodes...)
}
