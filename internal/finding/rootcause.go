// SPDX-License-Identifier: Apache-2.0

package finding

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// One fault in the underlay causes many findings: all nodes report a node that is cut off, and that node reports all
// others. This file reduces them to one, for the controller's Events and for kubectl picot status.

// Sighting is a finding, and the node whose agent reports it.
type Sighting struct {
	Finding
	By string
}

// OfPeer reports whether the finding is about the path to another node.
func (s Sighting) OfPeer() bool { return s.Object.Kind == "Node" && s.Object.Name != s.By }

// Partial reports whether a finding about the path to a node means that some packets still arrive.
func (c Code) Partial() bool {
	return c == PathBroken || c == PathLossy || c == UnderlayTooNarrow || c == SegmentationBroken
}

// Fault identifies the common cause of sightings of peers.
type Fault struct {
	// Node is the node to blame. It is empty if the fault affects many nodes, as a partition does.
	Node string
	// Code is set for a partial fault, and empty if no packet arrives.
	Code Code
}

// MaxBlamed is the number of nodes with the same kind of fault above which they count as one fault.
const MaxBlamed = 3

// Blame returns the fault of each of the sightings, which must all be of peers. Of the two ends of a path it blames
// the one that has more bad paths. If they have as many, it blames the one about which more nodes complain.
func Blame(list []Sighting) []Fault {
	end := func(s Sighting, node string) Fault {
		if s.Code.Partial() {
			return Fault{node, s.Code}
		}
		return Fault{Node: node}
	}
	paths := map[Fault]map[string]bool{}
	complaints := map[Fault]int{}
	addPath := func(from Fault, to string) {
		if paths[from] == nil {
			paths[from] = map[string]bool{}
		}
		paths[from][to] = true
	}
	for _, s := range list {
		addPath(end(s, s.By), s.Object.Name)
		addPath(end(s, s.Object.Name), s.By)
		complaints[end(s, s.Object.Name)]++
	}
	faults := make([]Fault, len(list))
	blamed := map[Fault]bool{}
	for i, s := range list {
		faults[i] = slices.MaxFunc([]Fault{end(s, s.By), end(s, s.Object.Name)}, func(a, b Fault) int {
			return cmp.Or(cmp.Compare(len(paths[a]), len(paths[b])), cmp.Compare(complaints[a], complaints[b]), cmp.Compare(a.Node, b.Node))
		})
		blamed[faults[i]] = true
	}
	nodes := map[Code]int{}
	for f := range blamed {
		nodes[f.Code]++
	}
	for i, f := range faults {
		if nodes[f.Code] > MaxBlamed {
			faults[i].Node = ""
		}
	}
	return faults
}

// Example returns the sighting that best describes the fault. It prefers one that names a cause, and then one about
// the blamed node.
func (f Fault) Example(list []Sighting) Sighting {
	rank := func(s Sighting) (n int) {
		if s.Object.Name != f.Node {
			n++
		}
		if s.Code == NodeSilent || s.Code == NodeStarting {
			n += 2
		}
		return n
	}
	return slices.MinFunc(list, func(a, b Sighting) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), Compare(a.Finding, b.Finding), cmp.Compare(a.By, b.By))
	})
}

// Extent returns a clause for the cause of the fault's example. It names the other nodes that the sightings are about,
// and is empty if there are none, or if they only mirror the example.
func (f Fault) Extent(list []Sighting) string {
	example := f.Example(list)
	others := map[string]bool{}
	for _, s := range list {
		others[s.Object.Name] = true
	}
	delete(others, example.Object.Name)
	delete(others, example.By)
	if example.Object.Name == f.Node || len(others) == 0 {
		return ""
	}
	verb := "fail"
	if f.Code == PathLossy {
		verb = "lose packets"
	}
	return fmt.Sprintf("; paths to %s %s too", Names(slices.Sorted(maps.Keys(others)), 3), verb)
}

// Explains reports whether a finding of an agent about its own node is the reason why other nodes cannot reach it.
func (f Finding) Explains() bool {
	switch f.Code {
	case TransportDiffers, UnderlayTooNarrow, NodeKeyWrong, AddressNotLocal, UDPPortUnavailable, UplinkStalled:
		return true
	case UplinkMissing, UplinkDown, UplinkNoCarrier, UplinkUnsuitable, UplinkHasForeignProgram, UplinkQueueBusy,
		UplinkExceedsMemoryLimit, UplinkAttachFailed:
		return f.Severity == Unready
	}
	return false
}
