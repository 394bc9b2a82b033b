// SPDX-License-Identifier: Apache-2.0

package static

import (
	"cmp"
	"hash/maphash"
	"net/netip"
	"slices"
	"strings"

	"picot.dev/picot/internal/packet"
)

// Row is a row of the table Static_MAC_Binding.
type Row struct {
	UUID, Port, IP, MAC string
	Override            bool
	Ours                bool // true if picot inserted this Static_MAC_Binding row
}

// Role determines which static bindings Plan gives a router port.
type Role uint8

const (
	// Follower marks a router that does not receive external ARP and NDP. It gets a static binding for each
	// address of another node that lies in one of the router's subnets.
	Follower Role = iota + 1
	// Source marks the router that receives external ARP and NDP on an uplink bridge. Plan corrects or
	// removes this router's existing Static_MAC_Binding rows, but adds no new ones.
	Source
	// Empty marks a router port that must have no Static_MAC_Binding rows written by picot. An example is the
	// port of the default network's router.
	Empty
	// Gone marks a deleted router port. Plan removes its static bindings before all other changes.
	Gone
)

// Port is a logical router port.
type Port struct {
	Name string
	Role Role
	// Networks are the prefixes of the router port. Only addresses inside them get a static binding.
	Networks []netip.Prefix
	// Addresses are the addresses of the other nodes, without duplicates.
	Addresses []Address
}

// Input holds the state from which Plan computes the operations. Plan changes only picot's own
// Static_MAC_Binding rows, and only those of the router ports in Ports.
type Input struct {
	Ports      []Port
	Rows       []Row
	IPv4, IPv6 bool
}

// Kind is the type of an [Op].
type Kind uint8

// These constants are the kinds of write to a Static_MAC_Binding row. Plan returns its writes in this order.
const (
	Delete Kind = iota
	Update
	Insert
)

// String returns the name of the kind for metrics and logs.
func (k Kind) String() string { return [...]string{"delete", "update", "insert"}[k] }

// Op is a write of one Static_MAC_Binding row. Every written row has override_dynamic_mac set.
type Op struct {
	Kind Kind
	Port string
	IP   string
	MAC  string
	UUID string // the UUID of the existing Static_MAC_Binding row; empty if Kind is Insert
}

// Plan returns the operations that bring the Static_MAC_Binding rows to the desired state. The first
// operations delete the rows of router ports that are gone. The other deletes follow, then the updates, and
// then the inserts. Each group is sorted by port and address.
func Plan(in Input) []Op {
	byPort := make(map[string][]Row, len(in.Ports))
	for _, p := range in.Ports {
		byPort[p.Name] = nil
	}
	for _, r := range in.Rows {
		if rs, ours := byPort[r.Port]; ours {
			byPort[r.Port] = append(rs, r)
		}
	}
	var gone, deletes, updates, inserts []Op
	var w wanted
	for _, p := range in.Ports {
		w.update(in, p)
		d, u, i := port(p, &w, byPort[p.Name])
		if p.Role == Gone {
			gone = append(gone, d...)
			continue
		}
		deletes = append(deletes, d...)
		updates = append(updates, u...)
		inserts = append(inserts, i...)
	}
	for _, part := range [][]Op{gone, deletes, updates, inserts} {
		slices.SortFunc(part, func(a, b Op) int {
			return cmp.Or(cmp.Compare(a.Port, b.Port), cmp.Compare(a.IP, b.IP), cmp.Compare(a.UUID, b.UUID))
		})
	}
	return slices.Concat(gone, deletes, updates, inserts)
}

// Obstacles returns the rows of other programs that give a follower another MAC address for a node than Plan would. They
// are sorted by port and address.
func Obstacles(in Input) (found []Row) {
	foreign := map[string][]Row{}
	for _, r := range in.Rows {
		if !r.Ours {
			foreign[r.Port] = append(foreign[r.Port], r)
		}
	}
	var w wanted
	for _, p := range in.Ports {
		if p.Role != Follower {
			continue
		}
		w.update(in, p)
		for _, r := range foreign[p.Name] {
			if i, ok := w.index(r.IP); ok && !strings.EqualFold(r.MAC, w.list[i].MAC) {
				found = append(found, r)
			}
		}
	}
	slices.SortFunc(found, func(a, b Row) int { return cmp.Or(cmp.Compare(a.Port, b.Port), cmp.Compare(a.IP, b.IP)) })
	return found
}

// wanted holds the Static_MAC_Binding rows that one router port should have. Most ports need the
// same rows, so Plan computes them once and reuses them for the following ports where possible.
type wanted struct {
	valid     bool
	addresses []Address // the addresses of the other nodes, from which the desired static bindings were computed
	networks  []netip.Prefix
	list      []Op           // an Insert operation for each desired Static_MAC_Binding row, with an empty router port
	byText    map[string]int // maps an IP address, in canonical spelling, to its index in the field "list"
	seen      []bool         // seen[i] is true if the router port being checked already has the row that list[i] would insert
}

// update computes the Static_MAC_Binding rows that the router port p should have, and stores them in w.
func (w *wanted) update(in Input, p Port) {
	var addresses []Address
	var networks []netip.Prefix
	if p.Role == Follower || p.Role == Source {
		addresses = p.Addresses
		for _, n := range p.Networks {
			// Skip the router port's /32 and /128 prefixes, which are masquerade addresses of ovn-kubernetes
			// and not subnets.
			if !n.IsSingleIP() {
				networks = append(networks, n)
			}
		}
	}
	sameSlice := len(addresses) == len(w.addresses) && (len(addresses) == 0 || &addresses[0] == &w.addresses[0])
	same := w.valid && sameSlice && slices.Equal(networks, w.networks)
	if !same {
		*w = wanted{valid: true, addresses: addresses, networks: networks, byText: make(map[string]int, len(addresses))}
		for _, a := range addresses {
			familyDisabled := (a.IP.Is4() && !in.IPv4) || (a.IP.Is6() && !in.IPv6)
			if familyDisabled || !onLink(networks, a.IP) {
				continue
			}
			mac, err := packet.ParseMAC(a.MAC)
			if err != nil {
				continue
			}
			op := Op{Kind: Insert, IP: a.IP.String(), MAC: mac.String()}
			w.byText[op.IP] = len(w.list)
			w.list = append(w.list, op)
		}
		w.seen = make([]bool, len(w.list))
	}
	clear(w.seen)
}

// port returns the operations for one router port. It adds no row for an address that already has a row of
// another program.
func port(p Port, w *wanted, rows []Row) (deletes, updates, inserts []Op) {
	remove := func(r Row) { deletes = append(deletes, Op{Kind: Delete, Port: p.Name, IP: r.IP, UUID: r.UUID}) }
	keep := func(r Row, i int) {
		if w.seen[i] {
			remove(r)
			return
		}
		w.seen[i] = true
		if r.MAC != w.list[i].MAC || !r.Override {
			updates = append(updates, Op{Kind: Update, Port: p.Name, IP: r.IP, MAC: w.list[i].MAC, UUID: r.UUID})
		}
	}
	for _, r := range rows {
		if r.Ours {
			continue
		}
		if i, ok := w.index(r.IP); ok {
			w.seen[i] = true
		}
	}
	for _, r := range rows {
		if !r.Ours {
			continue
		}
		if i, ok := w.index(r.IP); ok {
			keep(r, i)
			continue
		}
		remove(r)
	}
	if p.Role == Follower {
		for i, op := range w.list {
			if !w.seen[i] {
				op.Port = p.Name
				inserts = append(inserts, op)
			}
		}
	}
	return deletes, updates, inserts
}

// index returns the position of an IP address in the list of desired static bindings. It accepts any spelling
// of the address.
func (w *wanted) index(ip string) (int, bool) {
	if i, ok := w.byText[ip]; ok {
		return i, true
	}
	a, err := netip.ParseAddr(ip)
	if err != nil || len(w.list) == 0 {
		return 0, false
	}
	i, ok := w.byText[a.String()]
	return i, ok
}

// onLink reports whether ip is inside one of the prefixes.
func onLink(networks []netip.Prefix, ip netip.Addr) bool {
	return slices.ContainsFunc(networks, func(n netip.Prefix) bool { return n.Contains(ip) })
}

// Held returns the addresses that have a static binding, by router port. Ports with the same addresses share
// one map.
func Held(rows []Row) map[string]map[netip.Addr]bool {
	type set struct {
		hash uint64 // the sum of the hashes of a port's IP addresses; a sum is the same for any order of addresses
		n    int
	}
	seed := maphash.MakeSeed()
	sets, texts := map[string]set{}, map[string][]string{}
	for _, r := range rows {
		s := sets[r.Port]
		sets[r.Port] = set{s.hash + maphash.String(seed, r.IP), s.n + 1}
		texts[r.Port] = append(texts[r.Port], r.IP)
	}
	known := map[set]map[netip.Addr]bool{}
	out := make(map[string]map[netip.Addr]bool, len(sets))
	for port, s := range sets {
		m, ok := known[s]
		if !ok {
			m = make(map[netip.Addr]bool, s.n)
			for _, text := range texts[port] {
				if ip, err := netip.ParseAddr(text); err == nil {
					m[ip] = true
				}
			}
			known[s] = m
		}
		out[port] = m
	}
	return out
}
