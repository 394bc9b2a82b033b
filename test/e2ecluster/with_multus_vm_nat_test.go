// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"strings"
	"testing"
)

// A QEMU guest resolves a name and downloads a file through the routers of spec.nat, but does not reach the cluster.
func TestGuestReachesTheInternet(t *testing.T) {
	c := start(t)
	k := c.installKubeVirt(t)
	c.serveFileOutside(t)
	k.network = "online"
	t.Cleanup(func() {
		c.try(`kubectl delete virtualmachines,virtualmachineinstances,pods --all --now; kubectl delete pnet online
			kubectl delete -f deploy/options/nat.yaml -f deploy/options/nat-namespace.yaml`)
		c.installWithMultus(t)
	})
	c.explainFailure(t)
	c.run(t, "kubectl create -f deploy/options/nat-namespace.yaml\n"+c.applyWith("cni.multus=true,nat.enabled=true")+"\n"+agentsRolled)
	c.run(t, natNetwork("online", "default", withNAT+`, "attachmentDefinitions": "Generate", "dhcp": {"dnsServers": ["10.96.0.10"]}`)+natIsReady("online")+
		`sed -n '/^apiVersion: kubevirt.io/,$ {s/machines/online/; p}' examples/virtual-machine.yaml | kubectl create -f -
		kubectl run client --image=busybox:1.35 --annotations=k8s.v1.cni.cncf.io/networks=online -- sleep 3600`)
	k.start(t, "node1")
	address := c.run(t, "kubectl get nep "+k.running.Name+"."+podInterface+" -o jsonpath='{.spec.addresses[0]}'")
	inGuest := func(command string) string {
		return `kubectl exec client -- sh -c "(echo 'exec ` + command + ` 2>&1'; sleep 5) | nc -w 20 ` + address + ` 9"`
	}
	c.await(t, inGuest("nslookup -type=a kubernetes.default.svc.cluster.local")+" | grep -w 10.96.0.1")
	c.await(t, inGuest("wget -qO- http://"+outsideAddresses[0])+" | grep 'a file'")
	if out := c.try(inGuest("wget -qO- http://10.96.0.1:443")); !strings.Contains(out, "can't connect") {
		t.Errorf("the guest's connection to the API server gives %q, want a rejection", out)
	}
}
