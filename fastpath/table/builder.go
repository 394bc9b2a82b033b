// SPDX-License-Identifier: Apache-2.0

package table

import (
	"math/rand/v2"
	"slices"

	"picot.dev/picot/fastpath/rules"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// Builder holds the state of the tables and compiles snapshots from it. Only one goroutine may use it. A Set
// method that returns an error changes nothing, except as described at [Builder.SetNetwork].
type Builder struct {
	version  uint64 // the version of the snapshot that was built last
	released uint64 // the oldest snapshot version that a reader may still use, as passed to Release

	self     srv6.Locator
	function uint16
	hashKey  packet.HashKey
	uplinks  []packet.MAC
	seed     seed
	answers  sharedMap[srv6.Question, uint32]

	networks  map[NetworkID]*network
	names     map[string]*network // the networks that were added with SetNetwork, by name
	netIndex  allocator
	nodes     map[string]*node
	nodeIndex allocator
	locators  map[srv6.Locator]*node // the nodes that were added with SetNode, by locator
	// locatorBits counts the node locators of each prefix length.
	locatorBits [256]int

	ports    []portState
	portMACs map[PortID]map[storedKey]struct{} // the keys of the FDB entries that refer to each port, even a port that does not exist

	fdb       *dictionary[uint64]
	neighbor4 *dictionary[uint64]
	neighbor6 *dictionary[key6]
	ids       *dictionary[uint64]
	members   *dictionary[uint64] // the class of each member on another node, by memberKey

	namespaces map[string]model.Namespace
	tenants    *rules.Tenants
	dirtyRules map[*network]struct{} // the networks whose rules or members changed since the last snapshot

	// These fields hold the ports, networks, nodes and locators of the last snapshot. The next snapshot
	// reuses those that have not changed. The "dirty" fields record what has changed.
	portView                             []Port
	networkView                          []*NetworkView
	nodeView                             []NodeView
	sources                              []sourceTable
	portsDirty, nodesDirty, sourcesDirty bool
	dirtyNetworks                        []*network // the networks that changed since the last snapshot, in the order of their changes
}

// NewBuilder returns a Builder with empty tables.
func NewBuilder() *Builder {
	b := &Builder{
		seed:     seed{rand.Uint64(), rand.Uint64() | 1},
		networks: map[NetworkID]*network{}, names: map[string]*network{},
		nodes: map[string]*node{}, locators: map[srv6.Locator]*node{}, portMACs: map[PortID]map[storedKey]struct{}{},
		namespaces: map[string]model.Namespace{}, dirtyRules: map[*network]struct{}{},
		portsDirty: true, nodesDirty: true, sourcesDirty: true,
	}
	b.tenants = rules.NewTenants(b.namespaces)
	b.fdb = newDictionary(b.seed.hash1)
	b.neighbor4 = newDictionary(b.seed.hash1)
	b.ids = newDictionary(b.seed.hash1)
	b.neighbor6 = newDictionary(b.seed.hash6)
	b.members = newDictionary(b.seed.hash1)
	return b
}

// SetSelf sets this node's locator, its End.DT2U function and the key of the flow hash.
func (b *Builder) SetSelf(locator srv6.Locator, function uint16, hashKey packet.HashKey) {
	if locator != b.self {
		b.sourcesDirty = true
	}
	b.self = locator
	b.function = function
	b.hashKey = hashKey
}

// SetUplinks sets the MACs of the uplinks, indexed by uplink number, and reports whether they changed. A zero
// MAC means unknown.
func (b *Builder) SetUplinks(macs []packet.MAC) (changed bool) {
	if slices.Equal(macs, b.uplinks) {
		return false
	}
	b.uplinks = slices.Clone(macs)
	return true
}

// Release declares that no reader uses a snapshot older than version. The Builder may then reuse indexes that
// only older snapshots refer to.
func (b *Builder) Release(version uint64) { b.released = max(b.released, version) }

// Snapshot returns an immutable view of the current state, with the next version number. It shares unchanged
// data with the previous snapshot.
func (b *Builder) Snapshot() *Snapshot {
	b.version++
	if b.nodesDirty {
		b.nodeView = b.compileNodes()
	}
	if b.sourcesDirty {
		b.sources = compileSources(b.nodeView, b.self)
	}
	b.compileRules()
	if len(b.dirtyNetworks) > 0 || b.networkView == nil {
		b.networkView = b.compileNetworks()
	}
	if b.portsDirty {
		b.portView = b.compilePorts()
	}
	b.portsDirty = false
	b.nodesDirty = false
	b.sourcesDirty = false
	b.dirtyNetworks = nil
	return &Snapshot{
		Version: b.version, Self: b.self, Function: b.function, HashKey: b.hashKey,
		Uplinks: b.uplinks, Ports: b.portView, Networks: b.networkView, Nodes: b.nodeView,
		seed: b.seed, fdb: b.fdb.publish(), neighbor4: b.neighbor4.publish(), neighbor6: b.neighbor6.publish(),
		ids: b.ids.publish(), members: b.members.publish(), sources: b.sources,
		Answers: b.answers.publish(),
	}
}

func (b *Builder) compileNodes() []NodeView {
	view := make([]NodeView, b.nodeIndex.top()+1)
	for _, n := range b.nodes {
		view[n.index] = NodeView{Node: n.spec, Known: n.known}
		view[n.index].Name = n.name
	}
	return view
}

// compileNetworks returns the list of networks for a new snapshot. It copies the previous list and applies
// the changes in order. The order matters, because a new network may reuse the index of a deleted one.
// The list holds pointers, because a copy of 10,000 views would take megabytes for each change.
func (b *Builder) compileNetworks() []*NetworkView {
	view := make([]*NetworkView, b.netIndex.top()+1)
	view[0] = &NetworkView{}
	copy(view, b.networkView)
	for _, n := range b.dirtyNetworks {
		switch {
		case n.known:
			view[n.index] = &NetworkView{
				Network: n.spec, Known: true, Outside: n.external, prefixes: n.prefixes, Recipients: n.compileRecipients(),
				server4: packet.IPFromAddr(n.spec.ServerLinkLocal4()), server6: packet.IPFromAddr(n.spec.ServerLinkLocal6()),
				routes: n.routes, routers: n.compileRouters(), index: n.index, rules: n.rulesView, isolated: n.spec.Isolation.Restricts(),
				groups: b.compileGroups(n), Relaxed: n.relaxed,
			}
		case b.networks[n.id] == n:
			view[n.index] = &NetworkView{ID: uint32(n.id)}
		default:
			view[n.index] = &NetworkView{}
		}
	}
	return view
}

func (b *Builder) compilePorts() []Port {
	view := make([]Port, max(1, len(b.ports)))
	for i := range b.ports {
		p := &b.ports[i]
		if !p.present {
			continue
		}
		view[i] = p.spec
		view[i].Net, view[i].Policies = 0, b.Policies(p.spec.ID)
		if p.network.known {
			view[i].Net = p.network.index
		}
	}
	return view
}

// allocator assigns consecutive indexes, starting at 1. It reuses a freed index only when no reader uses a
// snapshot that refers to it.
type allocator struct {
	last uint16
	free []freed // the freed network or node indexes that wait for reuse, oldest first
}

type freed struct {
	index   uint16
	version uint64 // the version of the last snapshot that may refer to the freed index
}

func (a *allocator) top() int { return int(a.last) }

func (a *allocator) allocate(released uint64) (uint16, error) {
	if len(a.free) > 0 && a.free[0].version < released {
		i := a.free[0].index
		a.free = a.free[1:]
		return i, nil
	}
	if a.last == 1<<16-1 {
		return 0, ErrFull
	}
	a.last++
	return a.last, nil
}

func (a *allocator) release(index uint16, version uint64) {
	a.free = append(a.free, freed{index, version})
}
