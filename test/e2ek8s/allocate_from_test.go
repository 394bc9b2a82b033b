// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"net/netip"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/kubelab"
)

// newSubnetsCluster returns a cluster whose Network red has two subnets, and the pod db, which is in the first one.
func newSubnetsCluster(t *testing.T) (c *kubelab.Cluster, db *kubelab.LabelledPod) {
	c = kubelab.New(t)
	c.Server.InstallPolicies(t)
	c.Server.InstallKubeVirt(t)
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "10.0.1.0/24", "fd00:10::/64"}, "gateway: {addresses: [10.0.0.1, 10.0.1.1]}"))
	c.StartAgents(0)
	return c, c.NewLabelledPod(c.N2, "db", 20, `"app": "db"`).Attach()
}

// allocatingFrom gives a pod that is not attached yet a prefix of the Network red.
func allocatingFrom(m *kubelab.Member, prefix string) *kubelab.Member {
	m.Cluster.Server.Patch(m.Cluster.T, kubelab.PodsPath+m.PodName, `{"metadata": {"annotations": {"picot.dev/allocate-from": "red=`+prefix+`"}}}`)
	return m
}

func wantInPrefix(t *testing.T, address, prefix string) {
	t.Helper()
	if !netip.MustParsePrefix(prefix).Contains(netip.MustParseAddr(address)) {
		t.Fatalf("got %s, want an address in %s", address, prefix)
	}
}

func TestPolicyAppliesBetweenChosenSubnets(t *testing.T) {
	t.Parallel()
	c, db := newSubnetsCluster(t)
	pods := map[string]*kubelab.Member{}
	for _, app := range []string{"web", "other"} {
		pods[app] = allocatingFrom(ownedPod(c, c.N1, app, fmt.Sprintf(`{"metadata": {"labels": {"app": %q}}}`, app)), "10.0.1.16/28")
		wantInPrefix(t, identityOf(c, pods[app]).v4, "10.0.1.16/28")
		wantPaths(t, pods[app].Sandbox, map[string]string{"10.0.0.20": "via 10.0.1.1 dev net1"})
		c.WaitAllowed(pods[app], db.Addresses[:1], 5432)
	}
	c.AddPolicy("db", kubelab.OfApp("db")+", ingress: [{from: [{"+kubelab.OfApp("web")+"}]}]")
	waitDenied(c, pods["other"], db.Addresses[:1], 5432)
	c.WaitAllowed(pods["web"], db.Addresses[:1], 5432)
}

func TestGuestLeasesAnAddressOfTheChosenSubnetAndMovesAtARestart(t *testing.T) {
	t.Parallel()
	testkit.RequireRoot(t)
	testkit.RequireTool(t, "dhcpcd")
	c, db := newSubnetsCluster(t)
	v := newBridgedVM(c, 10, "red", `"binding": {"name": "managedtap"}`, "")
	delete(v.Conf.CapabilityArgs, "ips")
	allocatingFrom(v.Member, "10.0.1.16/28")
	v.attach()
	before := v.result.IPs
	wantInPrefix(t, before[0].Address.IP.String(), "10.0.1.16/28")
	v.connectGuest(t, dhcpClients()[1])
	v.reboot(t)
	v.wantRoutes(t, "in the second subnet", map[string]string{"10.0.0.20": "via 10.0.1.1 dev lan"})
	c.WaitAllowed(v.ns, db.Addresses[:1], 5432)

	t.Log("the VM restarts with another prefix, and the controller frees the old address")
	c.StopPod(v.Member)
	restarted := allocatingFrom(ownedPod(c, c.N2, "restarted", restartVM(c, v.PodName)), "10.0.0.32/28")
	after := identityOf(c, restarted)
	wantInPrefix(t, after.v4, "10.0.0.32/28")
	c.StopPod(restarted)
	wantReserved(c, "vm."+v.PodName+".red", identity{v.mac(), after.v4, before[1].Address.IP.String()})
}
