// SPDX-License-Identifier: Apache-2.0

package static

import (
	"encoding/json"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
)

// Record lists the content of picot's rows, so that they can be recognised without their UUIDs. The zero Record lists no
// row.
type Record struct {
	byPort map[string]map[string]bool // the texts of the bindings; ports with the same bindings share a map
}

// recordGroup is the stored form of the ports that have the same bindings. Nearly all ports do, so a Record grows with the
// sum of the networks and the nodes, and not with their product.
type recordGroup struct {
	Ports    []string `json:"ports"`
	Bindings []string `json:"bindings"` // each has the form "IP MAC"
}

type binding struct{ ip, mac string }

func (b binding) String() string { return b.ip + " " + b.mac }

// ParseRecord reads a result of [FormatRecord]. Any other text lists no row.
func ParseRecord(text string) Record {
	var groups []recordGroup
	if json.Unmarshal([]byte(text), &groups) != nil {
		return Record{}
	}
	r := Record{byPort: map[string]map[string]bool{}}
	for _, g := range groups {
		bindings := make(map[string]bool, len(g.Bindings))
		for _, b := range g.Bindings {
			bindings[b] = true
		}
		for _, port := range g.Ports {
			r.byPort[port] = bindings
		}
	}
	return r
}

// Has reports whether picot has written a row with the content of the given one.
func (r Record) Has(row Row) bool {
	return row.Override && r.byPort[row.Port][binding{row.IP, row.MAC}.String()]
}

// FormatRecord returns the record of picot's rows on the ports that isLocal selects, or "" if there are none. It lists them
// both as they are and as the updates and inserts in ops leave them, so it is true whichever of those succeed. The order
// of the arguments does not change the text.
func FormatRecord(rows []Row, ops []Op, isLocal func(port string) bool) string {
	all := func(yield func(port string, b binding)) {
		for _, r := range rows {
			if r.Ours {
				yield(r.Port, binding{r.IP, r.MAC})
			}
		}
		for _, op := range ops {
			if op.Kind != Delete {
				yield(op.Port, binding{op.IP, op.MAC})
			}
		}
	}
	// Compare the ports by the sums of their bindings' hashes, because sorting 250,000 rows would delay every write.
	seed := maphash.MakeSeed()
	sums := map[string]uint64{}
	all(func(port string, b binding) { sums[port] += maphash.Comparable(seed, b) })
	bySum := map[uint64]*recordGroup{}
	byFirstPort := map[string]*recordGroup{}
	for _, port := range slices.Sorted(maps.Keys(sums)) {
		if !isLocal(port) {
			continue
		}
		g := bySum[sums[port]]
		if g == nil {
			g = &recordGroup{}
			bySum[sums[port]] = g
			byFirstPort[port] = g
		}
		g.Ports = append(g.Ports, port)
	}
	if len(bySum) == 0 {
		return ""
	}
	all(func(port string, b binding) {
		if g := byFirstPort[port]; g != nil {
			g.Bindings = append(g.Bindings, b.String())
		}
	})
	groups := slices.SortedFunc(maps.Values(bySum), func(a, b *recordGroup) int { return strings.Compare(a.Ports[0], b.Ports[0]) })
	for _, g := range groups {
		slices.Sort(g.Bindings)
	}
	text, _ := json.Marshal(groups) // strings always encode
	return string(text)
}
