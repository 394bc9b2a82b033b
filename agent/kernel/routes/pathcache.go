// SPDX-License-Identifier: Apache-2.0

package routes

import (
	"errors"
	"net/netip"
	"slices"
	"time"
)

const (
	// retryAfter is how soon to ask again if the kernel could not answer for the moment.
	retryAfter = time.Second
	// An IPv6 address becomes usable only after duplicate address detection, which takes a second or two. While the
	// kernel has no source address for a destination, the cache is due at the interval sourceEvery, for at most
	// sourceFor.
	sourceEvery = 500 * time.Millisecond
	sourceFor   = 10 * time.Second
)

// Destination is an address of another node, with the kernel's path to it.
type Destination struct {
	To netip.AddrPort
	Path
}

// PathCache holds the kernel's paths to the addresses of other nodes. The zero value is empty. Only one goroutine may
// use it.
type PathCache struct {
	byNode map[string][]Destination
	// noSourceSince is the time since which the kernel has had no source address for some destination, or zero.
	noSourceSince time.Time
}

// Update replaces the destinations of the given nodes; a node without any is forgotten. It calls ask, which acts like
// [Kernel.Paths], once. If the kernel cannot answer for the moment, a destination keeps its previous path.
//
// Update returns the time at which to update all nodes again, or zero.
func (c *PathCache) Update(now time.Time, nodes map[string][]netip.AddrPort, ask func(...netip.AddrPort) []Path) (next time.Time) {
	var all []netip.AddrPort
	for _, destinations := range nodes {
		all = append(all, destinations...)
	}
	slices.SortFunc(all, netip.AddrPort.Compare)
	all = slices.Compact(all)
	paths := make(map[netip.AddrPort]Path, len(all))
	noSource := false
	for i, p := range ask(all...) {
		paths[all[i]] = p
		noSource = noSource || errors.Is(p.Err, ErrNoSource)
		if IsTransient(p.Err) {
			next = now.Add(retryAfter)
		}
	}
	for name, destinations := range nodes {
		c.replace(name, destinations, paths)
	}
	if !noSource {
		c.noSourceSince = time.Time{}
		return next
	}
	if c.noSourceSince.IsZero() {
		c.noSourceSince = now
	}
	if now.Before(c.noSourceSince.Add(sourceFor)) {
		return now.Add(sourceEvery)
	}
	return next
}

func (c *PathCache) replace(name string, destinations []netip.AddrPort, paths map[netip.AddrPort]Path) {
	previous := c.byNode[name]
	delete(c.byNode, name)
	if c.byNode == nil {
		c.byNode = map[string][]Destination{}
	}
	for _, to := range destinations {
		d := Destination{To: to, Path: paths[to]}
		i := slices.IndexFunc(previous, func(old Destination) bool { return old.To == to })
		if i >= 0 && IsTransient(d.Err) {
			d = previous[i]
		}
		c.byNode[name] = append(c.byNode[name], d)
	}
}

// Of returns the destinations of a node, in the order in which Update got them. The caller must not change them.
func (c *PathCache) Of(node string) []Destination { return c.byNode[node] }

// UsesLink reports whether any path leaves by the device with this index.
func (c *PathCache) UsesLink(index int) bool {
	for _, list := range c.byNode {
		if slices.ContainsFunc(list, func(d Destination) bool { return d.Err == nil && d.Link == index }) {
			return true
		}
	}
	return false
}
