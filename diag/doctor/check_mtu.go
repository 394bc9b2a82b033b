// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"picot.dev/picot/fastpath/icmperr"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// overhead returns how many bytes encapsulation adds to an IP packet that is sent to node n, and a text that
// lists the added headers. These are the inner Ethernet header, the outer IPv6 header and, if the node has
// spec.via, a Segment Routing Header (SRH).
func overhead(n model.Node) (bytes int, text string) {
	bytes, text = srv6.BaseOverhead, "14 Ethernet + 40 IPv6"
	mac := packet.MAC{2, 0, 0, 0, 0, 1}
	l, err := srv6.LocatorFrom(n.Locator)
	if err != nil {
		return bytes, text
	}
	e, err := srv6.NewEncap(srv6.EncapConfig{SrcMAC: mac, DstMAC: mac, Source: l, Dest: l, Function: srv6.DefaultFunction, Via: n.Via})
	if err != nil {
		return bytes, text
	}
	if srh := e.Overhead() - bytes; srh > 0 {
		bytes, text = e.Overhead(), fmt.Sprintf("%s + %d SRH", text, srh)
	}
	return bytes, text
}

// maxOverhead returns the largest encapsulation overhead on the path to any other node.
func maxOverhead(c *Config, w *Desired) (bytes int, text string) {
	bytes, text = overhead(model.Node{})
	if w == nil {
		return bytes, text
	}
	for name, n := range w.State.Nodes {
		if b, t := overhead(n); name != c.Node && b > bytes {
			bytes, text = b, t+", to node "+name
		}
	}
	return bytes, text
}

// localNetworks returns the networks that have endpoints on this node.
func localNetworks(c *Config, w *Desired) map[string]model.Network {
	out := map[string]model.Network{}
	for _, e := range w.endpointsOn(c.Node) {
		if n, ok := w.State.Networks[e.Network]; ok {
			out[n.Name] = n
		}
	}
	return out
}

// requiredMTU returns the largest inner MTU that a network on this node requires, and the reason. It returns
// 0 if no network requires one.
func requiredMTU(c *Config, w *Desired) (bytes int, why string) {
	networks := localNetworks(c, w)
	for _, name := range slices.Sorted(maps.Keys(networks)) {
		n := networks[name]
		if n.Has6() && n.MTU == 0 && icmperr.MinMTU6 > bytes {
			bytes, why = icmperr.MinMTU6, "the IPv6 minimum, network "+name
		}
		if n.MTU > bytes {
			bytes, why = n.MTU, "mtu of network "+name
		}
	}
	return bytes, why
}

// longestEcho is the maximum length of an echo request that doctor sends.
const longestEcho = 3800

// packetSize returns the length of the echo requests that test the MTU of the path to a node. This is the
// length that the networks need, but at most the MTU of the next hops. A result of 0 means that the path is
// not tested.
//
// The path to a node with spec.via is never tested, because an echo request would not pass the waypoints that
// the agent's packets pass.
func packetSize(c *Config, f *Facts, node string, w Path) int {
	n := f.Desired.State.Nodes[node]
	if len(n.Via) > 0 || len(w.Hops) == 0 {
		return 0
	}
	size := longestEcho
	if need, _ := requiredMTU(c, f.Desired); need > 0 {
		head, _ := overhead(n)
		size = min(size, need+head)
	}
	for _, h := range w.Hops {
		size = min(size, h.MTU)
	}
	if size <= shortest {
		return 0
	}
	return size
}

func mtuChecks(c *Config, f *Facts, t *transports) []Check {
	var out []Check
	limit := t.narrowestUDP(t.needsUDP)
	if !t.onlyUDP {
		out = nativeMTUs(c, f)
		head, _ := maxOverhead(c, f.Desired)
		for _, name := range c.Uplinks {
			if d := f.Devices[name]; d.Exists && (limit.mtu == 0 || d.MTU-head < limit.maxPacket()) {
				limit = pathLimit{"uplink " + name, d.MTU, head}
			}
		}
	}
	return slices.Concat(out, t.udpMTU(), workloadMTUs(c, f, limit))
}

// pathLimit describes which packets a path to other nodes carries.
type pathLimit struct {
	where    string // the path, as text for the user
	mtu      int    // the MTU of the path in bytes; 0 if there is no path
	overhead int    // the bytes that picot adds to an IP packet on the path
}

func (l pathLimit) maxPacket() int { return l.mtu - l.overhead }

// nativeMTUs checks the MTUs of the uplinks and the path MTUs of native SRv6.
func nativeMTUs(c *Config, f *Facts) []Check {
	var out []Check
	head, text := maxOverhead(c, f.Desired)
	seen := map[int][]string{}
	for _, name := range c.Uplinks {
		d := f.Devices[name]
		if !d.Exists {
			continue
		}
		seen[d.MTU] = append(seen[d.MTU], name)
		out = append(out, uplinkMTU(c, f, &d, head, text))
	}
	if len(seen) > 1 {
		var each []string
		for _, mtu := range slices.Sorted(maps.Keys(seen)) {
			each = append(each, fmt.Sprintf("%s: %d", strings.Join(seen[mtu], ", "), mtu))
		}
		most := slices.Max(slices.Collect(maps.Keys(seen)))
		out = append(out, subject{"mtu", ""}.warn("equal", fmt.Sprintf("ip link set dev DEVICE mtu %d, on each uplink", most), "%s: the maximum packet size depends on the uplink that a flow uses", strings.Join(each, "; ")))
	} else if len(c.Uplinks) > 1 && len(seen) == 1 {
		out = append(out, subject{"mtu", ""}.ok("equal", "all uplinks have the same MTU"))
	}
	for _, n := range f.Agent.Status.Nodes {
		if n.PathMTU > 0 {
			out = append(out, subject{"mtu", n.Node}.warn("path", "raise the MTU of the underlay's links on the path; the agent tries larger packets again after ten minutes",
				"the underlay sent Packet Too Big: the path MTU to its locator is only %d", n.PathMTU))
		}
	}
	return out
}

func uplinkMTU(c *Config, f *Facts, d *Device, head int, text string) Check {
	a := subject{"mtu", d.Name}
	set := func(mtu int) string {
		return fmt.Sprintf("ip link set dev %s mtu %d, and the same in the underlay (%d for frames with a VLAN tag)", d.Name, mtu, mtu+4)
	}
	need, why := requiredMTU(c, f.Desired)
	if need == 0 {
		return a.ok("uplink", "%d, enough for inner packets of %d: %d - %d (%s)", d.MTU, d.MTU-head, d.MTU, head, text)
	}
	sum := fmt.Sprintf("%d (%s) + %d (%s) = %d", need, why, head, text, need+head)
	if d.MTU < need+head {
		return a.fail("uplink", set(need+head)+fmt.Sprintf("; or mtu: %d in the network", max(d.MTU-head, 0)), "%d; needed: %s", d.MTU, sum)
	}
	return a.ok("uplink", "%d; needed: %s", d.MTU, sum)
}

// workloadMTUs warns of each workload device whose MTU is too large for the narrowest path in use. The pod on
// such a device gets an ICMP error for each packet that is too long.
func workloadMTUs(c *Config, f *Facts, l pathLimit) []Check {
	var out []Check
	endpoints := f.Desired.endpointsOn(c.Node)
	for _, name := range slices.Sorted(maps.Keys(f.Devices)) {
		d := f.Devices[name]
		if d.uplink || !d.Exists || l.mtu == 0 {
			continue
		}
		for _, e := range endpoints {
			if e.Interface == name {
				d.MTU = e.MTUBehind(d.MTU)
			}
		}
		a, outer := subject{"mtu", name}, d.MTU+l.overhead
		if outer > l.mtu {
			out = append(out, a.warn("workload", fmt.Sprintf("ip link set dev %s mtu %d, at both ends; or raise the MTU of the underlay to %d", name, l.maxPacket(), outer),
				"%d + %d = %d exceeds the %d of %s: long packets to other nodes get an ICMP error", d.MTU, l.overhead, outer, l.mtu, l.where))
			continue
		}
		out = append(out, a.ok("workload", "%d + %d = %d, within the %d of %s", d.MTU, l.overhead, outer, l.mtu, l.where))
	}
	return out
}
