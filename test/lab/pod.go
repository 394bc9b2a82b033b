// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"strings"

	"picot.dev/picot/internal/netns"
)

// PodDevice is the name of the network device in every pod.
const PodDevice = "eth0"

// EndpointNamespace is the Kubernetes namespace of every pod's endpoint.
const EndpointNamespace = "default"

// PodOptions describe a pod for [Lab.AddPod].
type PodOptions struct {
	Name      string
	Node      *Node
	Network   string
	MAC       string            // the pod's MAC address; if empty, the kernel picks one and the endpoint has no spec.mac
	Addresses []string          // the pod's IP addresses; the default prefix length is /24 or /64
	Labels    map[string]string // the endpoint's spec.podLabels
	MTU       int               // the MTU at both ends of the veth pair; the default is [Lab.MTU]
	Queues    int               // the number of receive and transmit queues at both ends of the veth pair; the default is 1
	Interface string            // the name of the veth's host end; the default is v- followed by the pod's name
	Spec      string            // further fields of the NetworkEndpoint's spec, as lines of YAML
	// NoEndpoint creates the pod without a NetworkEndpoint, so that no agent knows its device.
	NoEndpoint bool
	// DAD enables duplicate address detection (RFC 4862) for the pod's IPv6 addresses.
	DAD bool
	// PlainVeth leaves the offloads of the veth pair at the kernel's defaults, so that the port uses native XDP.
	PlainVeth bool
}

// Pod is a pod of a lab: a network namespace with one veth device, whose offloads are set as the CNI plugin
// sets them.
type Pod struct {
	*Host
	Name      string
	Node      *Node
	Device    string // the name of the veth's host end, in the node's namespace
	MAC       string
	Addresses []netip.Addr

	options PodOptions
}

// AddPod creates a pod and its NetworkEndpoint. Like a CNI plugin, it leaves the host end of the veth down:
// the agent sets that device up.
func (l *Lab) AddPod(o PodOptions) (*Pod, error) {
	o.Interface = cmp.Or(o.Interface, "v-"+o.Name)
	o.MTU = cmp.Or(o.MTU, l.MTU())
	o.Queues = max(o.Queues, 1)
	p := &Pod{Name: o.Name, Node: o.Node, Device: o.Interface, MAC: o.MAC, options: o}
	if len(o.Interface) > 15 {
		return nil, fmt.Errorf("pod %s: device name %s is longer than 15 characters: set Interface", o.Name, o.Interface)
	}
	if err := p.build(l, o.Node.Host); err != nil {
		return nil, fmt.Errorf("pod %s: %w", o.Name, err)
	}
	l.pods = append(l.pods, p)
	if o.NoEndpoint {
		return p, nil
	}
	return p, p.WriteEndpoint()
}

// build creates the pod's namespace with the given sysctls, and connects it to the namespace of peer.
func (p *Pod) build(l *Lab, peer *Host, sysctls ...string) error {
	o := p.options
	prefixes, err := p.parseAddresses()
	if err != nil {
		return err
	}
	p.Host, err = l.addHost(o.Name)
	if err != nil {
		return err
	}
	if o.DAD {
		sysctls = append(sysctls, "net.ipv6.conf.all.accept_dad=1", "net.ipv6.conf.default.accept_dad=1")
	}
	if err := p.Sysctl(sysctls...); err != nil {
		return err
	}
	connect := netns.PodVeth
	if o.PlainVeth || l.options.PlainVeths || o.Node == nil {
		connect = netns.Veth
	}
	if err := connect(
		netns.End{In: peer.namespace, Name: o.Interface, MTU: o.MTU, Queues: o.Queues, Down: true},
		netns.End{In: p.namespace, Name: PodDevice, MAC: o.MAC, MTU: o.MTU, Queues: o.Queues, Down: true}); err != nil {
		return err
	}
	if l.options.PatientPods {
		if err := p.WaitLongerForNeighbours(); err != nil {
			return err
		}
	}
	var up []string
	for _, a := range prefixes {
		nodad := ""
		if a.Addr().Is6() && !o.DAD {
			nodad = "nodad"
		}
		up = append(up, fmt.Sprintf("addr add %s dev %s %s", a, PodDevice, nodad))
	}
	return p.ip(append(up, "link set "+PodDevice+" up")...)
}

// WaitLongerForNeighbours makes the pod's present device ask for a neighbour for five seconds instead of three. The
// kernel's timer also runs while the agent gets no CPU, and its end fails the pod's first ping or connection.
func (p *Pod) WaitLongerForNeighbours() error {
	const setting = ".neigh." + PodDevice + ".mcast_solicit=5"
	err := p.Sysctl("net.ipv4"+setting, "net.ipv6"+setting)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // a device with an MTU below 1280 has no IPv6
	}
	return err
}

// PlugScript returns commands for the pod's node that give the pod a new veth pair, as
// docs/guides/operations.md#devices describes. Both ends stay down. The node's end gets its name last, so that an agent
// never sees it without its settings.
func (p *Pod) PlugScript(device string, mtu int) string {
	both := fmt.Sprintf("mtu %d numtxqueues 1 numrxqueues 1", mtu)
	return fmt.Sprintf(`ip link add n%[1]s %[2]s type veth peer name eth0 netns %[3]s address %[4]s %[2]s
		nsenter --net=%[3]s ethtool -K eth0 $(printf 'tx-%%s off ' vlan-hw-insert vlan-stag-hw-insert checksum-sctp gso-list) \
			$(printf 'tx-%%s-segmentation off ' sctp gre gre-csum ipxip4 ipxip6 udp_tnl udp_tnl-csum)
		ethtool -K n%[1]s rx-vlan-hw-parse off rx-gro on
		ip link set n%[1]s gro_max_size 0 name %[1]s`, device, both, p.Netns(), p.MAC)
}

func (p *Pod) parseAddresses() ([]netip.Prefix, error) {
	var all []netip.Prefix
	for _, s := range p.options.Addresses {
		if !strings.Contains(s, "/") {
			if strings.Contains(s, ":") {
				s += "/64"
			} else {
				s += "/24"
			}
		}
		a, err := netip.ParsePrefix(s)
		if err != nil {
			return nil, err
		}
		all = append(all, a)
		p.Addresses = append(p.Addresses, a.Addr())
	}
	return all, nil
}

// WriteEndpoint writes the pod's NetworkEndpoint as the manifest endpoint-NAME.
func (p *Pod) WriteEndpoint() error {
	o := p.options
	spec := []string{"network: " + o.Network, "nodeName: " + o.Node.Name, "interface: " + o.Interface}
	if o.MAC != "" {
		spec = append(spec, fmt.Sprintf("mac: %q", o.MAC))
		spec = append(spec, "addresses: "+flow(p.Addresses))
	}
	if len(o.Labels) > 0 {
		labels, err := json.Marshal(o.Labels)
		if err != nil {
			return err
		}
		spec = append(spec, "podLabels: "+string(labels))
	}
	return p.lab.WriteManifest("endpoint-"+o.Name, object("NetworkEndpoint", o.Name, EndpointNamespace, append(spec, lines(o.Spec)...)))
}

// RemoveEndpoint removes the pod's NetworkEndpoint, and leaves the pod running.
func (p *Pod) RemoveEndpoint() error { return p.lab.RemoveManifest("endpoint-" + p.Name) }

// DeletePod removes a pod as the kubelet would: its endpoint, its device, its processes and its namespace.
func (l *Lab) DeletePod(ctx context.Context, p *Pod) error {
	if err := p.RemoveEndpoint(); err != nil {
		return err
	}
	// Delete the pod's veth pair explicitly, so that its name is free at once: the kernel removes the devices
	// of a deleted namespace only later. The error is ignored because the test may have deleted the pair
	// already.
	_ = p.DelDevice(ctx)
	if err := destroy(ctx, p.Host); err != nil {
		return err
	}
	l.hosts = slices.DeleteFunc(l.hosts, func(h *Host) bool { return h == p.Host })
	l.pods = slices.DeleteFunc(l.pods, func(x *Pod) bool { return x == p })
	return nil
}

// DelDevice deletes the pod's veth pair, and keeps the pod's endpoint and namespace.
func (p *Pod) DelDevice(ctx context.Context) error { return p.Node.DelDevice(ctx, p.Device) }

// IP4 returns the pod's first IPv4 address, or the zero Addr if the pod has none.
func (p *Pod) IP4() netip.Addr { return p.first(netip.Addr.Is4) }

// IP6 returns the pod's first IPv6 address, or the zero Addr if the pod has none.
func (p *Pod) IP6() netip.Addr { return p.first(netip.Addr.Is6) }

func (p *Pod) first(is func(netip.Addr) bool) netip.Addr {
	if i := slices.IndexFunc(p.Addresses, is); i >= 0 {
		return p.Addresses[i]
	}
	return netip.Addr{}
}
