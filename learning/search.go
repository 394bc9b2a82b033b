// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"cmp"
	"maps"
	"slices"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// A host with port security MAC or None can have an address that it has never announced. A switch would flood the
// request for it. picot searches instead:
//
//	the asker's node                       each node of the network
//	request for an unknown address ─ notice ─► probes its ports that may have the address
//
// The probes come from the asker (asker.go), so the owner answers the asker, and picot learns from that answer like
// from any other. A search without an asker, such as the gateway's, comes from picot's own addresses. In both cases the
// walk then answers the stored request. A search writes nothing and is never repeated, because the asker repeats its
// request.

const (
	// A port causes 50 searches and 500 notices per second, after a burst that covers a /24 in a small cluster.
	// That burst is 300 searches. If more than ten nodes take part, the notices are the tighter limit.
	findCost       = second / 50
	findNoticeCost = second / 500
	findBurst      = 6 * second
	// A port scans if it asks more than four times per second, after a burst of 16.
	askCost  = second / 4
	askBurst = 4 * second
	// In each network, a node sends 500 probes per second for the workload ports that scan. For the other ports
	// it sends 250, or more if 25 searches need that.
	scanProbeCost = second / 500
	findProbeCost = second / 250
	maxFindCost   = second / 25
	// findPause is the minimum time between two searches for one address, because many clients may miss the same host.
	findPause = second / 4
	// searchMemory is how long a node counts its searches for one address.
	searchMemory = 30 * second
)

// searchState holds the state of the searches of one node.
type searchState struct {
	nodes  int                      // the number of nodes in the cluster
	limits map[string]*searchLimits // by the name of their network
	// recent holds the addresses for which this node has searched. Its old elements are deleted at pruneAt.
	recent  map[model.Key]recentSearches
	pruneAt int64
}

// searchLimits limits the probes in one network.
type searchLimits struct{ asks, scans pace }

// recentSearches describes the searches for one address within searchMemory.
type recentSearches struct {
	first, last int64
	count       int
	own         int         // how many of them came from picot's own addresses
	tags        packet.Tags // those of the last search
	hadSender   bool        // the last search had an asker
}

// onUnknown searches for the address of s, which a local port or another node needs. e is its entry, and may be nil.
func (c *Core) onUnknown(e *entry, n *model.Network, s *snoop.Signal) {
	sender := c.senderOf(n, s)
	ownerIsSilent := c.movable(e) && !e.b.Static && c.silent(e) && needsAsker(n, s.IP)
	if !c.open || (!ownerIsSilent && !c.maySearch(e, n, s.IP)) {
		return
	}
	asker, known := c.askerOf(n, s)
	kind := s.Kind
	if s.Node == "" {
		var ok bool
		kind, ok = c.startSearch(n, s, sender)
		if !ok {
			return
		}
	}
	// With isolation rules, each asker has its own set of ports.
	if r := c.searching.recent[model.IPKey(n.Name, s.IP)]; r.answers(s.Tags, sender, c.now.Mono) && !n.Isolation.Restricts() {
		return
	}
	limit := c.searching.limits[n.Name].of(kind)
	if int64(*limit)-c.now.Mono >= probeBurst {
		return
	}
	var probes []Probe
	for _, p := range c.choosingPorts(n) {
		ep := c.endpoints[p.Endpoint]
		allowed := !n.Isolation.Restricts() || (known && n.Isolation.Allows(asker, party(ep.EndpointRef, ep.Profile), c.namespaces))
		if ownerIsSilent && !c.isCandidate(e, n, p, c.onlyMAC(p)) {
			continue
		}
		if allowed && p.ID != s.Port && c.learnable(n, ep, s.IP) {
			probes = append(probes, Probe{Port: p.ID, Tags: s.Tags, Trail: s.Trail})
		}
	}
	cost := int64(len(probes)) * scanProbeCost
	if kind == snoop.Unknown {
		cost = min(int64(len(probes))*findProbeCost, maxFindCost)
	}
	c.sendSearch(n, s.IP, sender, probes, limit, cost)
}

// answers reports whether the last search is recent enough to serve a request with these tags and this sender too.
func (r recentSearches) answers(tags packet.Tags, sender packet.Host, now int64) bool {
	return r.count > 0 && r.tags == tags && (r.hadSender || sender.IsZero()) && now-r.last < findPause
}

// of returns the limit for a search of this kind.
func (x *searchLimits) of(kind snoop.SignalKind) *pace {
	if kind == snoop.Unknown {
		return &x.asks
	}
	return &x.scans
}

// maySearch reports whether a host could have ip although picot does not know that. e is its entry, and may be nil.
func (c *Core) maySearch(e *entry, n *model.Network, ip packet.IP) bool {
	if e != nil && (e.have || e.inFlight.Seq != 0 || len(c.staticClaims[e.key]) > 0) {
		return false
	}
	a := ip.Addr()
	return n.Learning.Enabled && n.Contains(a) && !n.IsServer(a) && model.NonHostAddress(a, n.PrefixOf(a)) == ""
}

// startSearch charges the search to the local port that has caused s, and asks the other nodes to take part. It
// returns the kind of the search, or false if there must be none.
func (c *Core) startSearch(n *model.Network, s *snoop.Signal, sender packet.Host) (snoop.SignalKind, bool) {
	p := c.ports[s.Port]
	if p == nil || c.endpoints[p.Endpoint] == nil {
		return 0, false
	}
	kind := snoop.Unknown
	if !p.asks.take(c.now.Mono, askCost, askBurst) {
		// A port that keeps scanning stays at the limit, and so takes nothing from the ports that do not scan.
		p.asks = pace(c.now.Mono + askBurst + second)
		kind = snoop.Scan
	}
	if int64(p.finds)-c.now.Mono >= findBurst {
		return 0, false
	}
	nodes, count := c.nodesToSearch(n)
	p.finds.take(c.now.Mono, max(findCost, int64(count)*findNoticeCost), findBurst)
	asker := cmp.Or(c.endpoints[p.Endpoint].MAC, s.MAC)
	for _, node := range nodes {
		c.out.Notices = append(c.out.Notices, Notice{
			Kind: kind, Node: node, Network: n.Name, IP: s.IP, MAC: asker, Tags: s.Tags, Sender: sender, Trail: s.Trail,
		})
	}
	return kind, true
}

// nodesToSearch returns the other nodes that may have a port with port security MAC or None, and their number. A node
// sees only the FDB entries of the others, and not their endpoints. An endpoint with port security None need not have one.
func (c *Core) nodesToSearch(n *model.Network) (nodes []string, count int) {
	if n.SetsSecurity(model.SecurityNone) {
		return []string{AllNodes}, c.searching.nodes - 1
	}
	if n.SetsSecurity(model.SecurityMAC) {
		nodes = slices.Sorted(maps.Keys(c.members[n.Name]))
		nodes = slices.DeleteFunc(nodes, func(node string) bool { return node == c.node || c.nodeDown(node) })
	}
	return nodes, len(nodes)
}

// choosingPorts returns the network's workload ports on this node whose hosts may choose their addresses.
func (c *Core) choosingPorts(n *model.Network) (ports []*port) {
	for _, p := range c.ports {
		ep := c.endpoints[p.Endpoint]
		inNetwork := p.Up && ep != nil && ep.Network == n.Name
		if inNetwork && ep.PortSecurity != model.SecurityMACAndIP && !ep.Standby {
			ports = append(ports, p)
		}
	}
	slices.SortFunc(ports, func(a, b *port) int { return cmp.Compare(a.ID, b.ID) })
	return ports
}

// onlyMAC returns the MAC to which port security restricts p, or zero if it allows any.
func (c *Core) onlyMAC(p *port) packet.MAC {
	if ep := c.endpoints[p.Endpoint]; ep.PortSecurity.Enforced() {
		return ep.MAC
	}
	return packet.MAC{}
}

// sendSearch sends the probes for ip, of which the caller has set Port, Tags and Trail. They come from the sender,
// unless that is zero. sendSearch charges the cost to the limit, and sends nothing if that is reached.
func (c *Core) sendSearch(n *model.Network, ip packet.IP, sender packet.Host, probes []Probe, limit *pace, cost int64) {
	if len(probes) == 0 || !limit.take(c.now.Mono, cost, probeBurst) {
		return
	}
	k := model.IPKey(n.Name, ip)
	r := c.searching.recall(k, c.now.Mono)
	search := Probe{Search: true, IP: ip, Sender: sender}
	// A host may ignore an asker from another subnet, and still reach it through a router.
	otherSubnet := ip.Is4() && !n.AnySubnet() && !n.PrefixOf(ip.Addr()).Contains(sender.IP.Addr())
	if sender.IsZero() || (otherSubnet && r.count%2 == 1) {
		search = c.ownSearch(n, ip, r.own)
		r.own++
	}
	r.count++
	r.last = c.now.Mono
	r.tags = probes[0].Tags
	r.hadSender = !sender.IsZero()
	c.searching.recent[k] = r
	for _, x := range probes {
		search.Port = x.Port
		search.Tags = x.Tags
		search.Trail = x.Trail
		search.MAC = c.onlyMAC(c.ports[x.Port])
		c.sendProbe(search)
	}
}

// ownSearch returns a search for ip from picot's own addresses. A search goes to many ports, so it has only one
// sender. That alternates with the number of earlier searches.
func (c *Core) ownSearch(n *model.Network, ip packet.IP, earlier int) Probe {
	if earlier%2 == 1 {
		if source := c.echoSource(n, ip, earlier/2); source != (packet.IP{}) {
			return Probe{Search: true, IP: ip, EchoFrom: source}
		}
	}
	return Probe{Search: true, IP: ip, From: arpnd.Senders(n, ip)[earlier%2]}
}

// recall returns the recent searches for the address k.
func (x *searchState) recall(k model.Key, now int64) recentSearches {
	if now >= x.pruneAt {
		maps.DeleteFunc(x.recent, func(_ model.Key, r recentSearches) bool { return now-r.first >= searchMemory })
		x.pruneAt = now + searchMemory
	}
	r := x.recent[k]
	if r.count == 0 || now-r.first >= searchMemory {
		return recentSearches{first: now}
	}
	return r
}
