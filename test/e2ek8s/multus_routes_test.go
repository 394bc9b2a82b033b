// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/containernetworking/cni/pkg/types"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/kubelab"
	"picot.dev/picot/test/lab/testnet"
)

// defaultRouteRequest is a value of default-route, and the paths that a pod with it has without Multus.
type defaultRouteRequest struct {
	network, fields string // fields are added to the definition
	gateways        []string
	path4, path6    string
}

const eth0Path4, eth0Path6 = "via 10.88.0.1 dev eth0", "via fd88::1 dev eth0"

func defaultRouteRequests() []defaultRouteRequest {
	const ipam = `, "ipam": {"type": "static", "addresses": [{"address": "10.0.0.%d/24"}], "routes": [{"dst": "0.0.0.0/0", "gw": "10.0.0.9"}]}`
	return []defaultRouteRequest{
		{network: "dual", path4: "via 10.0.0.1 dev net1", path6: "via fd00:10::1 dev net1"},
		{network: "four", path4: "via 10.0.0.1 dev net1", path6: eth0Path6},
		{network: "dual", gateways: []string{"10.0.0.8", "fd00:10::8"}, path4: "via 10.0.0.8 dev net1", path6: "via fd00:10::8 dev net1"},
		{network: "dual", gateways: []string{"10.0.0.8"}, path4: "via 10.0.0.8 dev net1", path6: eth0Path6},
		{network: "dual", gateways: []string{"fd00:10::8"}, path4: eth0Path4, path6: "via fd00:10::8 dev net1"},
		// These gateways are outside the pod's subnets.
		{network: "dual", gateways: []string{"10.0.1.8", "fd00:11::8"}, path4: "via 10.0.1.8 dev net1", path6: "via fd00:11::8 dev net1"},
		// The pod configures this interface itself.
		{network: "bare", path4: eth0Path4, path6: eth0Path6},
		{network: "four", fields: fmt.Sprintf(ipam, 151), path4: "via 10.0.0.9 dev net1", path6: eth0Path6},
		{network: "four", fields: fmt.Sprintf(ipam, 152), gateways: []string{"10.0.0.8"}, path4: "via 10.0.0.8 dev net1", path6: eth0Path6},
	}
}

// annotations returns the request in both annotations, as the guides write it.
func (x defaultRouteRequest) annotations() string {
	var quoted []string
	for _, g := range x.gateways {
		quoted = append(quoted, `"`+g+`"`)
	}
	list := fmt.Sprintf(`'[{"name": %q, "default-route": [%s]}]'`, x.network, strings.Join(quoted, ", "))
	return "picot.dev/networks: " + list + ", k8s.v1.cni.cncf.io/networks: " + list
}

func newDefaultRouteCluster(t *testing.T) *kubelab.Cluster {
	c := kubelab.New(t)
	testkit.Must(t, c.AddNetwork("dual", 100, []string{"10.0.0.0/24", "10.0.1.0/24", "fd00:10::/64", "fd00:11::/64"}, `
gateway: {addresses: [10.0.0.1, "fd00:10::1"]}
allocation: {ranges: [10.0.0.128/26, "fd00:10::100/120"]}
routes: [`+defaultRoutes+`]`))
	testkit.Must(t, c.AddNetwork("four", 101, []string{"10.0.0.0/24"}, "gateway: {addresses: [10.0.0.1]}\nallocation: {ranges: [10.0.0.128/26]}"))
	testkit.Must(t, c.AddNetwork("closed", 102, []string{"10.0.0.0/24"}, ""))
	testkit.Must(t, c.AddNetwork("bare", 103, nil, ""))
	c.StartAgents(0)
	return c
}

// A pod that has default-route in Multus' annotation gets the same paths as without Multus. The test edits the pod's
// routes as Multus does: 4.1.4 deletes the default routes after each plugin, and 4.2.3 does not.
func TestDefaultRouteOfMultusDoesNotDependOnItsVersion(t *testing.T) {
	t.Parallel()
	c := newDefaultRouteCluster(t)
	r := c.Runtime(c.N1)
	for i, x := range defaultRouteRequests() {
		for _, deletes := range []bool{false, true} {
			s := r.NewSandbox(fmt.Sprintf("p%d-%t", i, deletes), x.annotations())
			for _, args := range []string{
				"link add eth0 type veth peer name far", "link set far up", "link set eth0 up",
				"address add 10.88.0.2/24 dev eth0", "address add fd88::2/64 dev eth0 nodad", "route add 10.96.0.0/12 via 10.88.0.1",
			} {
				s.IP(t, args)
			}
			if !deletes {
				s.IP(t, "route add default via 10.88.0.1")
				s.IP(t, "route add default via fd88::1")
			}
			list := r.Config("1.0.0", fmt.Sprintf(`"network": %q%s`, x.network, x.fields))
			_, err := r.Add(list, s)
			testkit.Must(t, err)
			if deletes {
				s.IP(t, "-4 route flush exact 0.0.0.0/0 dev net1")
				s.IP(t, "-6 route flush exact ::/0 dev net1")
				for _, g := range x.gateways {
					s.IP(t, fmt.Sprintf("route add %s via %s dev net1", netip.PrefixFrom(netip.MustParseAddr(g), 0).Masked(), g))
				}
			}
			t.Logf("pod %s has %s", s.PodName, x.annotations())
			wantPaths(t, s, map[string]string{
				"10.200.0.1": x.path4, "192.0.2.1": x.path4, "2001:db8::1": x.path6, "fd99::1": x.path6,
				"10.96.0.1": eth0Path4, "192.0.2.1 from 10.88.0.2": eth0Path4, "2001:db8::1 from fd88::2": eth0Path6,
			})
			testkit.Must(t, r.Del(list, s))
			wantPaths(t, s, map[string]string{far4: eth0Path4, far6: eth0Path6})
		}
	}
	for remedy, x := range map[string]defaultRouteRequest{
		"needs a gateway":      {network: "closed"},
		"a gateway in ipam":    {network: "four", fields: `, "ipam": {"type": "static", "addresses": [{"address": "10.0.0.153/24"}]}`},
		"outside the prefixes": {network: "four", gateways: []string{"10.7.0.1"}},
		"k8s.v1.cni.cncf.io":   {network: "four", gateways: []string{"224.0.0.1"}},
	} {
		_, err := r.Add(r.Config("1.0.0", fmt.Sprintf(`"network": %q%s`, x.network, x.fields)), r.NewSandbox(fmt.Sprint("refused", len(remedy)), x.annotations()))
		wantCode(t, remedy, err, types.ErrInvalidNetworkConfig, remedy)
	}
}

// Multus 4.1.4 deletes the default routes of each interface that has not asked for them. The replies from such an
// interface's address still go to its gateway.
func TestRepliesDoNotDependOnADefaultRouteThatMultusDeletes(t *testing.T) {
	t.Parallel()
	c := newDefaultRouteCluster(t)
	r := c.Runtime(c.N1)
	s := r.NewSandbox("two", `k8s.v1.cni.cncf.io/networks: '[{"name": "four"}, {"name": "other", "default-route": ["10.88.0.9"]}]'`)
	kubelab.ConnectCluster(t, s, testnet.New(t, "outside"), 0)
	s.IP(t, "-4 route flush exact 0.0.0.0/0")
	s.IP(t, "-6 route flush exact ::/0")
	result, err := r.Add(r.Config("1.0.0", `"network": "four", "isDefaultGateway": true`), s)
	testkit.Must(t, err)
	s.IP(t, "-4 route flush exact 0.0.0.0/0")
	s.IP(t, "route add default via 10.88.0.9") // this stands for the route of the second interface
	wantPaths(t, s, map[string]string{far4: "via 10.88.0.9", far4 + " from " + result.IPs[0].Address.IP.String(): "via 10.0.0.1 dev net1"})
}
