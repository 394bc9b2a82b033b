// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/netns"
)

// nodePrefix is the prefix of the names of a node's files in the lab's directory.
const nodePrefix = "node-"

// UplinkDevice is the name of the uplink in a node, unless [NodeOptions] names another.
const UplinkDevice = "up0"

// maxPorts is the agents' --max-ports, unless NodeOptions.Args sets it. With the agent's own default, the
// kernel would spend most of a short test of native SRv6 on allocating and freeing 300 MiB of frame memory.
const maxPorts = "32"

// UnsetWorkers, as NodeOptions.Workers, leaves out the flag --workers, so that the number depends on the machine.
const UnsetWorkers = -1

// NodeOptions describe a node for [Lab.AddNode].
type NodeOptions struct {
	Name    string   // the node's name; the default is node1, node2 and so on
	Locator string   // the SRv6 locator; the default for the Nth node is 2001:db8:0:N::/64
	Workers int      // the number of the agent's workers, or [UnsetWorkers]; the default is $PICOT_WORKERS, or else 2
	Queues  int      // the number of receive and transmit queues at both ends of the uplink; the default is 1
	MTU     int      // the MTU at both ends of the uplink; the default is 1500
	Uplink  string   // the name of the uplink; the default is [UplinkDevice]
	Args    []string // additional command-line arguments for the node's agent
	Spec    string   // further fields of the SRv6Node's spec, as lines of YAML
	// Kubeconfig is the agent's kubeconfig file in a lab with an API server. The default is the lab's own
	// file.
	Kubeconfig string
	// NoAgent creates a plain Linux node with IPv6 forwarding and SRv6 enabled. The other nodes know its
	// locator, but Start returns an error for it.
	NoAgent bool
	// BehindRouter connects a node of a Shared underlay to a router, which also joins the bridge.
	BehindRouter bool
}

func (o NodeOptions) workersFlag() []string {
	switch o.Workers {
	case UnsetWorkers:
		return nil
	case 0:
		return []string{"--workers", cmp.Or(os.Getenv("PICOT_WORKERS"), "2")}
	}
	return []string{"--workers", fmt.Sprint(o.Workers)}
}

// Node is a node of a lab: a network namespace with an uplink, and the agent that runs in it.
type Node struct {
	*Host
	*Agent
	Name      string
	Locator   netip.Prefix
	Addresses []netip.Addr // the addresses of the uplink, with the preferred address first
	Address   netip.Addr   // the IPv6 address of the uplink; the zero Addr in an IPv4 underlay
	Router    netip.Addr   // the router's IPv6 address on the node's link, if the underlay has a router
	RouterIf  string       // the name of the uplink's peer device in the underlay namespace
	// Controller starts and stops this node's replica of the controller. It has no status, so use Launch and not
	// Start. It is nil in a lab without an API server.
	Controller *Agent

	options     NodeOptions
	attachments []attachment // one for each address family of the underlay
	server      string       // the host and port of the API server; empty if the lab has none
	relay       net.Listener // the listener in the node's namespace that relays the agent's connections to the API server
}

// AddNode creates a node, connects it to the underlay, and adds the routes and the SRv6Node that other nodes
// need to reach it. AddNode does not start the agent.
func (l *Lab) AddNode(o NodeOptions) (*Node, error) {
	number := len(l.nodes) + 1
	o.Name = cmp.Or(o.Name, fmt.Sprintf("node%d", number))
	o.Locator = cmp.Or(o.Locator, fmt.Sprintf("2001:db8:0:%x::/64", number))
	o.Queues = max(o.Queues, 1)
	o.MTU = cmp.Or(o.MTU, 1500)
	o.Uplink = cmp.Or(o.Uplink, UplinkDevice)
	locator, err := netip.ParsePrefix(o.Locator)
	if err != nil {
		return nil, fmt.Errorf("node %s: locator: %w", o.Name, err)
	}
	n := &Node{
		Name: o.Name, Locator: locator, RouterIf: fmt.Sprintf("r%d", number),
		options: o,
	}
	n.Host, err = l.addHost(o.Name)
	if err != nil {
		return nil, fmt.Errorf("node %s: %w", n.Name, err)
	}
	n.assignAddresses(number)
	n.Agent = NewAgent(n.agentOptions())
	l.nodes = append(l.nodes, n)
	l.logf("node %s: netns %s, locator %s", n.Name, n.name, n.Locator)
	if err := n.build(); err != nil {
		return nil, fmt.Errorf("node %s: %w", n.Name, err)
	}
	return n, nil
}

func (n *Node) agentOptions() AgentOptions {
	l, o := n.lab, n.options
	runDir := filepath.Join(l.dir, nodePrefix+n.Name)
	source := []string{"--manifests", l.Manifests()}
	if l.api != nil {
		source = []string{"--kubeconfig", cmp.Or(o.Kubeconfig, l.api.Kubeconfig())}
		if !l.options.Discover {
			source = append(source, "--locator-pool", "none")
		}
	}
	var underlay []string
	if l.options.Transport != "" {
		underlay = append(underlay, "--transport", string(l.options.Transport))
	}
	if !l.options.Discover {
		underlay = append(underlay, "--uplink", o.Uplink)
	}
	a := AgentOptions{
		Name: "node " + n.Name, Namespace: n.namespace, RunDir: runDir, LogFile: runDir + ".log", Detach: true, Logf: l.logf,
		Args: slices.Concat([]string{"agent", "--node-name", n.Name,
			"--bpffs", l.BPFFS(), "--run-dir", runDir, "--state-dir", l.StateDir(),
			"--max-ports", maxPorts}, o.workersFlag(), underlay, source, o.Args),
	}
	if !o.NoAgent {
		a.Picot = l.picot
		a.PreviousBuild = l.options.PreviousBuild
	}
	return a
}

func (n *Node) build() error {
	l, o := n.lab, n.options
	if err := netns.Veth(
		netns.End{In: n.namespace, Name: o.Uplink, MTU: o.MTU, Queues: o.Queues, Down: true},
		netns.End{In: l.underlay.namespace, Name: n.RouterIf, MTU: o.MTU, Queues: o.Queues, Down: true}); err != nil {
		return err
	}
	if o.NoAgent {
		if err := n.Sysctl("net.ipv6.conf.all.forwarding=1", "net.ipv6.conf.all.seg6_enabled=1",
			"net.ipv6.conf."+o.Uplink+".seg6_enabled=1"); err != nil {
			return err
		}
	}
	if l.api != nil && !o.NoAgent {
		var err error
		n.server, err = l.api.Address(cmp.Or(o.Kubeconfig, l.api.Kubeconfig()))
		if err != nil {
			return err
		}
		if err := n.prepareController(); err != nil {
			return err
		}
		if err := n.Reach(); err != nil {
			return err
		}
	}
	if err := n.joinUnderlay(); err != nil {
		return err
	}
	return n.WriteSRv6Node()
}

// WriteSRv6Node writes the node's SRv6Node as the manifest node-NAME. AddNode calls it, so a test needs it only
// after removing that manifest.
func (n *Node) WriteSRv6Node() error {
	o := n.lab.options
	spec := []string{fmt.Sprintf("locator: %q", n.Locator)}
	if o.Transport != model.Native || o.Discover {
		spec = append(spec, "addresses: "+flow(n.Addresses))
	}
	if n.lab.api == nil && !n.options.NoAgent && (o.Transport != model.Native || o.Discover) {
		key, err := n.PublicKey()
		if err != nil {
			return err
		}
		spec = append(spec, "publicKey: "+key)
	}
	if !n.routed() && n.Address.IsValid() && !o.Discover {
		spec = append(spec, fmt.Sprintf("nextHop: %q", n.Address))
	}
	return n.lab.WriteManifest("node-"+n.Name, object("SRv6Node", n.Name, "", append(spec, lines(n.options.Spec)...)))
}

// PublicKey runs picot key for the node.
func (n *Node) PublicKey() (string, error) {
	out, err := n.Run(n.lab.life, n.lab.picot, "key", "--node-name", n.Name, "--state-dir", n.lab.StateDir())
	return strings.TrimSpace(out), err
}

// DelDevice deletes a device in the node's namespace.
func (n *Node) DelDevice(ctx context.Context, device string) error {
	_, err := n.Run(ctx, "ip", "link", "delete", device)
	return err
}
