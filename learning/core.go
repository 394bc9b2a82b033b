// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// Now is the current time on two clocks. All timeouts use Mono. Wall is used only for the timestamps in
// bindings, which other nodes read.
type Now struct {
	Mono int64 // monotonic time in nanoseconds
	Wall int64 // wall clock time in Unix microseconds, which may jump
}

// Port is an attached device. A device gets a new ID each time it is attached.
type Port struct {
	ID       table.PortID
	Endpoint model.EndpointKey
	Up       bool
}

// Core makes the learning decisions of one node, as the package comment describes. Create it with [NewCore].
// It is not safe for concurrent use.
type Core struct {
	opt  Options
	node string
	open bool
	now  Now
	// next is the monotonic time at which Core.reconcile must check the current address again.
	// Core.reconcile works on one MAC or IP address at a time. Core.wakeAt sets the field.
	next int64

	networks   map[string]*model.Network
	namespaces map[string]model.Namespace
	endpoints  map[model.EndpointKey]*model.Endpoint
	ports      map[table.PortID]*port
	// portOf maps each endpoint to its port. A removed port stays in the map, marked as down, until its
	// endpoint is removed too.
	portOf map[model.EndpointKey]*port

	// migrations holds the local endpoints that wait for their VM, or have just got it.
	migrations map[model.EndpointKey]*migration

	entries map[model.Key]*entry
	// staticClaims lists, for each MAC or IP address, the local endpoints that have it in their spec, in the
	// order in which they were added.
	staticClaims map[model.Key][]model.EndpointKey
	deadNodes    map[string]bool                       // names of the nodes that Core.NodeAlive has reported as dead
	held         map[model.EndpointKey]map[*entry]bool // the bindings that this node manages, grouped by local endpoint
	bound        map[model.Key]map[packet.IP]bool      // for each MAC, the IP addresses of the learned Neighbors that point to it
	wanted       map[table.PortID]map[*entry]bool      // for each port, the MACs and IP addresses seen on it whose bindings are not stored yet
	unconfirmed  map[*entry]bool                       // the entries that are tentative or announced, or have claimants
	members      map[string]map[string]int             // for each network, the number of FDB entries of each node
	delayed      map[model.Key]delayedMove             // the bindings whose moves have had to wait; Findings removes the old ones
	shortages    map[*port]*shortage                   // the ports that have new hosts near or at a limit
	nodes        knownNodes
	timers       timers
	// newVLANs and refresh are the queues of the bindings whose refresh is due, with and without a changed VLAN.
	newVLANs, refresh []*entry
	// fullBudget limits all refreshes, and budget also those without a changed VLAN.
	fullBudget, budget budget
	// deadSearches limits the searches for the hosts of dead nodes, and candidateProbes the probes of probeCandidatePorts.
	deadSearches, candidateProbes pace
	searching                     searchState
	// failed holds the entries whose last write has failed without a conflict, and recovered is true if such a write
	// has just got through. retryFailed is due at trialAt, unless that is 0, and last retried them all at retriedAll.
	failed              map[*entry]bool
	recovered           bool
	trialAt, retriedAll int64
	// noState is an empty localState that must never be modified. To save memory, it is shared by all entries
	// that hold nothing but a copy of another node's binding.
	noState *localState
	unbound *model.Binding // an empty Binding; every entry whose address has no FDBEntry or Neighbor points to it

	seq     uint64
	out     Intents
	stats   Stats
	history History
	// vacated has the last holder of each virtual address whose Neighbor was deleted while a local endpoint lists it.
	vacated map[*entry]model.Binding
}

// port is a Port together with the counters that enforce its limits.
type port struct {
	Port
	macs      int                // the number of MACs that are learned on the port, or are about to be
	addresses map[packet.MAC]int // for each MAC on the port, how many IP addresses are learned or are about to be learned
	// The array "reported" prevents repeated Events about the same limit of this port. It is indexed by the
	// kind of Event. An element is 0 until the Event is sent, and then holds the value of the limit.
	reported [numEventKinds]int
	// macsLimited is true if a MAC has found no room, and limitedMAC is the last MAC for which an address has found
	// none. Both last until all waiting hosts have got room.
	macsLimited bool
	limitedMAC  packet.MAC
	// checks limits the checks that make room for new hosts, and nextPass the passes that start them (room.go).
	checks   pace
	nextPass int64
	// rateReported is the monotonic time of the last Event which said that the port exceeds its limit of
	// observations per second.
	rateReported int64
	// rateExceeded is the monotonic time at which the port last exceeded that limit.
	rateExceeded int64
	// These limit the port's changes of bindings, the claims and probes of its inquiries, and the searches for its
	// silent hosts.
	changes, probes, searches pace
	// finds limits the searches for unknown addresses that the port causes, and asks measures how often it asks.
	finds, asks pace
	// tentatives counts the IP addresses for which a host on this port has run duplicate address detection.
	// An address counts until picot has probed whether the host really uses it.
	tentatives int
}

// entry is the learning state of one MAC or IP address. An entry exists if the address has a binding in the
// cluster, or if this node wants to create one.
//
// Most entries only hold a copy of another node's binding. To save memory, they all share one empty
// localState, Core.noState. Before modifying an entry's localState, call Core.local to give the entry its
// own.
type entry struct {
	key       model.Key
	have      bool // true if the cluster stores a binding for this MAC or IP address; the field b holds it
	forgotten bool
	// b is the binding that the cluster stores, or a zero Binding if there is none. Other code
	// shares the Binding, so it must never be modified.
	b     *model.Binding
	since int64 // the monotonic time at which the binding got its current node and MAC
	moves pace  // the binding's rate limit of moves (conflict.go)
	*localState
}

// localState is the part of an entry that is needed only while this node owns the entry's MAC or IP address,
// or is trying to obtain it.
type localState struct {
	ownVersion model.Version // the binding's version after this node's last write; cleared when the watch shows it
	deletedUID string        // UID of the binding that this node deleted; cleared when the watch reports the deletion

	seen   int64        // the monotonic time of the host's last frame on this node
	tags   packet.Tags  // the VLAN tags of the host's last frame
	want   pendingClaim // the binding to a local port that a frame calls for, but that is not stored yet
	router model.Router // the Router flag in the local host's last Neighbor Advertisement

	macChanged int64 // the monotonic time at which the IP address last changed to another MAC on the same port

	inFlight model.Write // the binding's write to the API server that has no result yet; Seq is 0 if there is none
	before   model.Binding
	fails    int
	retryAt  int64

	// written is the monotonic time at which this node last wrote the binding's lastObserved.
	// writtenSeen is the arrival time of the host's newest frame before that write.
	written, writtenSeen int64
	queued, vlanQueued   bool // true while the entry is in Core.refresh, or in Core.newVLANs
	asked, answered      int64
	probed               int64
	answersProbes        bool     // true if the owner has answered the first probe of a round
	inquiry              *inquiry // nil unless the owner is in doubt
	tentative            tentative
	announced            *announcement // nil unless a virtual address is about to move here

	// checked is the time at which the host was last checked to make room (room.go). If it did not answer, silentSince is
	// the time of that check's first probe. yields is true while the binding is to be deleted for a new host.
	checked, silentSince int64
	yields               bool
	// lastIP is the last address that a MAC has used in ARP or ND. The MAC is checked for it if it has no Neighbor.
	lastIP packet.IP

	charged    table.PortID
	chargedMAC packet.MAC

	wake  int64
	place int
}

// pendingClaim records a MAC or an IP address that was seen in a frame on a local port, and whose binding is
// not stored in the API server yet.
type pendingClaim struct {
	// class rates how reliably the frame shows that its sender is on the port. It is arpnd.None if
	// there is no pending claim.
	class  arpnd.Class
	port   table.PortID
	at     int64
	mac    packet.MAC // the MAC that uses the IP address; set only for a Neighbor
	router model.Router
	tags   packet.Tags
	// firstAsked and lastAsked are the times at which this node has asked for the owner, because the claim was old.
	firstAsked, lastAsked int64
}

// Stats holds the counters of learning: the observations (reports by the workers of a frame's source
// addresses), the reasons why some were ignored, and the writes to the API server.
type Stats struct {
	Observations   uint64
	NoPort         uint64 // counts observations from a port that is down, is unknown or has no endpoint
	Off            uint64 // counts observations in a network that is unknown or has learning disabled
	Gateway        uint64 // counts observations whose source MAC or IP address belongs to the network's gateway or its next hops
	Static         uint64 // counts observations of a MAC or IP address that another endpoint owns statically
	Weak           uint64 // counts observations whose kind of frame is too weak as evidence to create or move a binding
	Contested      uint64 // counts observations of an address that moves only if its owner is silent
	Isolated       uint64 // counts observations that could not move a binding, because of the isolation rules
	ChangeLimit    uint64 // counts observations that were ignored because their port changed bindings too often
	MACLimit       uint64
	AddressLimit   uint64
	OutOfPrefix    uint64 // counts observations whose IP address is outside the network, so that only the MAC is learned
	Stale          uint64 // counts observations that waited to be stored until the host was seen elsewhere
	Writes         [model.NumOps]uint64
	Conflicts      uint64
	Failures       uint64
	Probes         uint64
	RefreshesQueue int // the number of writes of lastObserved that currently wait for the rate limit
	Entries        int
}

// NewCore returns the Core for the named node. It requests no writes or probes until they are enabled with
// [Core.Gate].
func NewCore(node string, o Options) (*Core, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	c := &Core{
		opt: o, node: node,
		migrations: map[model.EndpointKey]*migration{},
		namespaces: map[string]model.Namespace{},
		networks:   map[string]*model.Network{}, endpoints: map[model.EndpointKey]*model.Endpoint{},
		ports: map[table.PortID]*port{}, portOf: map[model.EndpointKey]*port{},
		entries: map[model.Key]*entry{}, staticClaims: map[model.Key][]model.EndpointKey{},
		nodes:   knownNodes{stale: map[string]bool{}, owners: map[string]ownerNode{}},
		unbound: &model.Binding{}, noState: &localState{}, deadNodes: map[string]bool{}, held: map[model.EndpointKey]map[*entry]bool{}, bound: map[model.Key]map[packet.IP]bool{},
		wanted: map[table.PortID]map[*entry]bool{}, delayed: map[model.Key]delayedMove{}, shortages: map[*port]*shortage{},
		members: map[string]map[string]int{}, failed: map[*entry]bool{}, unconfirmed: map[*entry]bool{}, vacated: map[*entry]model.Binding{},
	}
	c.searching = searchState{limits: map[string]*searchLimits{}, recent: map[model.Key]recentSearches{}}
	c.SetNodes(1)
	return c, nil
}

// Take returns the writes, probes, queries and events that the Core has requested since the last call. The
// caller must carry them out.
func (c *Core) Take() Intents {
	out := c.out
	c.out = Intents{}
	return out
}

// Stats returns the current counters.
func (c *Core) Stats() Stats {
	s := c.stats
	s.RefreshesQueue = len(c.refresh) + len(c.newVLANs)
	s.Entries = len(c.entries)
	return s
}

// SetNodes sets the number of nodes in the cluster. Each node may use an equal part of Options.RefreshBudget.
func (c *Core) SetNodes(n int) {
	c.shareBudget(n)
	c.searching.nodes = n
}

// NodeAlive records whether another node is alive. Nodes are assumed to be alive by default. The bindings of
// a dead node may be taken over without asking their hosts.
func (c *Core) NodeAlive(name string, alive bool, now Now) {
	c.now = now
	if alive || name == c.node {
		delete(c.deadNodes, name)
		return
	}
	if !c.deadNodes[name] {
		c.deadNodes[name] = true
		c.reconcileAll("")
	}
}

// Gate resumes the Core if open is true, and pauses it otherwise. A paused Core records observations, but
// requests no writes, probes or queries, and lets no binding expire. Resume it only when all networks,
// endpoints, ports and bindings are known.
func (c *Core) Gate(open bool, now Now) {
	c.now = now
	if c.open == open {
		return
	}
	c.open = open
	c.reconcileAll("")
	c.sendRefreshes()
}

// Tick runs the timers that are due. Call it at or after the time that [Core.Next] returns.
func (c *Core) Tick(now Now) {
	c.now = now
	for e := c.timers.due(now.Mono); e != nil; e = c.timers.due(now.Mono) {
		c.reconcile(e)
	}
	c.relieveShortages()
	c.retryFailed()
	c.sendRefreshes()
}

// Next returns the monotonic time at which Tick must be called, or 0 if no timer is pending.
func (c *Core) Next() int64 {
	var next int64
	if len(c.timers) > 0 {
		next = c.timers[0].wake
	}
	if c.open {
		next = earliest(next, c.nextRefresh())
	}
	next = earliest(next, c.trialAt)
	return earliest(next, c.nextPass())
}

// earliest returns the earlier of two times, of which 0 means never.
func earliest(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// LastSeen gives the Core the workers' answer to an [Ask]. The argument "at" is the monotonic time of the
// last frame from the MAC or IP address k. The argument ok is false if the workers remember no such frame.
func (c *Core) LastSeen(k model.Key, at int64, ok bool, now Now) {
	c.now = now
	e := c.entries[k]
	if e == nil || (e.asked == 0 && (e.inquiry == nil || !e.inquiry.asking)) {
		return
	}
	if e.asked != 0 {
		e.asked = 0
		e.answered = now.Mono
	}
	at = min(at, now.Mono)
	if !ok {
		at = 0
	}
	if e.inquiry != nil && e.inquiry.asking {
		c.onAsked(e, at)
	}
	e.seen = max(e.seen, at)
	c.reconcile(e)
	c.sendRefreshes()
}

// ObservationsDropped records that a port has exceeded its limit of observations per second. It produces at
// most one Event per port in ten minutes.
func (c *Core) ObservationsDropped(id table.PortID, limit int, now Now) {
	p := c.ports[id]
	if p == nil {
		return
	}
	p.rateExceeded = now.Mono
	if p.reported[EventRateLimit] != 0 && now.Mono-p.rateReported < 600*second {
		return
	}
	p.reported[EventRateLimit] = max(limit, 1)
	p.rateReported = now.Mono
	c.event(Event{Kind: EventRateLimit, Endpoint: c.ref(p.Endpoint), Limit: limit})
}

// Holds returns the binding that the cluster stores for k, as far as the Core knows, or false if there is
// none.
func (c *Core) Holds(k model.Key) (model.Binding, bool) {
	e := c.entries[k]
	if e == nil || !e.have {
		return model.Binding{}, false
	}
	return *e.b, true
}

func (c *Core) entry(k model.Key) *entry {
	e := c.entries[k]
	if e == nil {
		e = &entry{key: k, b: c.unbound, localState: c.noState}
		c.entries[k] = e
	}
	return e
}

// local returns the localState of the entry e, which the caller may modify. To save memory, all
// entries without local state share one empty localState. If e is such an entry, local first allocates a
// separate localState for it.
func (c *Core) local(e *entry) *localState {
	if e.localState == c.noState {
		e.localState = &localState{}
	}
	return e.localState
}

// releaseLocal frees an entry's localState if all its fields are zero. The entry then points to the shared,
// empty c.noState, which saves memory.
func (c *Core) releaseLocal(e *entry) {
	if e.localState != c.noState && *e.localState == (localState{}) {
		e.localState = c.noState
	}
}

func (c *Core) event(e Event) { c.out.Events = append(c.out.Events, e) }

func (c *Core) ref(k model.EndpointKey) model.EndpointRef {
	if ep := c.endpoints[k]; ep != nil {
		return ep.EndpointRef
	}
	return model.EndpointRef{EndpointKey: k}
}
