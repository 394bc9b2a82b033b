// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"sigs.k8s.io/json"

	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/api/wellknown"
)

// These limits keep one pod from taking all ports of a node, or all addresses of a network.
const (
	MaxInterfaces = 8  // MaxInterfaces is the maximum number of picot interfaces in one pod.
	MaxAddresses  = 4  // MaxAddresses is the maximum number of addresses that a pod can request per interface.
	MaxRoutes     = 32 // MaxRoutes is the maximum number of routes that a pod can request per interface.
)

// MaxAnnotation is the maximum length in bytes of a Pod annotation that picot parses. A tenant can write 256
// KiB, and parsing a list of that length takes over 100 MiB.
const MaxAnnotation = 32 << 10

// Selection is one interface that a pod asks for.
type Selection struct {
	Network   string `json:"name"`
	Interface string `json:"interface"`
	// MAC is the MAC address that the pod asks for. If it is empty, the agent chooses one.
	MAC string `json:"mac"`
	// IPs are the IP addresses that the pod asks for, with or without a prefix length.
	IPs    []string `json:"ips"`
	Routes []Route  `json:"routes"`
	// DefaultRoute lists the gateways of the pod's default routes. An empty list, unlike nil, asks for
	// default routes via the network's gateway.
	DefaultRoute []netip.Addr `json:"default-route"`
	Bandwidth    Bandwidth    `json:"bandwidth"`
	// Ignored holds the value of [IgnoredField].
	Ignored string `json:"ipam-claim-reference"`
}

// IgnoredField is a field of the standard list of networks that picot does not implement. Other programs add it to
// pods, so it must not keep a pod from starting.
const IgnoredField = "ipam-claim-reference"

// Route is a route that a pod asks for.
type Route struct {
	Dst netip.Prefix `json:"dst"`
	// GW is the route's next hop. The zero value selects the network's gateway.
	GW netip.Addr `json:"gw,omitzero"`
}

// ParseNetworks reads the annotation [wellknown.NetworksAnnotation]: a list such as "red, blue@net7", or a JSON list of
// [Selection]. An interface without a name is net1 if it is the first of the list, net2 if it is the second, and so on.
func ParseNetworks(text string) ([]Selection, error) {
	list, err := decodeNetworks(text, MaxInterfaces)
	if err != nil {
		return nil, err
	}
	for i := range list {
		s := &list[i]
		s.Interface = cmp.Or(s.Interface, fmt.Sprintf("net%d", i+1))
		if err := s.Validate(); err != nil {
			return nil, err
		}
		for _, earlier := range list[:i] {
			switch {
			case earlier.Interface == s.Interface:
				return nil, fmt.Errorf("two networks on interface %s: give each its own", s.Interface)
			case earlier.DefaultRoute != nil && s.DefaultRoute != nil:
				return nil, fmt.Errorf("networks %s and %s both have default-route: keep one", earlier.Network, s.Network)
			}
		}
	}
	return list, nil
}

// AsksForNetworks reports whether a pod with these annotations uses picot. It also returns true for an
// invalid list of networks, because such a pod must not start without its networks.
func AsksForNetworks(annotations map[string]string) bool {
	list, err := ParseNetworks(annotations[wellknown.NetworksAnnotation])
	return err != nil || len(list) > 0
}

func tooMany(networks, limit int) error {
	return fmt.Errorf("%d networks: a pod can have at most %d", networks, limit)
}

func decodeNetworks(text string, limit int) (list []Selection, err error) {
	if len(text) > MaxAnnotation {
		return nil, fmt.Errorf("longer than %d bytes: shorten it", MaxAnnotation)
	}
	text = strings.TrimSpace(text)
	if text == "" {
		return nil, nil
	}
	if text[0] == '[' || text[0] == '{' {
		unknown, err := json.UnmarshalStrict([]byte(text), &list)
		err = cmp.Or(err, cmp.Or(unknown...))
		if err != nil {
			return nil, fmt.Errorf(`%w: want a list such as [{"name": "red", "ips": ["10.0.0.5"]}], with the fields name, interface, mac, ips, routes, default-route and bandwidth (ingressRate, egressRate)`, err)
		}
		if len(list) > limit {
			return nil, tooMany(len(list), limit)
		}
		return list, nil
	}
	if n := strings.Count(text, ",") + 1; n > limit {
		return nil, tooMany(n, limit)
	}
	for part := range strings.SplitSeq(text, ",") {
		network, ifname, named := strings.Cut(strings.TrimSpace(part), "@")
		if named && ifname == "" {
			return nil, errors.New(`no interface after @: write it like "red, blue@net2"`)
		}
		list = append(list, Selection{Network: network, Interface: ifname})
	}
	return list, nil
}

var (
	networkName = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$`)
	// interfaceName matches the interface names that a pod may request. It allows fewer names than the kernel
	// does, because the kernel would replace a "%d" in a name with a number, and because the names become
	// parts of paths in /proc/sys.
	interfaceName = regexp.MustCompile(`^[A-Za-z0-9][-A-Za-z0-9_.]{0,14}$`)
)

// IsNetworkName reports whether a Network can have this name.
func IsNetworkName(name string) bool { return networkName.MatchString(name) }

// Validate checks the fields of a Selection that do not depend on the Network's configuration.
func (s *Selection) Validate() error {
	if !IsNetworkName(s.Network) {
		return fmt.Errorf(`%q is not a network's name: write it like "red, blue@net2"`, s.Network)
	}
	if !interfaceName.MatchString(s.Interface) || slices.Contains([]string{"lo", "all", "default"}, s.Interface) {
		return fmt.Errorf("network %s: invalid interface %q: want a name such as net1, of at most 15 letters, digits and dashes", s.Network, s.Interface)
	}
	if _, vlan := SplitVLAN(s.Interface); vlan != 0 {
		return fmt.Errorf("network %s: interface %s has the name of a trunk's VLAN: choose one without %q", s.Network, s.Interface, vlanSeparator)
	}
	if err := s.validateFields(); err != nil {
		return fmt.Errorf("network %s: %w", s.Network, err)
	}
	return nil
}

func (s *Selection) validateFields() error {
	switch {
	case len(s.IPs) > MaxAddresses:
		return fmt.Errorf("%d addresses: an interface can have at most %d", len(s.IPs), MaxAddresses)
	case len(s.Routes) > MaxRoutes:
		return fmt.Errorf("%d routes: an interface can have at most %d", len(s.Routes), MaxRoutes)
	case s.MAC != "" && !isUnicastMAC(s.MAC):
		return fmt.Errorf("invalid MAC address %q: want a unicast address such as 02:00:00:00:00:0a", s.MAC)
	}
	seen := map[netip.Addr]bool{}
	for _, text := range s.IPs {
		ip, err := netip.ParseAddr(text)
		if p, e := netip.ParsePrefix(text); e == nil {
			ip, err = p.Addr(), nil
		}
		if err != nil || !isUnicast(ip) {
			return fmt.Errorf("invalid address %q: want one such as 10.0.0.5 or 10.0.0.5/24", text)
		}
		if seen[ip] {
			return fmt.Errorf("address %s is listed twice: remove one", ip)
		}
		seen[ip] = true
	}
	return cmp.Or(s.Bandwidth.validate(), s.ValidateRoutes())
}

// ValidateRoutes is the part of [Selection.Validate] that checks Routes and DefaultRoute.
func (s *Selection) ValidateRoutes() error {
	for _, r := range s.Routes {
		switch {
		case !r.Dst.IsValid() || r.Dst != r.Dst.Masked() || r.Dst.Addr().Is4In6():
			return fmt.Errorf(`route to %s: want "dst" with a prefix such as 10.9.0.0/16`, r.Dst)
		case r.Dst.Bits() == 0:
			return fmt.Errorf(`route to %s: use "default-route" instead`, r.Dst)
		case r.GW.IsValid() && (!isUnicast(r.GW) || r.GW.Is4() != r.Dst.Addr().Is4()):
			return fmt.Errorf("route to %s: invalid gw %s: want a unicast address of the same family", r.Dst, r.GW)
		}
	}
	for i, gw := range s.DefaultRoute {
		if !isUnicast(gw) || slices.ContainsFunc(s.DefaultRoute[:i], func(a netip.Addr) bool { return a.Is4() == gw.Is4() }) {
			return fmt.Errorf("invalid default-route %v: want at most one gateway of each family, or [] for the network's gateway", s.DefaultRoute)
		}
	}
	return nil
}

func isUnicast(ip netip.Addr) bool {
	return packet.IPFromAddr(ip).IsHost() && ip.Zone() == "" && !ip.Is4In6()
}

func isUnicastMAC(text string) bool {
	mac, err := net.ParseMAC(text)
	return err == nil && len(mac) == 6 && mac[0]&1 == 0 && [6]byte(mac) != [6]byte{}
}
