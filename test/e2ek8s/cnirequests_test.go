// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/types"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/test/lab/kubelab"
)

// multusRequest is a pod's request, and the definition that it names.
type multusRequest struct {
	name string
	// fields are added to the plugin's entry, and tuning to that of the plugin "tuning" behind it, if any.
	fields, tuning string
	// selection holds the fields of the pod's entry in Multus' annotation.
	selection      string
	defaultNetwork bool
	// The pod must get this MAC, these addresses and this rate, or picot must refuse it with this remedy.
	mac, addresses, rate, remedy string
}

func multusRequests() []multusRequest {
	const (
		mac     = "02:00:00:00:00:77"
		askMAC  = `"mac": "` + mac + `"`
		askIP   = `"ips": ["10.0.0.77/24"]`
		askIPs  = `"ips": ["10.0.0.77/24", "fd00:10::77/64"]`
		ip, ips = "10.0.0.77", "10.0.0.77 fd00:10::77"
		capable = `"capabilities": {"ips": true, "mac": true}`
		static  = `"ipam": {"type": "static"}`
		rate    = `"bandwidth": {"egressRate": 10000000, "egressBurst": 100000}`
	)
	return []multusRequest{
		{name: "capabilities", fields: capable, selection: askMAC + "," + askIP, mac: mac, addresses: ip},
		{name: "a MAC without the capability", selection: askMAC, mac: mac},
		{name: "an address without the capability", selection: askIP, addresses: ip},
		{name: "two addresses without the capability", fields: static, selection: askIPs, addresses: ips},
		{name: "Multus' example with tuning", tuning: `"capabilities": {"mac": true}`, selection: askMAC, mac: mac},
		{name: "a MAC in cni-args", selection: `"cni-args": {` + askMAC + `, "labels": [{"key": "a", "value": "b"}]}`, mac: mac},
		{name: "an address in cni-args", selection: `"cni-args": {` + askIP + `}`, addresses: ip},
		{name: "cni-args for an IPAM plugin", fields: static, selection: `"cni-args": {` + askIPs + `}`, addresses: ips},
		{name: "a capability overrides args", fields: capable + `, "args": {"cni": {"mac": "02:00:00:00:00:66"}}`, selection: askMAC, mac: mac},
		{name: "the pod's default network", fields: capable, selection: askMAC + "," + askIP, defaultNetwork: true, mac: mac, addresses: ip},
		{name: "a rate without the capability", selection: rate, rate: "10000000"},
		{name: "a rate for the default network", selection: rate, defaultNetwork: true, rate: "10000000"},
		{name: "fields that ask for nothing", fields: `"vlan": 0, "vlanTrunk": [], "ipMasq": false, "promiscMode": true, "mtu": 1400`},
		{name: "vlan", fields: `"vlan": 20`, remedy: "external port is in that VLAN"},
		{name: "vlan in capitals, as a string", fields: `"VLAN": "20"`, remedy: "external port is in that VLAN"},
		{name: "vlanTrunk", fields: `"vlanTrunk": [{"id": 20}]`, remedy: `"trunk": [`},
		{name: "isGateway", fields: `"isGateway": true`, remedy: "spec.gateway"},
		{name: "ipMasq", fields: `"ipMasq": true`, remedy: "picot router"},
		{name: "portIsolation", fields: `"portIsolation": true`, remedy: "spec.isolation"},
		{name: "macspoofchk", fields: `"macspoofchk": true`, remedy: "spec.portSecurity"},
		{name: "hairpinMode", fields: `"hairpinMode": true`, remedy: "remove it"},
		{name: "disableContainerInterface", fields: `"disableContainerInterface": true`, remedy: "remove it"},
		{name: "another MTU", fields: `"mtu": 9000`, remedy: "spec.mtu"},
		{name: "ipRanges", fields: `"runtimeConfig": {"ipRanges": [[{"subnet": "10.0.0.0/25"}]]}`, remedy: "spec.allocation"},
		{name: "an address besides DHCP", fields: `"network": "leased", "ipam": {"type": "dhcp"}`, selection: askIP, remedy: "remove ips"},
	}
}

// pod returns a pod that the runtime attaches as Multus 4.2 does (DelegateAdd and LoadDelegateNetConf). The argument
// plugin holds the first fields of the plugin's entry.
func (x multusRequest) pod(r *kubelab.Runtime, name, plugin string) *kubelab.Member {
	t := r.Cluster.T
	key := "k8s.v1.cni.cncf.io/networks"
	if x.defaultNetwork {
		key = "v1.multus-cni.io/default-network"
	}
	selection := jsonObject(`"name": "red"`, x.selection)
	s := r.NewSandbox(name, fmt.Sprintf("%s: '[%s]'", key, selection))
	var asked struct {
		MAC       string
		IPs       []string
		Bandwidth any
		Args      json.RawMessage `json:"cni-args"`
	}
	testkit.Must(t, json.Unmarshal([]byte(selection), &asked))
	s.Conf.CapabilityArgs = map[string]any{}
	if asked.MAC != "" {
		s.Conf.CapabilityArgs["mac"] = asked.MAC
		s.Conf.Args = append(s.Conf.Args, [2]string{"MAC", asked.MAC})
	}
	if asked.IPs != nil {
		s.Conf.CapabilityArgs["ips"] = asked.IPs
		s.Conf.Args = append(s.Conf.Args, [2]string{"IP", strings.Join(asked.IPs, ",")})
	}
	if asked.Bandwidth != nil {
		s.Conf.CapabilityArgs["bandwidth"] = asked.Bandwidth
	}
	if x.defaultNetwork {
		s.Conf.IfName = "eth0"
		s.Conf.CapabilityArgs = nil
	}
	args := ""
	if asked.Args != nil {
		args = fmt.Sprintf(`"args": {"cni": %s}`, asked.Args)
	}
	plugins := jsonObject(plugin, x.fields, args)
	if x.tuning != "" {
		plugins += "," + jsonObject(fmt.Sprintf(`"type": "tuning", "dataDir": %q`, t.TempDir()), x.tuning, args)
	}
	list, err := libcni.NetworkConfFromBytes(fmt.Appendf(nil, `{"cniVersion": "1.0.0", "name": "red", "plugins": [%s]}`, plugins))
	testkit.Must(t, err)
	return &kubelab.Member{Runtime: r, List: list, Sandbox: s}
}

// jsonObject joins the fields that are not empty.
func jsonObject(first string, more ...string) string {
	for _, fields := range more {
		if fields != "" {
			first += ", " + fields
		}
	}
	return "{" + first + "}"
}

// wantHonoured attaches a pod. The pod must have the MAC and the addresses of its request, and the peer must reach it.
func (x multusRequest) wantHonoured(m, peer *kubelab.Member) {
	t := m.Cluster.T
	t.Helper()
	result, err := m.Add(m.List, m.Sandbox)
	if err != nil {
		t.Fatalf("%s: ADD of pod %s: %v", x.name, m.PodName, err)
	}
	has := m.IP(t, "address show dev "+m.Conf.IfName)
	for want := range strings.FieldsSeq(x.mac + " " + x.addresses) {
		if !strings.Contains(has, " "+want) {
			t.Errorf("%s: pod %s lacks %s:\n%s", x.name, m.PodName, want, has)
		}
	}
	peer.IP(t, "neighbour flush dev net1")
	pings(m.Cluster, peer.Sandbox, result.IPs[0].Address.IP.String())
}

// A pod gets what the plugin "bridge" would give it, or picot refuses the pod. It needs the same rights however it asks.
func TestCNIRequestIsHonouredOrRefused(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, `mtu: 1400
grants: [{namespaces: [default], podLabels: {choose: none}, chooseAddress: None, chooseMAC: false}]`))
	testkit.Must(t, c.AddNetwork("leased", 101, []string{"10.0.0.0/24"}, "dhcp: {server: Network}\nportSecurity: MAC"))
	c.StartAgents(0)
	r := c.Runtime(c.N1)
	const picot = `"type": "picot", "network": "red"`
	bridge := fmt.Sprintf(`"type": "bridge", "bridge": "br0", "ipam": {"type": "host-local", "subnet": "10.0.0.0/24", "dataDir": %q}`, t.TempDir())
	peer := multusRequest{selection: `"ips": ["10.0.0.200/24"]`, fields: `"capabilities": {"ips": true}`}
	picotPeer, bridgePeer := peer.pod(r, "picot-peer", picot), peer.pod(r, "bridge-peer", bridge)
	c.AttachAll([]*kubelab.Member{picotPeer, bridgePeer})
	for i, x := range multusRequests() {
		m := x.pod(r, fmt.Sprint("picot", i), picot)
		if x.remedy != "" {
			_, err := m.Add(m.List, m.Sandbox)
			wantCode(t, x.name, err, types.ErrInvalidNetworkConfig, x.remedy)
			testkit.Must(t, m.Del(m.List, m.Sandbox))
			continue
		}
		control := x.pod(r, fmt.Sprint("bridge", i), bridge)
		x.wantHonoured(control, bridgePeer)
		testkit.Must(t, control.Del(control.List, control.Sandbox))

		x.wantHonoured(m, picotPeer)
		e, err := c.Endpoint(m.PodName + "." + m.Conf.IfName)
		testkit.Must(t, err)
		if got := cmp.Or(e.Spec.RequestedBandwidth, &v1alpha1.Bandwidth{}).Egress; string(got) != x.rate {
			t.Errorf("%s: the endpoint has the rate %q, want %q", x.name, got, x.rate)
		}
		testkit.Must(t, m.Del(m.List, m.Sandbox))
		c.WantGone(e.Name)

		if cmp.Or(x.mac, x.addresses) != "" {
			limited := x.pod(r, fmt.Sprint("limited", i), picot)
			c.Server.Patch(t, kubelab.PodsPath+limited.PodName, `{"metadata": {"labels": {"choose": "none"}}}`)
			_, err := limited.Add(limited.List, limited.Sandbox)
			wantCode(t, x.name+", without the right", err, types.ErrTryAgainLater, "spec.grants")
			testkit.Must(t, limited.Del(limited.List, limited.Sandbox))
		}
	}
	c.DetachAll([]*kubelab.Member{picotPeer, bridgePeer})
	wantNothing(c)
}

// Behind the cluster's own plugin, the runtime's arguments are for eth0. picot neither applies nor refuses them.
func TestCNIArgumentsForOtherPluginsPassUntouched(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.AddRed()
	c.StartAgents(0)
	r := c.Runtime(c.N1)
	f := newCNIFiles(r, t)
	f.script("first", recorder)
	f.write("10-pods.conf", `{"cniVersion": "1.0.0", "name": "pods", "type": "first", "vlan": 20, "capabilities": {"mac": true, "ipRanges": true}}`)
	f.install()
	s := chainedSandbox(r, "a", "picot.dev/networks: red")
	const mac = "02:00:00:00:00:77"
	s.Conf.Args = append(s.Conf.Args, [2]string{"MAC", mac}, [2]string{"IP", "10.88.9.2"}, [2]string{"OTHER", "a=b"})
	s.Conf.CapabilityArgs["mac"] = mac
	s.Conf.CapabilityArgs["ipRanges"] = [][]map[string]string{{{"subnet": "10.88.9.0/24"}}}
	_, err := r.Add(f.first(), s)
	testkit.Must(t, err)
	testkit.Must(t, r.Configured(f.first(), s))
	if link := s.IP(t, "link show net1"); strings.Contains(link, mac) {
		t.Errorf("net1 has the MAC that was meant for eth0: %s", link)
	}
	calls := f.calls()
	for _, want := range []string{"MAC=" + mac + ";IP=10.88.9.2;OTHER=a=b", "mac:" + mac, "subnet:10.88.9.0/24"} {
		if !strings.Contains(calls, want) {
			t.Errorf("the cluster's plugin did not get %s: %s", want, calls)
		}
	}
}

// Multus lists several addresses in one argument, which host-local cannot parse. So here "bridge" is no control.
func TestCNIRequestForTwoAddressesReachesHostLocal(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.AddRed()
	c.StartAgents(0)
	peer, _ := attachPeer(c)
	x := multusRequest{
		fields:    `"ipam": {"type": "host-local", "ranges": [[{"subnet": "10.0.0.0/24"}], [{"subnet": "fd00:10::/64"}]]}`,
		selection: `"ips": ["10.0.0.77/24", "fd00:10::77/64"]`,
		addresses: "10.0.0.77 fd00:10::77",
	}
	m := x.pod(c.Runtime(c.N1), "a", `"type": "picot", "network": "red"`)
	x.wantHonoured(m, peer)
	testkit.Must(t, m.Del(m.List, m.Sandbox))
}

func TestCNIHonoursTheMACAndDNSOfMacvlanInAnyLetterCase(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.AddRed()
	c.StartAgents(0)
	r := c.Runtime(c.N1)
	const mac = "02:00:00:00:00:77"
	list := r.Config("1.0.0", `"Network": "red", "mac": "`+mac+`", "dns": {"nameservers": ["10.0.0.53"]},
		"IPAM": {"Type": "static", "Addresses": [{"address": "10.0.0.77/24"}]}`)
	s := r.NewSandbox("a", "")
	result, err := r.Add(list, s)
	testkit.Must(t, err)
	if !slices.Equal(result.DNS.Nameservers, []string{"10.0.0.53"}) {
		t.Errorf("the result has the name servers %v, want those of the configuration", result.DNS.Nameservers)
	}
	if got := s.IP(t, "address show net1"); !strings.Contains(got, mac) || !strings.Contains(got, "10.0.0.77/24") {
		t.Errorf("net1 lacks the configuration's MAC or address: %s", got)
	}
	testkit.Must(t, r.Del(list, s))
}
