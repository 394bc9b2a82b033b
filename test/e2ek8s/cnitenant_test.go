// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/containernetworking/cni/pkg/types"
	"github.com/vishvananda/netlink"

	"picot.dev/picot/internal/testkit"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/test/lab/kubelab"
)

// nextIndex creates a temporary device on the node, and returns its ifindex. The kernel does not reuse an ifindex, so
// the difference between two results shows how many devices were created in between.
func nextIndex(r *kubelab.Runtime) (index int) {
	r.Cluster.T.Helper()
	testkit.Must(r.Cluster.T, r.Node.Do(func() error {
		l := &netlink.Bridge{Name: "counter"}
		if err := netlink.LinkAdd(l); err != nil {
			return err
		}
		index = l.Index
		return netlink.LinkDel(l)
	}))
	return index
}

// The plugin rejects an invalid or forbidden request before it creates any device on the node.
func TestCNIRefusesBeforeItMakesAnything(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24"}, `gateway: {addresses: [10.0.0.1], mac: "02:00:00:00:00:fe"}`))
	for i := range cniapi.MaxInterfaces + 1 {
		testkit.Must(t, c.AddNetwork(fmt.Sprint("n", i), 200+i, []string{fmt.Sprintf("10.1.%d.0/24", i)}, ""))
	}
	testkit.Must(t, c.AddNetwork("podrange", 301, []string{"10.88.0.0/16"}, ""))
	c.Server.Apply(t, `{apiVersion: picot.dev/v1alpha1, kind: Network, metadata: {name: closed},
  spec: {id: 300, prefixes: [10.2.0.0/24], namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: other}}}}`)
	c.StartAgents(0)
	r := c.Runtime(c.N1)
	chain := chainAfterPTP(r, "10.88.1.0/24")
	for i, x := range [][2]string{
		{"red" + strings.Repeat(",red", 399) + "'", "at most 8"},
		{"red,red'", "listed twice"},
		{"red,closed'", "closed"},
		{"red,podrange'", "prefix 10.88.0.0/16 of Network podrange contains the pod's address"},
		{"red,n0@eth0'", "already has an interface eth0"},
		{`[{"name": "n0"}, {"name": "red", "ips": ["10.0.0.1"]}]'`, "is the gateway"},
		{`[{"name": "red", "mac": "02:00:00:00:00:FE"}]'`, "MAC address of the gateway"},
		{`[{"name": "red", "default-route": ["10.7.0.1"]}]'`, "outside the prefixes"},
		{`[{"name": "n0", "default-route": []}]'`, "needs a gateway"},
	} {
		s := chainedSandbox(r, fmt.Sprint("p", i), "picot.dev/networks: '"+x[0])
		before := nextIndex(r)
		_, err := r.Add(chain, s)
		wantCode(t, x[1], err, types.ErrInvalidNetworkConfig, x[1])
		if made := nextIndex(r) - before - 1; made != 1 {
			t.Errorf("%s: %d devices were created, want only the previous plugin's device", x[1], made)
		}
		testkit.Must(t, r.Del(chain, s))
	}

	// Multus calls the plugin separately for each interface. The limits for a pod must still apply.
	s := r.NewSandbox("multus", "")
	add := func(ifname, network string) error {
		s.Conf.IfName = ifname
		_, err := r.Add(r.Config("1.1.0", fmt.Sprintf(`"network": %q`, network)), s)
		return err
	}
	for i := range cniapi.MaxInterfaces {
		testkit.Must(t, add(fmt.Sprint("net", i), fmt.Sprint("n", i)))
		if i == 0 {
			wantCode(t, "the same network again", add("again", "n0"), types.ErrInvalidNetworkConfig, "list each network once")
		}
	}
	before := nextIndex(r)
	wantCode(t, "one interface too many", add("more", "red"), types.ErrInvalidNetworkConfig, "at most 8")
	if made := nextIndex(r) - before - 1; made != 0 {
		t.Errorf("%d devices were created for a rejected interface, want 0", made)
	}
}

// The plugin runs as root. So a tenant's CNI configuration must not choose the programs that the plugin runs, the files
// that the plugin uses, or the agent that the plugin trusts.
func TestCNIConfigurationChoosesNothingThatRootTrusts(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24"}, `gateway: {addresses: [10.0.0.1], mac: "02:00:00:00:00:fe"}`))
	c.StartAgents(0)
	r, dir := c.Runtime(c.N1), t.TempDir()
	s := r.NewSandbox("a", "")
	hostLocal := func(fields string) string { return `"ipam": {"type": "host-local", ` + fields + `}` }
	for _, x := range [][2]string{
		{`"ipam": {"type": "picot"}`, `invalid ipam.type "picot"`},
		{`"device": "", "ipam": {"type": "host-device"}`, "invalid ipam.type"},
		{`"ipam": {"type": "../cni/host-local"}`, "invalid ipam.type"},
		{hostLocal(`"subnet": "10.0.0.0/24", "dataDir": "` + dir + `"`), "ipam.dataDir is not allowed"},
		{hostLocal(`"subnet": "10.0.0.0/24", "datadir": "` + dir + `"`), "ipam.datadir is not allowed"},
		{hostLocal(`"subnet": "10.0.0.0/24", "resolvConf": "/etc/shadow"`), "ipam.resolvConf is not allowed"},
		{fmt.Sprintf(`"IPAM": {"dataDir": %q}, `, dir) + hostLocal(`"subnet": "10.0.0.0/24"`), "ipam.dataDir is not allowed"},
		{hostLocal(`"subnet": "192.0.2.0/24"`), "outside the prefixes"},
		{hostLocal(`"subnet": "10.0.0.0/24", "gateway": "10.0.0.9", "rangeStart": "10.0.0.1", "rangeEnd": "10.0.0.1"`), "is the gateway"},
		{hostLocal(`"ranges": [[{"subnet": "10.0.0.8/29"}], [{"subnet": "10.0.0.16/29"}], [{"subnet": "10.0.0.24/29"}],
			[{"subnet": "10.0.0.32/29"}], [{"subnet": "10.0.0.40/29"}]]`), "at most 4"},
	} {
		list := r.Config("1.1.0", `"network": "red", `+x[0])
		_, err := r.Add(list, s)
		wantCode(t, x[0], err, types.ErrInvalidNetworkConfig, x[1])
		testkit.Must(t, r.Del(list, s), r.GC(list))
	}

	// This configuration tries to redirect the plugin to node2's agent with runDir. The configuration also has keys in
	// unusual upper or lower case. These keys could override the runtime's keys, because Go matches JSON keys
	// case-insensitively.
	list := r.Config("1.1.0", fmt.Sprintf(`"network": "red", "runDir": %q, "runtimeconfig": {"mac": "02:00:00:00:00:66"},
		"cni.dev/valid-attachmentſ": [], %s`, c.N2.RunDir(), hostLocal(`"subnet": "10.0.0.0/24"`)))
	s.Conf.CapabilityArgs = map[string]any{"mac": "02:00:00:00:00:0a"}
	_, err := r.Add(list, s)
	testkit.Must(t, err, r.GC(list, s), r.Configured(list, s))
	if e, err := c.Endpoint("a.net1"); err != nil || e.Spec.NodeName != c.N1.Name || e.Spec.MAC != "02:00:00:00:00:0a" {
		t.Errorf("got the endpoint %+v, %v, want one on node1 with the runtime's MAC", e, err)
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("the tenant's directory has %v, %v, want no files", files, err)
	}
	testkit.Must(t, r.Del(list, s))
	wantNothing(c)
}
