// SPDX-License-Identifier: Apache-2.0

package e2ecampaign

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/netns"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

var (
	bridgeSchedules = flag.Int("bridge-schedules", 2, "number of schedules of TestHealsLikeABridge")
	bridgeStrict    = flag.Bool("bridge-strict", false, "make TestHealsLikeABridge use the default probes, and exempt fewer connections")
	bridgeTimed     = flag.Bool("bridge-timed", false, "like -bridge-strict, but also check how soon picot heals, which needs an idle machine")
)

// strict reports whether the agents have their default probes, and whether connections must survive a short cut of the
// underlay.
func strict() bool { return *bridgeStrict || *bridgeTimed }

// healWithin is the extra time that picot may need, compared with the reference bridge, to restore a flow after the
// faults. The test enforces this limit only with the flag -bridge-timed. Without the flag, the test watches the flows
// for this time, and then waits for any late flow.
const healWithin = 15 * time.Second

// oracle runs a random schedule of host events and faults on a cluster. It applies the same host events to a Linux
// bridge, which serves as the reference (see test/campaigns.md).
type oracle struct {
	*campaign
	seed        int
	kind        networkKind
	random      *rand.Rand
	settings    *rand.Rand  // chooses the workers and the members' settings, so that these do not change a seed's events
	lan, bridge *lab.Switch // the switch behind the external port or nil, and the reference bridge
	internet    *testnet.NS // the namespace of the server behind the NAT routers
	hosts       []*twin
	// clients are hosts that never change. Each node has one client, and a LAN has the last one.
	clients []*twin
	// natClients holds one client per node in the Network of the routers.
	natClients []*twin
	// mobile lists the hosts whose addresses change: first one guest per node, then three hosts behind the external
	// port. Without a LAN, these three are guests too.
	mobile      []*twin
	rivals      []*twin // one guest per node, for scheduleConflict
	pairs       []*vrrpPair
	routers     []*natRouter
	macs        byte                  // the number of MACs that newMAC has returned
	movable     map[netip.Addr]number // the addresses that can move to another host
	probes      probes
	connections connections

	began       time.Time
	now         time.Duration // the scheduled time of the current step
	steps       []step
	broken      map[string]bool    // the components that have had a fault; the key is fault.of
	doomed      *lab.Node          // the node that loses power in this schedule, or nil
	lossy       bool               // a fault may have destroyed frames
	partitioned bool               // a fault of the underlay has separated the first two nodes
	deaf        map[*lab.Node]bool // true for a node if a fault may have dropped frames of its guests before the agent saw the frames
	unannounced map[number]bool    // addresses that have moved without an announcement
	movedIn     map[number]int     // the probe round in which a host in mobile last took the addresses
	outages     []outage
	expired     map[cached]bool
	probesFirst bool // hosts send three unicast probes to the old MAC before they broadcast
}

// newOracle builds a cluster of three nodes. The first two nodes each run a router pod.
func newOracle(t *testing.T, seed int) *oracle {
	testkit.RequireRoot(t)
	testkit.RequireTool(t, "nft", "keepalived", "unshare", "setpriv", "arp-scan")
	o := &oracle{seed: seed, random: rand.New(rand.NewPCG(uint64(seed), 1)), movable: map[netip.Addr]number{}, broken: map[string]bool{},
		deaf: map[*lab.Node]bool{}, unannounced: map[number]bool{}, expired: map[cached]bool{}}
	o.kind = kindOf(seed)
	o.settings = rand.New(rand.NewPCG(uint64(seed), 3))
	o.movedIn = map[number]int{}
	o.probes.seen = map[probeFlow][2]delivery{}
	o.connections.state = map[natConnection]connectionState{}
	o.probesFirst = pick(o, true, false)
	workers := []int{1, 4}[o.settings.IntN(2)]
	o.addCluster(t, pick(o, model.Native, model.UDP), workers)
	o.addBridge()
	driver := pick(o, "AFPacket", "Auto")
	o.addNetworks(driver)
	o.addHosts()
	t.Logf("seed %d: %s, %s, %s, --workers=%d; keepalived on %s and %s, and on %s and %s", seed, o.kind, o.Transport(), driver, workers,
		o.pairs[0].master.name, o.pairs[0].backup.name, o.pairs[1].master.name, o.pairs[1].backup.name)
	return o
}

// addBridge creates the reference bridge.
func (o *oracle) addBridge() {
	plain, err := lab.New(context.Background(), lab.Options{})
	testkit.Must(o.T, err)
	o.T.Cleanup(func() { testkit.Must(o.T, plain.Close()) })
	o.bridge, err = plain.AddSwitch()
	testkit.Must(o.T, err)
}

// addHosts starts the agents, and adds all hosts. If a host runs on a node, the host's name ends in the node's number.
func (o *oracle) addHosts() {
	for i, n := range o.Nodes() {
		client := o.addTwinIn("routed", fmt.Sprint("nat-client", i+1), n, number(14+i), true)
		for _, gateway := range gatewayNumber.addresses() {
			o.both(client, func(c *hostCopy) error { return c.Netlink().RouteAdd(&netlink.Route{Gw: gateway.AsSlice()}) })
		}
		o.natClients = append(o.natClients, client)
		o.clients = append(o.clients, o.addMember(fmt.Sprint("client", i+1), n, number(11+i)))
		o.mobile = append(o.mobile, o.addTwin(fmt.Sprint("guest", i+1), n, leases()[i], false))
		o.rivals = append(o.rivals, o.addMember(fmt.Sprint("rival", i+1), n, number(141+i)))
	}
	if o.lan != nil {
		o.clients = append(o.clients, o.addTwin("lan-client", nil, 200, false))
	}
	for i, n := range o.Nodes() {
		if o.lan != nil {
			o.mobile = append(o.mobile, o.addTwin(fmt.Sprint("lan", i+1), nil, leases()[3+i], false))
		} else {
			o.mobile = append(o.mobile, o.addTwin(fmt.Sprint("extra", i+1), n, leases()[3+i], false))
		}
	}
	// picot must learn the virtual addresses of the second VRRP pair, because no endpoint lists them. Each host of that
	// pair is randomly placed on a node or behind the external port.
	var pods, others []*twin
	for i, n := range []*lab.Node{o.N1, o.N2} {
		if o.random.IntN(3) == 0 && o.lan != nil {
			others = append(others, o.addTwin(fmt.Sprint("lan-vrrp", i+1), nil, number(201+i), false))
		} else {
			others = append(others, o.addMember(fmt.Sprint("guest-vrrp", i+1), n, number(23+i)))
		}
	}
	o.StartAgents(2)
	o.addServer()
	for i, n := range []*lab.Node{o.N1, o.N2} {
		o.addRouter(n)
		pods = append(pods, o.addVRRPPod(fmt.Sprint("pod-vrrp", i+1), n, number(21+i)))
	}
	for _, h := range slices.Concat(o.clients, o.mobile, o.rivals, pods, others) {
		if h.node != nil && o.settings.IntN(2) == 0 {
			o.addSecondInterface(h)
		}
	}
	i, j := o.random.IntN(2), o.random.IntN(2)
	o.pairs = []*vrrpPair{{master: pods[i], backup: pods[1-i], number: 30, listed: true}, {master: others[j], backup: others[1-j], number: 130}}
	for _, p := range o.pairs {
		p.stopMaster = o.startKeepalived(p, p.master)
		o.startKeepalived(p, p.backup)
	}
	for _, n := range slices.Concat(leases(), disputed(), []number{o.pairs[0].number, o.pairs[1].number}) {
		for _, a := range n.addresses() {
			o.movable[a] = n
		}
	}
}

// wantAllFlows waits until picot and the bridge deliver each flow to the right host, and some connections are open.
func (o *oracle) wantAllFlows() {
	owners := map[number]*twin{o.pairs[0].number: o.pairs[0].master, o.pairs[1].number: o.pairs[1].master}
	for _, h := range o.mobile {
		owners[h.number] = h
	}
	var announced time.Time
	o.Eventually("all flows before the first event", func() error {
		if time.Since(announced) > time.Second {
			announced = time.Now()
			// The guests announce nothing, so picot must search for them.
			for _, p := range o.pairs {
				if p.master.node != nil {
					o.announce(p.master, p.number, true)
				}
			}
		}
		for f, d := range o.probes.current() {
			n, moves := o.movable[f.to]
			if moves && owners[n] == nil {
				continue
			}
			if by := d[onBridge].by; by == "" || by != d[onPicot].by || (moves && by != owners[n].name) {
				return fmt.Errorf("%s is answered by %q on picot, and by %q on the bridge", f, d[onPicot].by, by)
			}
		}
		if open := len(o.connections.current()); open < 12 {
			return fmt.Errorf("%d connections are open", open)
		}
		return nil
	})
}

// tally counts the results for the flows and connections of one or more test runs.
type tally struct {
	// flows counts the flows that both picot and the bridge deliver. healed counts how many of these flows moved to
	// another host or were interrupted during the run.
	flows, healed int
	// slowest is the largest delay between the bridge restoring a flow and picot restoring the same flow.
	slowest time.Duration
	// onDeadNode counts the flows that picot need not deliver, because the MAC or the address is bound to the dead node.
	onDeadNode int
	survived   int // connections that survived the faults
	// These fields count the connections that are allowed to break. ended: the router or the client has stopped.
	// CutOff: the router's node was unreachable.
	ended, cutOff int
}

func (s *tally) add(o tally) {
	*s = tally{s.flows + o.flows, s.healed + o.healed, max(s.slowest, o.slowest),
		s.onDeadNode + o.onDeadNode, s.survived + o.survived, s.ended + o.ended, s.cutOff + o.cutOff}
}

func (s tally) String() string {
	return fmt.Sprintf("%d flows checked (%d had moved or stopped), at most %.1f s after the bridge; exempt: "+
		"%d bound to the dead node. %d connections survived; exempt: %d whose router or client ended, %d whose router was cut off",
		s.flows, s.healed, s.slowest.Seconds(), s.onDeadNode, s.survived, s.ended, s.cutOff)
}

// compare counts the flows that both picot and the bridge deliver to the same host. The result "late" has the flows
// that picot has not restored in time. "decided" is false while picot may still restore a flow within healWithin.
func (o *oracle) compare(end time.Time) (sum tally, late map[probeFlow]string, decided bool) {
	late = map[probeFlow]string{}
	for f, d := range o.probes.current() {
		bridge, got := d[onBridge], d[onPicot]
		from := bridge.since
		if from.Before(end) {
			from = end
		}
		switch lag := got.since.Sub(from); {
		case bridge.by == "":
		case got.by == bridge.by && (lag <= healWithin || !*bridgeTimed):
			sum.flows = sum.flows + 1
			sum.slowest = max(sum.slowest, lag)
			if got.since.After(o.began) {
				sum.healed++
			}
		case time.Since(from) <= healWithin:
			return sum, nil, false
		default:
			late[f] = fmt.Sprintf("%s: on the bridge %s; on picot %s", f, o.describe(bridge), o.describe(got))
		}
	}
	return sum, late, true
}

func (o *oracle) describe(d delivery) string {
	if d.by == "" {
		return "nobody answers"
	}
	return fmt.Sprintf("%s answers since %.1f s", d.by, max(0, d.since.Sub(o.began).Seconds()))
}

// checkFlows fails the test unless picot delivers the same flows as the bridge after the faults. checkFlows watches the
// flows for at least the given time, so that it also notices a flow that stops later.
func (o *oracle) checkFlows(end time.Time, watch time.Duration) tally {
	for ; ; time.Sleep(probeEvery) {
		o.expireWrongEntries()
		sum, late, decided := o.compare(end)
		if !decided || time.Since(end) <= watch {
			continue
		}
		failed := o.withoutExempt(late, &sum)
		if len(failed) == 0 {
			return sum
		}
		if *bridgeTimed || time.Since(end) > testkit.Patience {
			o.T.Errorf("seed %d: picot does not deliver %d flows %v after the last event:\n%s", o.seed, len(failed),
				time.Since(end).Round(time.Second), strings.Join(failed, "\n"))
			return sum
		}
	}
}

// withoutExempt returns the descriptions of the late flows that picot must deliver. It adds the other late flows to the
// counters in sum.
func (o *oracle) withoutExempt(late map[probeFlow]string, sum *tally) (failed []string) {
	onDeadNode := o.heldAddresses()
	for f, text := range late {
		switch {
		case onDeadNode[f.from] || onDeadNode[f.to]:
			sum.onDeadNode++
		default:
			failed = append(failed, text)
		}
	}
	slices.Sort(failed)
	return failed
}

// heldAddresses returns the addresses that are still bound to the dead node, or whose host's MAC is. Until that node is
// declared down, only an announcement from a host on another node can move such an address
// (see docs/reference/learning.md#dead-nodes).
func (o *oracle) heldAddresses() (onDeadNode map[netip.Addr]bool) {
	onDeadNode = map[netip.Addr]bool{}
	note := func(a netip.Addr, node string, e *v1alpha1.EndpointReference) {
		n := o.movable[a]
		h := o.ownerOf(n)
		unannounced := o.unannounced[n]
		for _, p := range o.pairs {
			if p.number == n && p.master.dead {
				h = p.backup
			} else if p.number == n {
				h = p.master
				unannounced = unannounced || p.masterStaysSilent()
			}
		}
		nodeIsDead := o.doomed != nil && node == o.doomed.Name
		if nodeIsDead && h != nil && e != nil && e.Namespace == lab.EndpointNamespace {
			onDeadNode[a] = onDeadNode[a] || h.node == nil || unannounced || o.deaf[h.node]
		}
	}
	_, fdb, neighbors := o.Lists()
	for _, n := range neighbors {
		if s := n.Status; s != nil {
			note(netip.MustParseAddr(string(n.Spec.IP)), s.ManagingNode, s.Endpoint)
		}
	}
	for _, e := range fdb {
		for _, h := range o.mobile {
			for _, a := range h.number.addresses() {
				if s := e.Status; s != nil && string(e.Spec.MAC) == h.mac.String() {
					note(a, s.ManagingNode, s.Endpoint)
				}
			}
		}
	}
	return onDeadNode
}

// checkConnections fails the test if a TCP connection broke although its client and its router still exist. With a
// single router such a connection would survive, because TCP retransmits lost segments.
func (o *oracle) checkConnections(end time.Time) (sum tally) {
	var broken []string
	o.Eventually("each connection to carry a byte or to break", func() error {
		sum, broken = tally{}, nil
		for c, state := range o.connections.current() {
			r := o.routers[slices.IndexFunc(o.routers, func(r *natRouter) bool { return slices.Contains(r.sources, c.source) })]
			switch {
			case r.ended || c.client.dead:
				sum.ended++
			case state.err != nil && o.looksDead(r.Node):
				sum.cutOff++
			case state.err != nil:
				broken = append(broken, fmt.Sprintf("%s through %s, open from %.1f s to %.1f s: %v", c.client.name, r.PodName,
					c.opened.Sub(o.began).Seconds(), state.at.Sub(o.began).Seconds(), state.err))
			case state.at.Before(end):
				return fmt.Errorf("the connection from %s has had no echo since the faults ended", c.name)
			default:
				sum.survived++
			}
		}
		return nil
	})
	slices.Sort(broken)
	if len(broken) > 0 {
		o.T.Errorf("seed %d: %d connections broke that one router would have kept:\n%s", o.seed, len(broken), strings.Join(broken, "\n"))
	}
	return sum
}

// outage is a period in which a fault prevented a node's agent from answering the other nodes.
type outage struct {
	node     *lab.Node // nil if the fault affected all nodes
	underlay bool      // the node's kernel did not answer either
	from, to time.Time
}

// looksDead reports whether an underlay fault has cut node n off for so long that the other nodes must treat n as dead.
// The other nodes stop using the router on n after 5 s (see docs/guides/routes.md#when-a-next-hop-fails).
// The paths between nodes need about a second to recover, so a fault of more than 4 s is enough. On a busy machine that
// recovery can take much longer, so without the flag -bridge-strict every underlay fault is enough.
func (o *oracle) looksDead(n *lab.Node) bool {
	all := slices.DeleteFunc(slices.Clone(o.outages), func(x outage) bool { return x.node != nil && x.node != n })
	for _, first := range all {
		for _, last := range all {
			long := !strict() || last.to.Sub(first.from) > 4*time.Second
			if (first.underlay || last.underlay) && long {
				return true
			}
		}
	}
	return false
}

// logTables prints the tables of the agents, of the physical switch and of the hosts.
func (o *oracle) logTables() {
	for _, n := range o.Nodes() {
		if n.Running() {
			o.T.Logf("tables of %s:\n%s", n.Name, strings.Join([]string{o.Show(n, "neigh"), o.Show(n, "fdb"), o.Show(n, "routes"), o.Show(n, "drops")}, "\n"))
		}
	}
	if o.lan != nil {
		o.T.Logf("the physical switch:\n%s", o.Sh(o.lan.Host, "bridge fdb show br br0 dynamic"))
	}
	for _, h := range o.hosts {
		out, _ := netns.Output(h.copies[onPicot].Command(o.T.Context(), "sh", "-c", "ip neigh | sort"))
		o.T.Logf("neighbours of %s on picot:\n%s", h.name, out)
	}
}

// After the faults have ended, picot delivers the same flows as a Linux bridge with the same hosts. With -bridge-timed,
// picot may need at most 15 s longer than the bridge. With two NAT routers, no connection may break that would survive
// with a single router.
func TestHealsLikeABridge(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var total tally
	t.Cleanup(func() { t.Logf("in all: %v", total) })
	for seed := *firstSeed; seed < *firstSeed+*bridgeSchedules; seed++ {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			t.Parallel()
			o := newOracle(t, seed)
			defer func() {
				if t.Failed() {
					o.logTables()
				}
			}()
			stopOpening := o.startTraffic()
			o.wantAllFlows()
			o.schedule()
			end := time.Now()
			time.AfterFunc(5*time.Second, stopOpening)
			sum := o.checkFlows(end, healWithin)
			sum.add(o.checkConnections(end))
			if o.doomed == nil && !t.Failed() {
				sum.add(o.runCalmPhase())
			}
			o.logf("%v", sum)
			if sum.flows == 0 || sum.survived+sum.ended == 0 {
				t.Errorf("seed %d has checked nothing", seed)
			}
			mu.Lock()
			defer mu.Unlock()
			total.add(sum)
		})
	}
}
