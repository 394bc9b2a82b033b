// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
)

// This file decides which transports can work. Many checks concern only native SRv6. If the UDP transport
// serves the node instead, their failures are no faults, and the report shows them as not applicable.

// transports holds what the checks of native SRv6 and the agent's status show about the two transports.
type transports struct {
	c      *Config
	f      *Facts
	status map[string]status.Node // the running agent's status of each other node
	// noNative is the reason why native SRv6 cannot work on this node, or empty. noNativeTo holds such a
	// reason for single other nodes, by name.
	noNative   string
	noNativeTo map[string]string
	// onlyUDP is true if this node does not use native SRv6 and does not need it.
	onlyUDP bool
}

// findTransports evaluates the results of the kernel, device and locator checks.
func findTransports(c *Config, f *Facts, checks []Check) *transports {
	t := &transports{c: c, f: f, status: map[string]status.Node{}, noNativeTo: map[string]string{}}
	for _, n := range f.Agent.Status.Nodes {
		t.status[n.Node] = n
	}
	if c.Transport == model.UDP {
		t.noNative = "the transport is set to udp"
	}
	if uplinks := f.Agent.Status.Uplinks; len(uplinks) == 1 {
		t.noNative = cmp.Or(t.noNative, uplinks[0].Idle)
	}
	for _, x := range checks {
		switch {
		case x.Outcome != Fail:
		case t.aboutNative(x):
			t.noNative = cmp.Or(t.noNative, strings.TrimPrefix(x.Object+": ", ": ")+x.Found)
		case aboutNativePath(x):
			t.noNativeTo[x.Object] = cmp.Or(t.noNativeTo[x.Object], x.Check+": "+x.Found)
		}
	}
	t.onlyUDP = c.Transport == model.UDP || t.udpServesAll() && (t.noNative != "" || f.Agent.Runs && len(t.status) > 0)
	return t
}

// aboutNative reports whether a check concerns something on this node that only native SRv6 needs.
func (t *transports) aboutNative(x Check) bool {
	switch x.Part {
	case "kernel":
		return slices.Contains([]string{"ipv6", "seg6", stepUplink, stepManaged}, x.Check) || x.Check == stepRules && t.f.Host.IPv6 != ""
	case "device":
		return t.f.Devices[x.Object].uplink && !slices.Contains([]string{"exists", "up", "use", "rss"}, x.Check)
	}
	return x.Part == "locator" && x.Check == "routes" && t.f.Host.IPv6 != ""
}

// aboutNativePath reports whether a check concerns the native path to the other node that is its object.
func aboutNativePath(x Check) bool {
	return x.Part == "locator" && slices.Contains([]string{"route", "ecmp", "next hop", "echo", "packet size"}, x.Check)
}

// udpServes reports whether the running agent sends UDP to a node. If no agent has chosen a transport, it
// reports whether the settings and objects allow UDP to that node.
func (t *transports) udpServes(node string) bool {
	if chosen := t.status[node].Transport; chosen != "" {
		return chosen == string(model.UDP)
	}
	r, known := t.f.UDP.Routes[node]
	return known && r.Off == ""
}

// udpServesAll reports whether no other node needs native SRv6.
func (t *transports) udpServesAll() bool {
	nodes := t.nodes()
	switch {
	case len(nodes) == 0:
		// The agent of a single node needs an uplink only if the user selected one and UDP is ruled out.
		return t.f.UDP.Off == "" || t.c.Transport == model.Auto && t.c.foundUplinks
	case t.f.Desired == nil:
		// Without the objects, doctor cannot tell what a node needs that the agent does not reach.
		nodes = slices.DeleteFunc(nodes, func(name string) bool { return t.status[name].Transport == "" })
	}
	return len(nodes) > 0 && !slices.ContainsFunc(nodes, func(name string) bool { return !t.udpServes(name) })
}

// needsUDP reports whether packets to a node travel in UDP, or will do so when an agent runs.
func (t *transports) needsUDP(node string) bool {
	return t.udpServes(node) && (t.status[node].Transport != "" || t.noNative != "" || t.noNativeTo[node] != "" || t.f.UDP.Routes[node].IPsec)
}

// nodes returns the sorted names of the other nodes.
func (t *transports) nodes() []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(t.status)), maps.Keys(t.f.UDP.Routes))
	slices.Sort(names)
	return slices.Compact(names)
}

// excuse marks the warnings and failures of native SRv6 as not applicable where the UDP transport is used
// instead. Where UDP could be used but lacks something, it adds that to the remedy.
func (t *transports) excuse(checks []Check) []Check {
	for i, x := range checks {
		unneeded := t.onlyUDP && (t.aboutNative(x) || aboutNativePath(x)) || aboutNativePath(x) && t.needsUDP(x.Object)
		if unneeded && (x.Outcome == Fail || x.Outcome == Warn) {
			checks[i] = subject{x.Part, x.Object}.none(x.Check, "only native SRv6 needs this: %s", x.Found)
		} else if off := cmp.Or(t.f.UDP.Off, t.f.UDP.Routes[x.Object].Off); x.Outcome == Fail && off != "" && t.c.Transport == model.Auto && (t.aboutNative(x) || aboutNativePath(x)) {
			checks[i].Remedy += "; or use the UDP transport, which is off: " + off
		}
	}
	return checks
}

// checks returns the checks that tell which transports work on this node, and which one reaches each other
// node.
func (t *transports) checks() []Check {
	a, c, u := subject{"transport", ""}, t.c, &t.f.UDP
	var out []Check
	switch {
	case t.noNative != "" && t.onlyUDP && c.Transport != model.UDP:
		out = append(out, a.none("native", "not used: %s; picot doctor --transport native prints what it needs", t.noNative))
	case t.noNative != "":
		out = append(out, a.none("native", "not used: %s", t.noNative))
	case len(c.Uplinks) == 0:
		out = append(out, a.none("native", "doctor found no uplink to check: set --uplink, or add a route to the other nodes"))
	default:
		out = append(out, a.ok("native", "this node can use it over %s", strings.Join(c.Uplinks, ", ")))
	}
	switch {
	case u.Off != "" && c.Transport == model.UDP:
		out = append(out, a.fail("udp", "add what is missing, as docs/underlay.md describes", "it cannot work: %s", u.Off))
	case u.Off != "":
		out = append(out, a.none("udp", "not used: %s", u.Off))
	default:
		out = append(out, t.portCheck(a))
	}
	for _, node := range t.nodes() {
		out = append(out, t.nodeChecks(node)...)
	}
	return out
}

// portCheck checks that the running agent has opened the UDP port, or that an agent could open it.
func (t *transports) portCheck(a subject) Check {
	c, f, closed := t.c, t.f, ""
	if u := f.Agent.Status.UDP; u != nil {
		closed = u.Error
	}
	// A port that the agent cannot open is a failure only if this node depends on UDP.
	report := a.warn
	if t.onlyUDP || slices.ContainsFunc(t.nodes(), t.needsUDP) {
		report = a.fail
	}
	switch {
	case f.Agent.Runs && (f.Agent.Status.UDP == nil || closed != "" && f.Desired == nil):
		return a.none("udp", "not used: %s", cmp.Or(closed, "the agent has no UDP sockets"))
	case f.Agent.Runs && closed != "":
		return report("udp", "follow the text; picot show status shows whether the problem is gone", "%s", closed)
	case f.Agent.Runs:
		return a.ok("udp", "the agent receives at port %d", c.UDPPort)
	case f.UDP.PortHolder == "":
		return a.ok("udp", "port %d is free; firewalls between the nodes must let it pass", c.UDPPort)
	case f.Agent.Denied || c.ownerUnknown(f):
		return a.none("udp", "port %d is in use, probably by the agent: %s", c.UDPPort, f.UDP.PortHolder)
	}
	return report("udp", "give the agent another --udp-port, or stop that program", "port %d is in use by %s", c.UDPPort, f.UDP.PortHolder)
}

// nodeChecks reports which transport reaches another node, and whether the kernel has a route for UDP to it.
func (t *transports) nodeChecks(node string) (out []Check) {
	a, s := subject{"transport", node}, t.status[node]
	r, known := t.f.UDP.Routes[node]
	switch {
	case s.Error != "" && t.udpServes(node):
		out = append(out, a.fail("in use", "follow the text, and run picot doctor on that node too", "%s", s.Error))
	case s.Transport != "":
		out = append(out, a.ok("in use", "%s", strings.TrimSuffix(s.Transport+": "+s.TransportReason, ": ")))
	}
	switch {
	case !known || t.f.UDP.Off != "":
	case r.Off != "" && t.c.Transport == model.UDP:
		out = append(out, a.fail("udp route", "give its SRv6Node spec.addresses, and run its agent with --transport udp or auto", "%s", r.Off))
	case r.Off != "":
		out = append(out, a.none("udp route", "not used: %s", r.Off))
	case r.Err != nil:
		report := a.warn
		if t.needsUDP(node) {
			report = a.fail
		}
		out = append(out, report("udp route", "add a route to that address, or correct the node's address (annotation picot.dev/address, or spec.addresses)", "%v", r.Err))
	case r.IPsec:
		out = append(out, a.ok("udp route", "to %s dev %s, with IPsec", r.To, r.Device))
	default:
		out = append(out, a.ok("udp route", "to %s dev %s", r.To, r.Device))
	}
	return out
}

// narrowestUDP returns the limit of the narrowest route to the nodes that pass a test. If doctor knows no
// other node and this node uses only UDP, it returns the limit of the first uplink.
func (t *transports) narrowestUDP(test func(node string) bool) (least pathLimit) {
	for _, node := range t.nodes() {
		r := t.f.UDP.Routes[node]
		l := pathLimit{"the route to node " + node, r.MTU, model.SRv6Overhead + model.UDPOverhead(r.To.Addr())}
		if r.MTU > 0 && r.Off == "" && test(node) && (least.mtu == 0 || l.maxPacket() < least.maxPacket()) {
			least = l
		}
	}
	if t.onlyUDP && len(t.nodes()) == 0 && len(t.c.Uplinks) > 0 {
		return pathLimit{"device " + t.c.Uplinks[0], t.f.Devices[t.c.Uplinks[0]].MTU, model.SRv6Overhead + model.UDPOverhead6}
	}
	return least
}

// udpMTU checks that the networks of this node fit into the UDP transport. A network that does not fit is a
// failure if UDP is in use on that path, and a warning if UDP is only the fallback.
func (t *transports) udpMTU() []Check {
	a := subject{"mtu", ""}
	need, why := requiredMTU(t.c, t.f.Desired)
	l, report := t.narrowestUDP(t.needsUDP), a.fail
	if l.mtu == 0 || need <= l.maxPacket() {
		l, report = t.narrowestUDP(func(string) bool { return true }), a.warn
	}
	switch {
	case l.mtu == 0:
		return nil
	case need > l.maxPacket():
		return []Check{report("udp", fmt.Sprintf("raise the MTU of the underlay to %d; or mtu: %d in the network", need+l.overhead, l.maxPacket()),
			"%d on %s; needed: %d (%s) + %d (Ethernet, IPv6, GRE, UDP and IP) = %d", l.mtu, l.where, need, why, l.overhead, need+l.overhead)}
	}
	return []Check{a.ok("udp", "%d on %s, enough for inner packets of %d", l.mtu, l.where, l.maxPacket())}
}
