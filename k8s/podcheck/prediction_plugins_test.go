// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"

	"picot.dev/picot/k8s/api/wellknown"
)

// withIPAM returns the fields of a definition that has an IPAM plugin.
func withIPAM(plugin, fields string) map[string]any {
	ipam := map[string]any{"type": plugin}
	_ = json.Unmarshal([]byte("{"+fields+"}"), &ipam) // without its fields, a twist fails its ADD
	return map[string]any{"ipam": ipam}
}

// pluginTwists returns the twists with an IPAM plugin, or with a plugin behind picot.
func pluginTwists() []twist {
	const (
		subnet   = `"subnet": "10.0.0.0/24"`
		fifth    = `"addresses": [{"address": "10.0.0.5/24"}]`
		fixedMAC = `{"type": "tuning", "mac": "02:00:00:00:00:06"}`
		last     = `{"gateway": {"addresses": ["10.0.0.254"]}}`
	)
	hostLocal := func(fields string) map[string]any { return withIPAM("host-local", fields) }
	defaultRoute := withIPAM("static", fifth+`, "routes": [{"dst": "0.0.0.0/0", "gw": "10.0.0.1"}]`)
	defaultRoute["isDefaultGateway"] = true
	all := []twist{
		{config: hostLocal(subnet + `, "gateway": "10.0.0.254"`), edit: last},
		{config: hostLocal(subnet), edit: last},
		{config: hostLocal(`"subnet": "10.9.0.0/24"`), refusal: "outside the prefixes"},
		{config: hostLocal(`"subnet": "ten"`), refusal: "invalid CIDR"},
		{config: hostLocal(subnet), edit: noAddressChoice, refusal: "choose the address", open: true},
		{config: hostLocal(subnet), edit: `{"allocation": {"ranges": ["10.0.0.0/25"]}}`, open: true},
		{config: hostLocal(`"subnet": "10.0.0.0/16"`), open: true},
		{config: hostLocal(`"subnet": "10.0.0.4/30", "gateway": "10.0.0.6"`), rival: asksForAddress, refusal: "10.0.0.5", open: true},
		{config: hostLocal(`"subnet": "10.0.0.4/31"`), refusal: "too small", open: true},
		{config: hostLocal(subnet + `, "rangeStart": "10.0.1.5"`), refusal: "not in network", open: true},
		{config: hostLocal(subnet + `, "rangeStart": "10.0.0.1", "rangeEnd": "10.0.0.1"`), refusal: "no IP addresses available", open: true},
		{config: hostLocal(subnet + `, "rangeEnd": "10.0.0.4"`), field: "ips", value: []string{"10.0.0.5/24"}, refusal: "failed to allocate all", only: "Multus"},
		{config: hostLocal(subnet + `, "gateway": "10.0.0.5"`), field: "ips", value: []string{"10.0.0.5/24"}, refusal: "subnet's gateway", only: "Multus"},
		{config: hostLocal(subnet + `, "routes": [null]`), refusal: "route is null"},
		{config: hostLocal(subnet), key: wellknown.AllocateFromAnnotation, text: "red=10.0.0.16/28", refusal: "an IPAM plugin assigns"},
		{config: withIPAM("static", fifth)},
		{config: defaultRoute},
		{config: withIPAM("static", fifth), edit: noAddressChoice, refusal: "choose the address"},
		{config: withIPAM("static", fifth), rival: asksForAddress, refusal: "10.0.0.5"},
		{config: withIPAM("static", `"addresses": [{"address": "10.0.0.5"}]`), refusal: "CIDR notation"},
		{behind: fixedMAC, refusal: "after the plugin tuning"},
		{behind: fixedMAC, edit: `{"portSecurity": "None"}`},
		{behind: fixedMAC, macAddress: "02:00:00:00:00:07", only: "VM"},
		{behind: `{"type": "bandwidth", "egressRate": 2000000, "egressBurst": 200000}`},
		{behind: `{"type": "bandwidth", "egressRate": 2000000, "egressBurst": 200000, "shapedSubnets": ["10.0.0.0/28"]}`, refusal: "to all destinations"},
		{behind: `{"type": "firewall", "ingressPolicy": "isolated"}`, refusal: "cannot isolate"},
		{behind: `{"type": "unknown"}`, refusal: "failed to find plugin", open: true},
	}
	for i := range all {
		if all[i].only == "" {
			all[i].only = "VM, Multus"
		}
	}
	return all
}

// randomHostLocal returns a valid configuration of host-local inside the Network's prefixes. Each range has an address
// for the pod.
func randomHostLocal(random *rand.Rand) twist {
	x := twist{}
	var gateways, asked []string
	newRange := func(start string) map[string]any {
		first := netip.MustParseAddr(start)
		hostBits := []int{2, 3, 7}[random.IntN(3)]
		subnet := netip.PrefixFrom(first, first.BitLen()-hostBits)
		var hosts []netip.Addr
		for ip := first.Next(); subnet.Contains(ip.Next()); ip = ip.Next() {
			hosts = append(hosts, ip)
		}
		r := map[string]any{"subnet": subnet}
		gateway := hosts[0]
		if i := random.IntN(4); i < 3 {
			gateway = hosts[i*(len(hosts)-1)/2] // the first, a middle or the last address
			r["gateway"] = gateway
		}
		if len(gateways) == 0 && first.Is4() {
			gateways = append(gateways, gateway.String())
		}
		own := random.IntN(len(hosts))
		if hosts[own] == gateway {
			own = (own + 1) % len(hosts)
		}
		if random.IntN(2) == 0 {
			r["rangeStart"] = hosts[random.IntN(own+1)]
		}
		if random.IntN(2) == 0 {
			r["rangeEnd"] = hosts[own+random.IntN(len(hosts)-own)]
		}
		if random.IntN(4) == 0 && len(asked) == 0 {
			asked = append(asked, netip.PrefixFrom(hosts[own], subnet.Bits()).String())
		}
		return r
	}
	forms := [][]string{{"10.0.0.0"}, {"10.0.0.128 10.0.0.0"}, {"10.0.0.0", "10.0.0.128"}, {"fd00::"}, {"10.0.0.128", "fd00:: fd00::100"}}
	var sets [][]map[string]any
	for _, starts := range forms[random.IntN(len(forms))] {
		var set []map[string]any
		for start := range strings.FieldsSeq(starts) {
			set = append(set, newRange(start))
		}
		sets = append(sets, set)
	}
	ipam := map[string]any{"ranges": sets}
	if len(sets) == 1 && len(sets[0]) == 1 {
		ipam = sets[0][0]
	}
	ipam["type"] = "host-local"
	x.config = map[string]any{"ipam": ipam}
	x.edit = `{"prefixes": ["10.0.0.0/24", "fd00::/64"]}`
	if len(gateways) > 0 {
		x.edit = fmt.Sprintf(`{"prefixes": ["10.0.0.0/24", "fd00::/64"], "gateway": {"addresses": [%q]}}`, gateways[0])
	}
	if len(asked) > 0 {
		x.config["args"] = map[string]any{"cni": map[string]any{"ips": asked}}
	}
	return x
}
