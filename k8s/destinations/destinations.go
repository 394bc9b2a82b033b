// SPDX-License-Identifier: Apache-2.0

// Package destinations describes what the members of a Network with spec.nat may reach. The chart and picot-nat write
// that into two ConfigMaps, which each router reads as the files of one directory.
//
// The files are a stored format, because a router keeps running through upgrades of picot. So a reader ignores files
// that it does not know, and a later release may add files, but must not change these.
package destinations

import (
	"net/netip"
	"slices"
)

// These are the names of the files. A list has prefixes such as 192.0.2.0/24, separated by white space, and may be empty.
// A single address needs no length, and a prefix must have no host bits.
const (
	// AllowFile lists the private prefixes that members may reach.
	AllowFile = "allow"
	// DenyFile lists the prefixes that no member may reach.
	DenyFile = "deny"
	// IPv6File holds "true" if members may reach public IPv6 addresses, and otherwise "false".
	IPv6File = "ipv6"
	// ClusterFile lists the addresses of the cluster that are public. It is missing until that list is complete.
	ClusterFile = "cluster"
)

// Private returns the IPv4 ranges that are not part of the internet. The ranges for documentation are missing on
// purpose, because test clusters use them as their internet.
func Private() []netip.Prefix {
	var list []netip.Prefix
	for _, text := range []string{
		"0.0.0.0/8", "127.0.0.0/8", // RFC 1122 section 3.2.1.3
		"10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", // RFC 1918
		"100.64.0.0/10",    // RFC 6598
		"168.63.129.16/32", // the platform services of Azure
		"169.254.0.0/16",   // RFC 3927; most clouds have their metadata service here
		"192.0.0.0/24",     // RFC 6890 section 2.1
		"198.18.0.0/15",    // RFC 2544, and the pod range of some clusters
		"224.0.0.0/3",      // multicast, and the reserved range that some clusters use for pods (RFC 1112 section 4)
	} {
		list = append(list, netip.MustParsePrefix(text))
	}
	return list
}

// GlobalIPv6 returns the IPv6 range that holds all public addresses (RFC 3587).
func GlobalIPv6() netip.Prefix { return netip.MustParsePrefix("2000::/3") }

// Tunnels returns the parts of [GlobalIPv6] whose addresses embed an IPv4 address. A relay on the node or in the site
// would deliver their packets to that address, which may be private.
func Tunnels() []netip.Prefix {
	return []netip.Prefix{
		netip.MustParsePrefix("2001::/32"), // Teredo (RFC 4380)
		netip.MustParsePrefix("2002::/16"), // 6to4 (RFC 3056)
	}
}

// HasPublic reports whether a prefix may contain an address of the internet.
func HasPublic(p netip.Prefix) bool {
	if !p.Addr().Is4() {
		return GlobalIPv6().Overlaps(p)
	}
	return !slices.ContainsFunc(Private(), func(x netip.Prefix) bool { return x.Bits() <= p.Bits() && x.Overlaps(p) })
}
