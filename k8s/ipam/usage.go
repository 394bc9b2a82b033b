// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"fmt"
	"iter"
	"net/netip"
)

// Usage counts the addresses of one family in one network.
type Usage struct {
	Network string
	Family  string
	// Taken is the number of addresses that have a static Neighbor. Learned addresses do not count, because
	// an endpoint may take them over.
	Taken uint64
	// Size is the number of allocatable addresses. At most 2^32 addresses of each range are counted.
	Size uint64
}

// FullRemedy tells the operator how to get free addresses.
const FullRemedy = "delete endpoints, or add to the network's spec.allocation.ranges or spec.prefixes"

// Full returns an error that wraps ErrFull if no address is free, else nil.
func (u Usage) Full() error {
	if u.Taken < u.Size {
		return nil
	}
	return fmt.Errorf("%w, because all %d %s addresses are taken", ErrFull, u.Size, u.Family)
}

// Err is like Full, but the error ends with the remedy.
func (u Usage) Err() error {
	if err := u.Full(); err != nil {
		return fmt.Errorf("%w: %s", err, FullRemedy)
	}
	return nil
}

// Usage counts how many addresses of the pool are taken, given the addresses of the network's static
// Neighbors. It returns one Usage for each IP family that the pool allocates, IPv4 first.
func (p *Pool) Usage(static iter.Seq[netip.Addr]) (list []Usage) {
	var taken [2]uint64
	for ip := range static {
		if p.Allocates(ip) {
			taken[p.index(ip)]++
		}
	}
	for i, f := range p.families {
		if f.size > 0 {
			list = append(list, Usage{p.network, f.name, min(taken[i], f.size), f.size})
		}
	}
	return list
}
