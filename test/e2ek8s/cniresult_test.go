// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/types"
	current "github.com/containernetworking/cni/pkg/types/100"
	"github.com/vishvananda/netlink"

	"picot.dev/picot/internal/testkit"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/test/lab/kubelab"
	"picot.dev/picot/test/lab/testnet"
)

const (
	sbr            = `, {"type": "sbr"}`
	far4, far6     = "192.0.2.1", "2001:db8:9::1"
	bothSubnets    = `{"address": "10.0.0.5/24", "gateway": "10.0.0.1"}, {"address": "fd00:10::5/64", "gateway": "fd00:10::1"}`
	referenceLink  = "ref0"
	referenceMAC   = "02:00:00:00:05:05"
	withMacvlan    = `"type": "macvlan", "master": "` + referenceLink + `"`
	withBridge     = `"type": "bridge", "bridge": "` + referenceLink + `"`
	withPicotInRed = `"type": "picot", "network": "red"`
)

// resultLab attaches one pod after the other, with picot or with a reference plugin.
type resultLab struct {
	*kubelab.Runtime
	pods int
}

func newResultLab(c *kubelab.Cluster) *resultLab {
	c.Sh(c.N1, "ip link add "+referenceLink+" up type bridge", "ip link add ref1 up master "+referenceLink+" type veth peer name ref2", "ip link set ref2 up")
	return &resultLab{Runtime: c.Runtime(c.N1)}
}

// add attaches a new pod that has default routes on eth0. "first" holds the fields of the first plugin, and "rest" the
// further plugins.
func (l *resultLab) add(t *testing.T, version, first, rest string, ips ...string) (*kubelab.Member, *current.Result) {
	t.Helper()
	l.pods++
	list, err := libcni.NetworkConfFromBytes(fmt.Appendf(nil,
		`{"cniVersion": %q, "name": "lab", "plugins": [{"capabilities": {"ips": true, "mac": true}, %s}%s]}`, version, first, rest))
	testkit.Must(t, err)
	m := &kubelab.Member{Runtime: l.Runtime, Sandbox: l.NewSandbox(fmt.Sprint("p", l.pods), ""), List: list}
	m.Conf.CapabilityArgs = map[string]any{"mac": referenceMAC, "ips": ips}
	kubelab.ConnectCluster(t, m.Sandbox, testnet.New(t, "outside"), l.pods)
	m.Exec(t, "sysctl", "-w", "net.ipv6.conf.default.accept_dad=0") // macvlan would wait for it
	result, err := m.Add(list, m.Sandbox)
	testkit.Must(t, err)
	return m, result
}

func (l *resultLab) del(t *testing.T, m *kubelab.Member) {
	t.Helper()
	testkit.Must(t, m.Del(m.List, m.Sandbox))
	l.Cluster.WantGone(m.PodName + ".net1")
}

// observe attaches and detaches a pod. It returns all that a later plugin or Multus can read in the CNI result, and the
// paths of the pod's packets. It also checks the result against the devices.
func (l *resultLab) observe(t *testing.T, version, first, rest string, ips ...string) string {
	t.Helper()
	m, result := l.add(t, version, first, rest, ips...)
	defer l.del(t, m)
	var text strings.Builder
	for _, x := range result.Interfaces {
		where := l.Node.Do
		if x.Sandbox != "" {
			where = m.Do
			fmt.Fprintf(&text, "interface %s %s, in the pod: %t\n", x.Name, x.Mac, x.Sandbox == m.Path())
		}
		var link netlink.Link
		testkit.Must(t, where(func() (err error) {
			link, err = netlink.LinkByName(x.Name)
			return err
		}))
		// The reference plugins leave the MTU out.
		if is := link.Attrs(); x.Mac != is.HardwareAddr.String() || (x.Mtu != 0 && x.Mtu != is.MTU) {
			t.Errorf("%s: the result has %v, but the device has the MAC %s and the MTU %d", first, x, is.HardwareAddr, is.MTU)
		}
	}
	for _, ip := range result.IPs {
		fmt.Fprintf(&text, "address %s on %s, gateway %s\n", &ip.Address, result.Interfaces[*ip.Interface].Name, ip.Gateway)
	}
	for _, r := range result.Routes {
		fmt.Fprintf(&text, "route %s\n", withNextHop(r, result.IPs))
		if r.Scope != nil {
			text.WriteString(m.IP(t, "route show "+r.Dst.String()))
		}
	}
	fmt.Fprintf(&text, "dns %+v\n", result.DNS)
	for _, ip := range result.IPs {
		targets := []string{far6, "fd00:99::1"}
		if ip.Address.IP.To4() != nil {
			targets = []string{far4, "10.99.0.1"}
		}
		for _, to := range targets {
			fmt.Fprintf(&text, "to %s: %s\n", to, pathOf(t, m.Sandbox, to, nil))
			if rest != "" { // without sbr, picot adds its own rules for the source
				fmt.Fprintf(&text, "to %s from %s: %s\n", to, ip.Address.IP, pathOf(t, m.Sandbox, to, ip.Address.IP))
			}
		}
	}
	return text.String()
}

// withNextHop fills in the next hop that the CNI specification implies for a route without one. picot names it, so that
// the network-status annotation has an address in place of "<nil>".
func withNextHop(r *types.Route, ips []*current.IPConfig) *types.Route {
	for _, ip := range ips {
		if r.GW == nil && (ip.Gateway.To4() == nil) == (r.Dst.IP.To4() == nil) {
			r.GW = ip.Gateway
		}
	}
	return r
}

// pathOf returns the interface by which a packet leaves the pod, and its next hop unless that interface is eth0.
func pathOf(t *testing.T, s *kubelab.Sandbox, to string, from net.IP) (path string) {
	t.Helper()
	testkit.Must(t, s.Do(func() error {
		routes, err := netlink.RouteGetWithOptions(net.ParseIP(to), &netlink.RouteGetOptions{SrcAddr: from})
		if err != nil {
			return err
		}
		link, err := netlink.LinkByIndex(routes[0].LinkIndex)
		if err != nil {
			return err
		}
		path = link.Attrs().Name
		if path != "eth0" {
			path += " via " + routes[0].Gw.String()
		}
		return nil
	}))
	return path
}

func wantSameResult(t *testing.T, got, reference, want string) {
	t.Helper()
	if got != want {
		t.Errorf("with picot:\n%s\nwith %s:\n%s", got, reference, want)
	}
}

func TestCNIResultEqualsThatOfMacvlanAndBridge(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "10.0.1.0/24", "fd00:10::/64"}, ""))
	testkit.Must(t, c.AddNetwork("own", 101, kubelab.HopPrefixes, kubelab.HopGateway))
	c.StartAgents(0)
	l := newResultLab(c)
	const newest = "1.1.0"
	static := func(addresses, more string) string {
		return `"ipam": {"type": "static", "addresses": [` + addresses + `]` + more + `}`
	}
	for _, x := range []struct {
		name, fields, rest string
		versions           []string
		only               string // the reference plugin, if the two differ from each other
		picot              string // picot's fields, if it needs others
		ips                []string
	}{
		{name: "gateways", fields: static(bothSubnets, ""), versions: cniapi.Versions()},
		{name: "gateways and sbr", fields: static(bothSubnets, ""), rest: sbr, versions: []string{"0.3.1", newest}},
		{name: "a gateway for each subnet", rest: sbr, fields: static(
			`{"address": "10.0.0.5/24", "gateway": "10.0.0.1"}, {"address": "10.0.1.5/24", "gateway": "10.0.1.9"}, {"address": "fd00:10::5/64"}`, "")},
		{name: "routes", fields: static(bothSubnets,
			`, "routes": [{"dst": "10.99.0.0/16", "priority": 7, "mtu": 1300, "advmss": 1200}, {"dst": "fd00:99::/64", "gw": "fd00:10::9"}]`)},
		{name: "routes in the table of sbr", rest: `, {"type": "sbr", "table": 5000}`, fields: static(bothSubnets,
			`, "routes": [{"dst": "0.0.0.0/0", "table": 5000}, {"dst": "::/0", "table": 5000}]`)},
		{name: "a route on the link", fields: static(`{"address": "10.0.0.5/24"}`, `, "routes": [{"dst": "10.99.0.0/16", "scope": 253}]`)},
		{name: "DNS", fields: `"dns": {"nameservers": ["10.0.0.53"], "domain": "a.example", "search": ["b.example"], "options": ["ndots:2"]}, ` +
			static(bothSubnets, `, "dns": {"nameservers": ["10.0.0.54"]}`)},
		{name: "DNS of the IPAM plugin", only: withBridge, fields: static(bothSubnets, `, "dns": {"nameservers": ["10.0.0.54"]}`)},
		{name: "a default route twice", only: withBridge, rest: sbr, fields: `"isDefaultGateway": true, ` +
			static(`{"address": "10.0.0.5/24", "gateway": "10.0.0.1"}`, `, "routes": [{"dst": "0.0.0.0/0", "gw": "10.0.0.1"}]`)},
		{name: "host-local", rest: sbr, ips: []string{"10.0.0.5", "fd00:10::5"},
			fields: `"ipam": {"type": "host-local", "dataDir": "` + t.TempDir() + `", "ranges": [[{"subnet": "10.0.0.0/24"}], [{"subnet": "fd00:10::/64"}]]}`,
			picot:  withPicotInRed + `, "ipam": {"type": "host-local", "ranges": [[{"subnet": "10.0.0.0/24"}], [{"subnet": "fd00:10::/64"}]]}`},
	} {
		t.Run(x.name, func(t *testing.T) {
			if x.versions == nil {
				x.versions = []string{newest}
			}
			if x.picot == "" {
				x.picot = withPicotInRed + ", " + x.fields
			}
			for _, version := range x.versions {
				got := l.observe(t, version, x.picot, x.rest, x.ips...)
				for _, reference := range []string{withMacvlan, withBridge} {
					if x.only == "" || x.only == reference {
						wantSameResult(t, got, reference+" in version "+version, l.observe(t, version, reference+", "+x.fields, x.rest, x.ips...))
					}
				}
			}
		})
	}
	t.Run("addresses from picot", func(t *testing.T) {
		for _, rest := range []string{"", sbr} {
			got := l.observe(t, newest, `"type": "picot", "network": "own"`, rest, "10.0.0.5", "fd00:10::5")
			wantSameResult(t, got, "macvlan", l.observe(t, newest, withMacvlan+", "+static(bothSubnets, ""), rest))
		}
	})
}

func TestCNIResultOfALeaseEqualsThatOfMacvlan(t *testing.T) {
	t.Parallel()
	lan := leaseLab{lanLab: newLANLab(t, false), dir: t.TempDir(), released: &sync.Map{}}
	lan.prepareLeases()
	lan.startDaemon()
	l := &resultLab{Runtime: lan.Runtime(lan.N1)}
	l.CNI.Path = []string{lan.dir, kubelab.PluginDir()}
	// The reference pod gets a cable of its own to the LAN's switch.
	spare := lan.host("spare", 21)
	lan.Sh(spare, fmt.Sprintf("ip link set eth0 netns %d name %s", lan.N1.PID(), referenceLink))
	lan.Sh(lan.N1, "ip link set "+referenceLink+" up")
	const ipam = `, "ipam": {"type": "dhcp", "priority": 100}`
	// The router leases its addresses in sequence.
	anyAddress := regexp.MustCompile(`198\.18\.0\.1\d\d`)
	got := anyAddress.ReplaceAllString(l.observe(t, "1.1.0", `"type": "picot", "network": "lan"`+ipam, sbr), "LEASE")
	want := anyAddress.ReplaceAllString(l.observe(t, "1.1.0", withMacvlan+ipam, sbr), "LEASE")
	wantSameResult(t, got, "macvlan", want)
}

// sbr fails if the kernel refuses a gateway as a next hop, and the pod would not start.
func TestCNIResultHasOnlyGatewaysThatThePodReaches(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, ""))
	c.StartAgents(0)
	l := &resultLab{Runtime: c.Runtime(c.N1)}
	for _, x := range []struct {
		address, gateway, routes string
		reached                  bool
	}{
		{address: "10.0.0.5/32", gateway: "10.0.0.1"},
		{address: "fd00:10::5/128", gateway: "fd00:10::1"},
		{address: "10.0.0.5/32", gateway: "10.0.0.1", routes: `{"dst": "10.99.0.0/16"}`},
		{address: "10.0.0.5/24", gateway: "169.254.1.1"},
		{address: "10.0.0.5/24", gateway: "10.0.0.255"},
		{address: "10.0.0.5/24", gateway: "fe80::1"},
		{address: "fd00:10::5/64", gateway: "fd00:10::5"},
		{address: "10.0.0.5/32", gateway: "10.0.0.1", routes: `{"dst": "10.0.0.0/24"}`, reached: true},
		{address: "fd00:10::5/128", gateway: "fd00:10::1", routes: `{"dst": "::/0"}`, reached: true},
		{address: "fd00:10::5/128", gateway: "fe80::1", reached: true},
	} {
		ipam := fmt.Sprintf(`"ipam": {"type": "static", "addresses": [{"address": %q, "gateway": %q}], "routes": [%s]}`, x.address, x.gateway, x.routes)
		m, result := l.add(t, "1.0.0", withPicotInRed+", "+ipam, sbr)
		ip := result.IPs[0]
		to := far6
		want := "eth0"
		if ip.Address.IP.To4() != nil {
			to = far4
		}
		if x.reached {
			want = "net1 via " + x.gateway
		}
		if path := pathOf(t, m.Sandbox, to, ip.Address.IP); path != want || (ip.Gateway != nil) != x.reached {
			t.Errorf("%+v: the result has the gateway %s, and packets from the address take %s, want %s", x, ip.Gateway, path, want)
		}
		l.del(t, m)
	}
}

// With the plugin sbr behind picot, a pod's address reaches the hosts behind the Network's default route. All its other
// packets still take eth0.
func TestPluginSBRRoutesThroughTheNetworksGateway(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	const routes = "routes: [" + defaultRoutes + "]\n"
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "10.0.1.0/24", "fd00:10::/64", "fd00:11::/64"},
		leaseGateway+routes+"grants: [{namespaces: [default], roles: [Router]}]"))
	c.StartAgents(0)
	r := c.Runtime(c.N2)
	router := &kubelab.Member{Runtime: r, Sandbox: r.NewSandbox("router", `picot.dev/next-hop-for: "0.0.0.0/0, ::/0"`), List: r.Config("1.1.0", `"network": "red"`)}
	attachWithRetries(router)
	c.Sh(router.NS, "ip link set lo up", "ip address add "+far4+" dev lo", "ip address add "+far6+" dev lo")
	l := &resultLab{Runtime: c.Runtime(c.N1)}
	// The second pod is in subnets in which the gateway has no address.
	for _, ips := range [][]string{{"10.0.0.5", "fd00:10::5"}, {"10.0.1.5", "fd00:11::5"}} {
		m, result := l.add(t, "1.0.0", withPicotInRed, sbr, ips...)
		if slices.ContainsFunc(result.Routes, func(r *types.Route) bool { return r.Dst.IP.IsUnspecified() }) {
			t.Errorf("Multus would report a default route: %v", result.Routes)
		}
		for i, to := range []string{far4, far6} {
			if path := pathOf(t, m.Sandbox, to, nil); path != "eth0" {
				t.Errorf("the default route to %s leads to %s, want eth0", to, path)
			}
			if path := pathOf(t, m.Sandbox, to, net.ParseIP(ips[i])); !strings.HasPrefix(path, "net1 via") {
				t.Fatalf("packets from %s to %s take %s, want net1", ips[i], to, path)
			}
			c.Eventually(ips[i]+" reaches "+to, func() error {
				_, err := m.Try("ping", "-c1", "-W1", "-I", ips[i], to)
				return err
			})
		}
		l.del(t, m)
	}
}
