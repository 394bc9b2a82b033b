// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"strings"
	"testing"

	"github.com/containernetworking/cni/libcni"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/kubelab"
)

// A pod keeps the routes that one build's plugin gave it, while the other build's plugin checks it, adds an interface,
// and deletes the interfaces.
func TestPodRoutesBetweenBuilds(t *testing.T) {
	plugins := pluginsOfBothBuilds(t, previousBuild(t))
	t.Parallel()
	c := newDefaultRouteCluster(t)
	testkit.Must(t, c.AddNetwork("second", 104, []string{"10.1.0.0/24"}, `
gateway: {addresses: [10.1.0.1]}
routes: [{to: 10.9.0.0/16, via: [10.1.0.2]}]`))
	r := c.Runtime(c.N1)
	// The CHECK of ptp fails if the main table lacks one of its routes.
	primary, err := libcni.NetworkConfFromBytes([]byte(`{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": {"type": "static",
		"addresses": [{"address": "10.88.0.2/24", "gateway": "10.88.0.1"}, {"address": "fd88::2/64", "gateway": "fd88::1"}],
		"routes": [{"dst": "0.0.0.0/0"}, {"dst": "::/0"}]}}]}`))
	testkit.Must(t, err)
	for adder, other := range map[string]string{"previous": "current", "current": "previous"} {
		for _, multusDeletes := range []bool{false, true} {
			t.Logf("the %s plugin adds the pod, and Multus deletes routes: %t", adder, multusDeletes)
			s := r.NewSandbox(fmt.Sprintf("%s-%t", adder, multusDeletes), defaultRouteRequest{network: "dual"}.annotations())
			// Each interface has its own configuration, because a retry of ADD changes the container's ID.
			confs := map[string]*libcni.RuntimeConf{"eth0": new(*s.Conf), "net1": new(*s.Conf), "net2": new(*s.Conf)}
			call := func(build, ifname string) *kubelab.Sandbox {
				r.CNI.Path = []string{plugins[build], kubelab.PluginDir()}
				s.Conf = confs[ifname]
				s.Conf.IfName = ifname
				return s
			}
			add := func(build, ifname string, list *libcni.NetworkConfigList) {
				attachWithRetries(&kubelab.Member{Runtime: r, Sandbox: call(build, ifname), List: list})
				if multusDeletes {
					s.IP(t, "-4 route flush exact 0.0.0.0/0 dev "+ifname)
					s.IP(t, "-6 route flush exact ::/0 dev "+ifname)
				}
			}
			wantDefault := func(path4, path6 string) {
				t.Helper()
				wantPaths(t, s, map[string]string{far4: path4, far6: path6, far4 + " from 10.88.0.2": eth0Path4, far6 + " from fd88::2": eth0Path6})
			}
			const net1Path4, net1Path6 = "via 10.0.0.1 dev net1", "via fd00:10::1 dev net1"
			first, second := r.Config("1.0.0", `"network": "dual"`), r.Config("1.0.0", `"network": "second"`)
			add(adder, "eth0", primary)
			add(adder, "net1", first)
			before := s.Routing(t)
			testkit.Must(t, r.Check(first, call(other, "net1")))
			if !multusDeletes {
				testkit.Must(t, r.Check(primary, call(other, "eth0")))
			}
			if after := s.Routing(t); after != before {
				t.Errorf("after CHECK:\n%s\nbefore:\n%s", after, before)
			}

			add(other, "net2", second)
			wantDefault(net1Path4, net1Path6)
			testkit.Must(t, r.Del(second, call(other, "net2")))
			wantDefault(net1Path4, net1Path6)
			testkit.Must(t, r.Del(first, call(other, "net1")))
			wantDefault(eth0Path4, eth0Path6)
			if left := s.Routing(t); strings.Contains(left, "7069:") || strings.Contains(left, "table 4632") {
				t.Errorf("after DEL the pod has source tables:\n%s", left)
			}
			testkit.Must(t, r.Del(primary, call(other, "eth0")))
		}
	}
}
