// SPDX-License-Identifier: Apache-2.0

package topology

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"picot.dev/picot/internal/finding"
)

// Interface is one device of a bridge port. OFPort is 0 until ovs-vswitchd has assigned a number, and -1 if
// it could not open the device.
type Interface struct {
	Name, Type string
	OFPort     int
}

// Port is a port of a bridge. Localnet is the value of external_ids:ovn-localnet-port, which ovn-controller
// sets on the patch ports that it creates.
type Port struct {
	Name, Localnet string
	Interfaces     []Interface
	Tag            uint16 // the VLAN of an access port, or 0
	VLANRules      bool   // true if the port is neither an access port nor a trunk for all VLANs
}

// Bridge is a bridge in the Open_vSwitch database. Uplink is the value of external_ids:bridge-uplink, in
// which ovn-kubernetes names the bridge's physical port.
type Bridge struct {
	Name, Uplink string
	MAC          string
	Ports        []Port
	Snooping     bool // true if the bridge snoops IGMP and MLD
}

// Router is a gateway router of this node in the northbound database.
type Router struct {
	Network  string // the name of the router's network; empty for the cluster default network
	Port     string // the name of the router's external port, which its MAC bindings have as logical_port
	MAC      string
	Networks []netip.Prefix
	// MaxAge is the smallest mac_binding_age_threshold of the router; 0 means that bindings never expire.
	MaxAge time.Duration
}

// Input holds the state from which Compute finds the groups.
type Input struct {
	Node    string
	Bridges []Bridge
	Routers []Router
	VLANs   map[string]uint16 // the VLAN of each localnet port that has one, by name
	// DefaultBridge is the bridge of the default network according to ovn-bridge-mappings. If it is empty,
	// Compute uses the bridge that has the default network's patch port.
	DefaultBridge string
	// EgressBridge is the bridge that ovn-bridge-mappings gives for [EgressNetwork], if there is one.
	EgressBridge string
	// HostPort is the name of a DPU's host representor, which must not be mistaken for an uplink. It is empty
	// on other nodes.
	HostPort string
	// Deleting holds the networks that are being deleted. Compute does not choose their routers to receive
	// external ARP and NDP.
	Deleting map[string]bool
	// Previous maps each uplink bridge to the network whose router the last Compute chose to receive external
	// ARP and NDP.
	Previous map[string]string
}

// Member is one gateway router on a bridge.
type Member struct {
	Network string
	// Port is the logical_port of the router's MAC bindings. It is empty while the router is missing from the
	// northbound database.
	Port     string
	Patch    string // the name of the router's patch port
	OFPort   int    // the OpenFlow port number of the router's patch port; 0 or -1 if the port has no number
	MAC      string
	Networks []netip.Prefix
	MaxAge   time.Duration
	VLAN     uint16
	Deleting bool
}

// Ingress is a port on which external frames enter a bridge.
type Ingress struct {
	Name   string
	OFPort int
}

// Group holds the gateway routers of one bridge.
type Group struct {
	Bridge, MAC string
	Snooping    bool // as in [Bridge]
	// Default is true for the bridge of the default network.
	Default bool
	// Source is the router that receives the bridge's external ARP and NDP, and whose MAC bindings are copied
	// to the other routers. It is nil if no router qualifies.
	Source *Member
	// Followers are all gateway routers of the bridge except Source, sorted by patch port name. They get
	// copies of the MAC bindings that Source learns.
	Followers []Member
	// Uplinks are the devices of the bridge's physical port; a bond has several. Localnets are the patch
	// ports of secondary localnet networks, through which external frames also arrive; they are listed only
	// for the default network's bridge.
	Uplinks, Localnets []Ingress
	// Others are all ports that lead to no gateway router. Each has one interface. The list is empty if flows
	// cannot name one of these ports.
	Others []Port
}

// Members returns all gateway routers of the bridge.
func (g Group) Members() []Member {
	if g.Source == nil {
		return g.Followers
	}
	return append([]Member{*g.Source}, g.Followers...)
}

// unusable returns the finding about a bridge on which picot cannot suppress flooding.
func unusable(bridge, cause, remedy string) finding.Finding {
	return finding.Finding{Code: finding.GatewayBridgeUnusable, Object: finding.Device(bridge), Severity: finding.Unready, Cause: cause, Remedy: remedy}
}

// State is the result of Compute. Callers must not modify it.
type State struct {
	Groups   []Group // the gateway routers of each bridge, sorted by bridge name
	Findings finding.List
}

// Designated maps each bridge, except the default network's, to the network whose router was chosen to
// receive external ARP and NDP. Pass the result as Input.Previous to the next Compute, so that the choice
// stays the same.
func (s State) Designated() map[string]string {
	out := map[string]string{}
	for _, g := range s.Groups {
		if g.Source != nil && !g.Default {
			out[g.Bridge] = g.Source.Network
		}
	}
	return out
}

// Compute groups the gateway routers by bridge. The same input always gives the same order.
func Compute(in Input) State {
	var st State
	for _, br := range in.Bridges {
		members, localnets := classifyPorts(in, br)
		if len(members) == 0 || isSecondary(in, br, members) {
			continue
		}
		g := Group{Bridge: br.Name, MAC: br.MAC, Snooping: br.Snooping, Default: isDefault(in, br, members)}
		if g.Default {
			g.Localnets = localnets
		}
		var problem string
		g.Uplinks, problem = uplinks(br, in.HostPort)
		if problem != "" {
			st.Findings = append(st.Findings, unusable(br.Name, problem, "set external_ids:bridge-uplink to the physical port"))
		}
		g.Others = otherPorts(br, members)
		src := source(in, g, members)
		for i := range members {
			if i == src {
				g.Source = &members[i]
				continue
			}
			g.Followers = append(g.Followers, members[i])
		}
		if g.Source == nil {
			st.Findings = append(st.Findings, unusable(br.Name, "no gateway router can be the source of its group yet", "check that ovn-controller runs and has created the routers' patch ports"))
		}
		st.Groups = append(st.Groups, g)
	}
	slices.SortFunc(st.Groups, func(a, b Group) int { return cmp.Compare(a.Bridge, b.Bridge) })
	return st
}

// classifyPorts returns the patch ports of gateway routers, and the patch ports of secondary localnets.
func classifyPorts(in Input, br Bridge) (members []Member, localnets []Ingress) {
	expected := make(map[string]*Router, len(in.Routers))
	for i := range in.Routers {
		expected[LocalnetPort(br.Name, in.Routers[i].Network, in.Node)] = &in.Routers[i]
	}
	for _, p := range br.Ports {
		if p.Localnet == "" || p.Name != PatchPort(p.Localnet) || len(p.Interfaces) != 1 {
			continue
		}
		no := p.Interfaces[0].OFPort
		r, known := expected[p.Localnet]
		switch {
		case known:
			members = append(members, Member{Network: r.Network, Port: r.Port, Patch: p.Name, OFPort: no, MAC: r.MAC,
				Networks: r.Networks, MaxAge: r.MaxAge, VLAN: in.VLANs[p.Localnet], Deleting: in.Deleting[r.Network]})
		case isGatewayLocalnet(p.Localnet, br.Name, in.Node):
			// The name of the patch port shows that it leads to a gateway router, but that router is missing
			// from the northbound database. Add a Member without a router port. Such a Member is never chosen
			// as the source.
			members = append(members, Member{Patch: p.Name, OFPort: no})
		case isSecondaryLocalnet(p.Localnet):
			localnets = append(localnets, Ingress{p.Name, no})
		}
	}
	slices.SortFunc(members, func(a, b Member) int { return cmp.Compare(a.Patch, b.Patch) })
	slices.SortFunc(localnets, func(a, b Ingress) int { return cmp.Compare(a.Name, b.Name) })
	return members, localnets
}

// otherPorts returns the ports that lead to no gateway router. It returns none if one is a bond or has VLAN rules,
// because only the switch knows how to send to such a port.
func otherPorts(br Bridge, members []Member) []Port {
	routers := make(map[string]bool, len(members))
	for _, m := range members {
		routers[m.Patch] = true
	}
	var others []Port
	for _, p := range br.Ports {
		if len(p.Interfaces) > 1 || p.VLANRules {
			return nil
		}
		if len(p.Interfaces) == 1 && !routers[p.Name] {
			others = append(others, p)
		}
	}
	slices.SortFunc(others, func(a, b Port) int { return cmp.Compare(a.Name, b.Name) })
	return others
}

// HasGateways reports whether a bridge has a patch port to one of the node's gateway routers. It judges only
// by the ports' names, and does not consult the northbound database.
func HasGateways(br Bridge, node string) bool { return len(RouterPorts(br, node)) > 0 }

// RouterPorts returns the ports of the node's gateway routers that are attached to a bridge. Like
// HasGateways, it judges only by the names of the patch ports.
func RouterPorts(br Bridge, node string) []string {
	var out []string
	for _, p := range br.Ports {
		if p.Name == PatchPort(p.Localnet) && isGatewayLocalnet(p.Localnet, br.Name, node) {
			out = append(out, routerPortPrefix+"GR_"+strings.TrimPrefix(p.Localnet, br.Name+"_"))
		}
	}
	return out
}

// isSecondary reports whether no known router has its main external port on a bridge. picot does not change
// such a bridge, even if its patch ports are named like those of gateway routers.
//
// With --exgw-interface, ovn-kubernetes connects each router to a second bridge through a second port,
// exgw-rtoe-GR_*. The patch ports there have names of the same form as those on the router's main bridge.
func isSecondary(in Input, br Bridge, members []Member) bool {
	switch br.Name {
	case in.DefaultBridge:
		return false
	case in.EgressBridge:
		return true
	}
	if in.DefaultBridge != "" && slices.ContainsFunc(members, func(m Member) bool { return m.Network == "" && m.Port != "" }) {
		return onDefaultBridge(in, "")
	}
	return !slices.ContainsFunc(members, func(m Member) bool { return m.Port != "" && !onDefaultBridge(in, m.Network) })
}

// onDefaultBridge reports whether a network's router has a patch port on the default network's bridge.
func onDefaultBridge(in Input, network string) bool {
	localnet := LocalnetPort(in.DefaultBridge, network, in.Node)
	return slices.ContainsFunc(in.Bridges, func(br Bridge) bool {
		return br.Name == in.DefaultBridge && slices.ContainsFunc(br.Ports, func(p Port) bool { return p.Localnet == localnet })
	})
}

func isDefault(in Input, br Bridge, members []Member) bool {
	if in.DefaultBridge != "" {
		return in.DefaultBridge == br.Name
	}
	return slices.ContainsFunc(members, func(m Member) bool { return m.Network == "" && m.Port != "" })
}

// source chooses the router that receives a bridge's external ARP and NDP. It returns the
// router's index in members, or -1 if no router qualifies.
//
// On the default network's bridge, it chooses the default network's router. On any other bridge it keeps the
// previous choice, unless ovs-vswitchd failed to open that router's patch port. For a new choice, it
// considers only routers whose patch port has an OpenFlow port number. Of these it takes the one whose
// network name sorts first.
func source(in Input, g Group, members []Member) int {
	if g.Default {
		return slices.IndexFunc(members, func(m Member) bool { return m.Network == "" && m.Port != "" })
	}
	best := -1
	prev, had := in.Previous[g.Bridge]
	for i, m := range members {
		if m.Port == "" || m.Network == "" || m.Deleting || m.OFPort < 0 {
			continue
		}
		if had && m.Network == prev {
			return i
		}
		if m.OFPort > 0 && (best < 0 || m.Network < members[best].Network) {
			best = i
		}
	}
	return best
}

// virtual lists the interface types that cannot be a physical port.
var virtual = map[string]bool{"internal": true, "patch": true, "geneve": true, "vxlan": true, "gre": true, "ip6gre": true,
	"erspan": true, "ip6erspan": true, "stt": true, "lisp": true, "gtpu": true, "bareudp": true, "srv6": true}

// uplinks returns the devices of the bridge's physical port: the port named in external_ids, or else the only
// candidate. If it finds none, it returns the reason.
func uplinks(br Bridge, host string) ([]Ingress, string) {
	var candidates []Port
	for _, p := range br.Ports {
		if br.Uplink != "" && p.Name == br.Uplink {
			return devices(p), ""
		}
		leadsToHost := p.Name == br.Name || p.Name == host
		if leadsToHost || len(p.Interfaces) == 0 || p.Localnet != "" ||
			slices.ContainsFunc(p.Interfaces, func(i Interface) bool { return virtual[i.Type] }) {
			continue
		}
		candidates = append(candidates, p)
	}
	switch {
	case br.Uplink != "":
		return nil, fmt.Sprintf("external_ids:bridge-uplink is %q, which is not a port of the bridge", br.Uplink)
	case len(candidates) == 1:
		return devices(candidates[0]), ""
	case len(candidates) == 0:
		return nil, "has no physical port"
	}
	names := make([]string, len(candidates))
	for i, p := range candidates {
		names[i] = p.Name
	}
	slices.Sort(names)
	return nil, fmt.Sprintf("cannot determine the physical port among %s", strings.Join(names, ", "))
}

// devices returns the interfaces of a port, sorted by name. The database schema guarantees at least one.
func devices(p Port) []Ingress {
	out := make([]Ingress, 0, len(p.Interfaces))
	for _, i := range p.Interfaces {
		out = append(out, Ingress{i.Name, i.OFPort})
	}
	slices.SortFunc(out, func(a, b Ingress) int { return cmp.Compare(a.Name, b.Name) })
	return out
}
