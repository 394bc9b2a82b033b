// SPDX-License-Identifier: Apache-2.0

package e2ecampaign

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// networkKind describes the Network of a schedule's hosts.
type networkKind string

const (
	exampleLAN networkKind = "examples/vm-on-lan.yaml" // the nodes' own card, no prefixes, and port security MAC
	withoutLAN networkKind = "a Network without a LAN"
	spareCard  networkKind = "a LAN on a spare card"
)

// kindOf lets the kinds take turns, so that even a few seeds in a row have different ones.
func kindOf(seed int) networkKind {
	return []networkKind{withoutLAN, exampleLAN, spareCard}[seed%3]
}

// network returns the name of the Network.
func (k networkKind) network() string {
	if k == exampleLAN {
		return "lan"
	}
	return "red"
}

// addCluster creates three nodes, and the LAN if there is one.
func (o *oracle) addCluster(t *testing.T, transport model.Transport, workers int) {
	args := []string{"--max-ports=9", fmt.Sprint("--workers=", workers)}
	if !strict() {
		args = append(args, kubelab.NoRoutineProbes...)
	}
	options := lab.Options{Transport: transport}
	if o.kind == exampleLAN {
		// picot shares no uplink of the native transport.
		options = lab.Options{Transport: model.UDP, Underlay: lab.Shared}
	}
	o.campaign = &campaign{Cluster: kubelab.NewOn(t, options, apitest.Options{}, args...)}
	o.visitor = o.NewNode(lab.NodeOptions{Args: args})
	switch o.kind {
	case exampleLAN:
		o.lan = &lab.Switch{Host: o.Underlay()}
	case spareCard:
		var err error
		o.lan, err = o.AddSwitch()
		testkit.Must(t, err)
	case withoutLAN:
	}
	for _, n := range o.Nodes() {
		publishAddress(o.Cluster, n)
	}
	o.prepareFaults()
}

// addNetworks creates the hosts' Network, and one for the routers: a Network with an external port has no gateway.
func (o *oracle) addNetworks(driver string) {
	testkit.Must(o.T, o.AddNetwork("routed", 101, kubelab.HopPrefixes, fmt.Sprint(kubelab.HopGateway, "portDriver: ", driver, `
grants: [{namespaces: [default], roles: [Router], chooseAddress: Any}]
routes: [{to: 0.0.0.0/0, via: [10.0.0.2, 10.0.0.3]}, {to: "::/0", via: ["fd00:10::2", "fd00:10::3"]}]`)))
	if o.kind == exampleLAN {
		text, err := os.ReadFile(filepath.Join(apitest.Root(), string(exampleLAN)))
		testkit.Must(o.T, err)
		network, _, _ := strings.Cut(string(text), "\n---\n")
		o.Server.Apply(o.T, network)
		return
	}
	spec := "portDriver: " + driver + `
allocation: {ranges: [10.0.0.0/26, "fd00:10::/122"]}
grants:
- {namespaces: [default], podLabels: {kind: guest}, portSecurity: None}
- {namespaces: [default], chooseAddress: Any, chooseMAC: true}`
	if o.kind == spareCard {
		spec += "\nexternal: {device: " + lab.ExternalDevice + "}"
	}
	testkit.Must(o.T, o.AddNetwork(o.kind.network(), 100, kubelab.HopPrefixes, spec))
}

// addMember adds a guest that keeps its address. The seed chooses whether that address is fixed or learned.
func (o *oracle) addMember(name string, node *lab.Node, n number) *twin {
	fixed := o.settings.IntN(2) == 0
	if !fixed {
		o.T.Logf("seed %d: %s has a learned address", o.seed, name)
	}
	return o.addTwin(name, node, n, fixed)
}

// addVRRPPod adds a pod of the CNI plugin, which has a fixed address and lists the virtual addresses with number 30.
func (o *oracle) addVRRPPod(name string, node *lab.Node, n number) *twin {
	h := &twin{name: name, node: node, mac: o.newMAC(), number: n}
	r := o.Runtime(node)
	network := o.kind.network()
	m := &kubelab.Member{
		Runtime: r,
		List:    r.Config("1.1.0", fmt.Sprintf(`"network": %q`, network)),
		Sandbox: r.NewSandbox(name, fmt.Sprintf(`picot.dev/virtual-addresses: "%s=10.0.0.30, %[1]s=fd00:10::30"`, network)),
	}
	o.AttachAll([]*kubelab.Member{m.Asking(h.mac.String(), n.strings()[0]+"/24", n.strings()[1]+"/64")})
	return o.addCopies(h, m.Path(), m.Conf.IfName)
}

// addSecondInterface gives a host its default route on another interface, and a strict reverse path filter. In the
// Network, the host then ignores IPv4 senders from other subnets.
func (o *oracle) addSecondInterface(h *twin) {
	o.T.Logf("seed %d: %s has a strict rp_filter and a second interface", o.seed, h.name)
	for _, c := range h.copies {
		o.Sh(c, "ip link add second up type veth peer name second-peer",
			"ip link set second-peer up",
			"ip address add 172.31.0.2/24 dev second",
			"ip route replace default via 172.31.0.1")
		testkit.Must(o.T, c.Sysctl("net.ipv4.conf.all.rp_filter=1"))
	}
}

// hasFixedMAC reports whether port security allows the host only one MAC.
func (o *oracle) hasFixedMAC(h *twin) bool { return o.kind == exampleLAN && h.node != nil }

// switchPort returns the port of the LAN's switch that leads to a node.
func (o *oracle) switchPort(n *lab.Node) string {
	if o.kind == exampleLAN {
		return n.RouterIf
	}
	return n.Name
}

// impossibleFaults returns the faults that need a router between the nodes, or a LAN, if the lab has none.
func (k networkKind) impossibleFaults() []string {
	return map[networkKind][]string{
		exampleLAN: {"UDP blocked", "MAC of the uplink changed", "route deleted"},
		withoutLAN: {cablePulled},
	}[k]
}
