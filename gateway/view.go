// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	db "picot.dev/picot/gateway/ovsdb"
	"picot.dev/picot/gateway/topology"
)

// ovsView holds the bridges and bridge mappings of the Open_vSwitch database.
type ovsView struct {
	bridges  []topology.Bridge
	mappings map[string]string // maps the name of a physical network to its bridge
}

// readOVS reads the bridges from the cache of an Open_vSwitch session.
func readOVS(s *db.Session) ovsView {
	v := ovsView{mappings: map[string]string{}}
	for _, o := range db.Rows[db.OVS](s, db.TableOpenVSwitch) {
		for pair := range strings.SplitSeq(o.ExternalIDs["ovn-bridge-mappings"], ",") {
			if network, br, ok := strings.Cut(strings.TrimSpace(pair), ":"); ok {
				v.mappings[network] = br
			}
		}
	}
	ports := db.Rows[db.Port](s, db.TablePort)
	ifaces := db.Rows[db.Interface](s, db.TableInterface)
	for _, b := range db.Rows[db.Bridge](s, db.TableBridge) {
		br := topology.Bridge{Name: b.Name, Uplink: b.ExternalIDs["bridge-uplink"], MAC: b.OtherConfig["hwaddr"], Snooping: b.Snooping}
		for _, id := range b.Ports {
			p := ports[id]
			if p == nil {
				continue
			}
			port := topology.Port{Name: p.Name, Localnet: p.ExternalIDs["ovn-localnet-port"]}
			mode := "trunk"
			if p.Tag != nil {
				mode = "access"
				port.Tag = uint16(*p.Tag)
			}
			onlyUntagged := p.Tag != nil && *p.Tag == 0
			port.VLANRules = onlyUntagged || len(p.Trunks) > 0 || (p.VLANMode != nil && *p.VLANMode != mode)
			for _, id := range p.Interfaces {
				i := ifaces[id]
				if i == nil {
					continue
				}
				no := 0
				if i.OFPort != nil {
					no = *i.OFPort
				}
				port.Interfaces = append(port.Interfaces, topology.Interface{Name: i.Name, Type: i.Type, OFPort: no})
				if i.Name == b.Name && br.MAC == "" && i.MACInUse != nil {
					br.MAC = *i.MACInUse
				}
			}
			br.Ports = append(br.Ports, port)
		}
		slices.SortFunc(br.Ports, func(a, b topology.Port) int { return cmp.Compare(a.Name, b.Name) })
		v.bridges = append(v.bridges, br)
	}
	slices.SortFunc(v.bridges, func(a, b topology.Bridge) int { return cmp.Compare(a.Name, b.Name) })
	return v
}

func (v ovsView) has(br string) bool {
	return slices.ContainsFunc(v.bridges, func(b topology.Bridge) bool { return b.Name == br })
}

// readRouters returns this node's gateway routers and the version of northd from a northbound session. A
// router port counts only if its name matches the network named in its external_ids.
func readRouters(s *db.Session, node string) ([]topology.Router, string) {
	ports := db.Rows[db.RouterPort](s, db.TableRouterPort)
	ages := map[string]time.Duration{} // maps the UUID of a Logical_Router_Port row to the age at which its router's MAC bindings expire
	for _, r := range db.Rows[db.Router](s, db.TableRouter) {
		if age := minAge(r.Options["mac_binding_age_threshold"]); age > 0 {
			for _, id := range r.Ports {
				ages[id] = age
			}
		}
	}
	var out []topology.Router
	for id, p := range ports {
		network := p.ExternalIDs["k8s.ovn.org/network"]
		if (network == "" && p.ExternalIDs["gateway-physical-ip"] != "yes") || p.Name != topology.RouterPort(network, node) {
			continue
		}
		out = append(out, topology.Router{Network: network, Port: p.Name, MAC: p.MAC, Networks: prefixes(p.Networks), MaxAge: ages[id]})
	}
	slices.SortFunc(out, func(a, b topology.Router) int { return cmp.Compare(a.Port, b.Port) })
	version := ""
	for _, g := range db.Rows[db.NBGlobal](s, db.TableNBGlobal) {
		version = g.Options["northd_internal_version"]
	}
	return out, version
}

// readVLANs returns the VLAN of each localnet port that has one, from a northbound session.
func readVLANs(s *db.Session) map[string]uint16 {
	vlans := map[string]uint16{}
	for _, p := range db.Rows[db.SwitchPort](s, db.TableSwitchPort) {
		if p.TagRequest != nil {
			vlans[p.Name] = uint16(*p.TagRequest)
		}
	}
	return vlans
}

// gatewayNodes lists the nodes that have a gateway router of the default network.
func gatewayNodes(s *db.Session) []string {
	var out []string
	for _, p := range db.Rows[db.RouterPort](s, db.TableRouterPort) {
		if node, ok := strings.CutPrefix(p.Name, topology.RouterPort("", "")); ok && p.ExternalIDs["gateway-physical-ip"] == "yes" {
			out = append(out, node)
		}
	}
	slices.Sort(out)
	if len(out) > 5 {
		out = append(out[:5], "others")
	}
	return out
}

// minAge returns the smallest non-zero age in the option mac_binding_age_threshold, or 0 if bindings never
// expire. The option is a number of seconds or, since OVN 24.03, "CIDR:seconds;...;seconds" (ovn-nb(5)).
func minAge(option string) time.Duration {
	least := 0
	for part := range strings.SplitSeq(option, ";") {
		if _, age, ok := strings.CutLast(part, ":"); ok {
			part = age
		}
		if n, err := strconv.Atoi(strings.TrimSpace(part)); err == nil && n > 0 && (least == 0 || n < least) {
			least = n
		}
	}
	return time.Duration(least) * time.Second
}

// useStatic reports whether to write static bindings, given northd's version, such as "24.09.1-20.37.0-76.8".
// Many static bindings slow northd down before 25.03 (commit 42ffb62a5). An unknown version counts as old,
// because copied bindings work with every version.
func useStatic(policy StaticPolicy, version string) bool {
	switch policy {
	case StaticAlways:
		return true
	case StaticNever:
		return false
	}
	parts := strings.SplitN(version, ".", 3)
	if len(parts) < 2 {
		return false
	}
	year, err1 := strconv.Atoi(parts[0])
	month, err2 := strconv.Atoi(parts[1])
	if err1 != nil || err2 != nil {
		return false
	}
	return year > 25 || (year == 25 && month >= 3)
}

// routerPorts returns the names of all router ports in the northbound database.
func routerPorts(s *db.Session) map[string]bool {
	out := map[string]bool{}
	for _, p := range db.Rows[db.RouterPort](s, db.TableRouterPort) {
		out[p.Name] = true
	}
	return out
}
