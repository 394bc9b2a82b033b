// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/internal/model"
)

// UDP holds the facts about the UDP transport.
type UDP struct {
	// Off is the reason why this node cannot use the UDP transport at all. It is empty if doctor knows none.
	Off string
	// Routes maps the name of each other node to the route to its address. It is empty if doctor has no
	// objects.
	Routes map[string]Route
	// PortHolder describes the processes that have bound the UDP port. It is empty if the port is free, or if
	// an agent runs.
	PortHolder string
}

// Route describes how the kernel reaches the address of another node.
type Route struct {
	routes.Path
	To     netip.AddrPort // the zero value if the node has no address
	Device string
	// Off is the reason why the agent would not send UDP to the node even if there is a route, or empty.
	Off string
}

func readUDP(c *Config, f *Facts) UDP {
	u := UDP{Off: whyNoUDP(c, f.Desired), Routes: map[string]Route{}}
	if u.Off == "" && !f.Agent.Runs {
		u.PortHolder = portHolder(c.UDPPort)
	}
	k, err := routes.Open(nil)
	if err != nil {
		return u // readRouting meets the same error and reports it
	}
	defer k.Close()
	if f.Desired == nil {
		return u
	}
	for name, n := range f.Desired.State.Nodes {
		if name == c.Node {
			continue
		}
		r := firstRoute(k, n.UDPAddresses(c.UDPPort)...)
		switch {
		case u.Off != "":
			r.Off = u.Off
		case !r.To.IsValid():
			r.Off = "its SRv6Node has no spec.addresses"
		case n.Receives != nil && len(n.Receives.UDP) == 0:
			r.Off = "its agent does not receive UDP"
		case len(n.Via) > 0 && c.Transport != model.UDP:
			r.Off = "UDP would bypass its spec.via"
		}
		u.Routes[name] = r
	}
	return u
}

// whyNoUDP returns the reason why the settings or the objects rule out the UDP transport on this node, or "".
func whyNoUDP(c *Config, w *Desired) string {
	if c.Transport == model.Native {
		return "the transport is set to native"
	}
	if w == nil {
		return ""
	}
	if self, known := w.State.Nodes[c.Node]; known && len(self.Addresses) == 0 {
		return "SRv6Node " + c.Node + " has no spec.addresses"
	}
	if c.Manifests != "" && w.State.Secrets == (model.Secrets{}) {
		return "the manifests have no Secret picot-udp"
	}
	return ""
}

// firstRoute returns the route to the first address that has one. If none has, it returns the error for the
// first address.
func firstRoute(k *routes.Netlink, to ...netip.AddrPort) Route {
	if len(to) == 0 {
		return Route{}
	}
	paths := k.Paths(to...)
	i := max(0, slices.IndexFunc(paths, func(p routes.Path) bool { return p.Err == nil }))
	return Route{Path: paths[i], To: to[i], Device: deviceName(paths[i].Link)}
}

// deviceName returns the name of the device with the given index, or "" if there is none.
func deviceName(index int) string {
	if d, err := net.InterfaceByIndex(index); err == nil {
		return d.Name
	}
	return ""
}

// portHolder describes the processes that have a UDP socket on a port, or returns "" if the port is free. It
// reads the kernel's socket lists, because binding the port could keep a starting agent from using it.
func portHolder(port uint16) string {
	var sockets []string
	for _, file := range []string{"udp", "udp6"} {
		text, _ := os.ReadFile("/proc/thread-self/net/" + file) // a kernel without IPv6 has no file udp6
		for line := range strings.Lines(string(text)) {
			// Field 1 is the local address and port in hexadecimal, and field 9 is the socket's inode
			// (udp4_format_sock in net/ipv4/udp.c).
			if fields := strings.Fields(line); len(fields) > 9 && strings.HasSuffix(fields[1], fmt.Sprintf(":%04X", port)) {
				sockets = append(sockets, "socket:["+fields[9]+"]")
			}
		}
	}
	if len(sockets) == 0 {
		return ""
	}
	found := holders(func(fd, _ string) bool {
		target, err := os.Readlink(fd)
		return err == nil && slices.Contains(sockets, target)
	})
	return cmp.Or(strings.Join(found, ", "), "a tunnel of the kernel, or a process that is not visible from here")
}

// findUplinks returns the names of the uplinks to check. These are the devices that c.Uplinks or the node's
// spec.uplink selects. Without these settings they are the uplinks of the running agent, or else the device
// that leads to the other nodes.
func findUplinks(c *Config, f *Facts) (names []string) {
	var likely []string
	for _, u := range f.Agent.Status.Uplinks {
		likely = append(likely, u.Device)
	}
	entries := c.Uplinks
	if f.Desired != nil && f.Desired.State.Nodes[c.Node].Uplink != "" {
		entries = strings.Split(strings.ReplaceAll(f.Desired.State.Nodes[c.Node].Uplink, " ", ""), ",")
		if f.Agent.Runs {
			return likely // the agent ignores a wrong spec.uplink, and reports that itself
		}
	}
	if len(entries) == 0 && f.Agent.Runs {
		return likely
	}
	likely = append(likely, devicesToOthers(c, f)...)
	if len(entries) == 0 {
		return likely[:min(1, len(likely))]
	}
	selectors, err := device.ParseSelectors(entries)
	if err != nil {
		return entries // the device checks report that no such devices exist
	}
	for _, s := range selectors {
		links, _ := device.Matching(s) // a selector without a match is reported as a missing device
		var matching []string
		for _, l := range links {
			matching = append(matching, l.Attrs().Name)
		}
		candidates := slices.Concat(likely, matching)
		name := s.String()
		if i := slices.IndexFunc(candidates, func(d string) bool { return slices.Contains(matching, d) && !slices.Contains(names, d) }); i >= 0 {
			name = candidates[i]
		}
		names = append(names, name)
	}
	return names
}

// devicesToOthers returns the devices of the routes to the other nodes' addresses, then those of the routes to
// their locators, and last the device of the default route.
func devicesToOthers(c *Config, f *Facts) []string {
	k, err := routes.Open(nil)
	if err != nil {
		return nil
	}
	defer k.Close()
	var byAddress, byLocator []string
	for _, name := range slices.Sorted(maps.Keys(f.UDP.Routes)) {
		r, n := f.UDP.Routes[name], f.Desired.State.Nodes[name]
		if byAddress = append(byAddress, r.Device); r.Device != "" {
			continue
		}
		to := n.Locator.Addr()
		if n.NextHop.IsGlobalUnicast() {
			to = n.NextHop
		}
		hops, _ := k.Lookup(to, c.Owner.Mark) // pathChecks reports a missing route
		for _, h := range hops {
			byLocator = append(byLocator, deviceName(h.Link))
		}
	}
	// Only a default route leads to these addresses, which are reserved for documentation (RFC 5737, RFC 9637).
	byDefault := firstRoute(k, netip.MustParseAddrPort("203.0.113.254:9"), netip.MustParseAddrPort("[3fff::1]:9"))
	return slices.DeleteFunc(append(slices.Concat(byAddress, byLocator), byDefault.Device), func(name string) bool { return name == "" })
}
