// SPDX-License-Identifier: Apache-2.0

package e2ek8s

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
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/netns"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

var (
	bridgeSchedules = flag.Int("bridge-schedules", 2, "number of schedules of TestHealsLikeABridge")
	bridgeTimed     = flag.Bool("bridge-timed", false, "make TestHealsLikeABridge check how soon picot heals, which needs an idle machine")
)

// healWithin is how much later than the bridge picot may deliver a flow. Without -bridge-timed, the test watches the
// flows for that time, and then waits for the late ones.
const healWithin = 15 * time.Second

// oracle runs one schedule on a cluster, and the events of its hosts also on a Linux bridge (docs/reliability.md).
type oracle struct {
	*campaign
	seed        int
	random      *rand.Rand
	lan, bridge *lab.Switch // the switch behind the external port, and the oracle
	internet    *testnet.NS // behind the routers
	hosts       []*twin
	clients     []*twin // one on each node, then one outside; they never change
	mobile      []*twin // an unlisted guest on each node, then three hosts outside
	pairs       []*vrrpPair
	routers     []*natRouter
	macs        byte                  // how many have been used
	movable     map[netip.Addr]number // the addresses that can change their host
	probes      probes
	connections connections

	began       time.Time
	now         time.Duration // of the current step
	steps       []step
	broken      map[string]bool    // by fault.of
	doomed      *lab.Node          // loses power in this schedule
	lossy       bool               // a fault may have destroyed frames
	deaf        map[*lab.Node]bool // a fault may have destroyed frames of this node's guests before its agent saw them
	unannounced map[number]bool    // it has moved without an announcement
	outages     []outage
	expired     map[cached]bool
	probesFirst bool // a host asks the old MAC three times before it asks everybody
}

// newOracle builds a cluster of three nodes, of which the first two can hold the external port and have a router.
func newOracle(t *testing.T, seed int) *oracle {
	testnet.RequireRoot(t)
	testnet.RequireTool(t, "nft", "keepalived", "unshare", "setpriv")
	o := &oracle{seed: seed, random: rand.New(rand.NewPCG(uint64(seed), 1)), movable: map[netip.Addr]number{}, broken: map[string]bool{},
		deaf: map[*lab.Node]bool{}, unannounced: map[number]bool{}, expired: map[cached]bool{}}
	o.probes.seen = map[probeFlow][2]delivery{}
	o.connections.state = map[natConnection]connectionState{}
	o.probesFirst = pick(o, true, false)
	args := []string{"--max-ports=8"}
	if !*bridgeTimed {
		args = append(args, noRoutineProbes...)
	}
	o.campaign = &campaign{cluster: newFaultyCluster(t, pick(o, model.Native, model.UDP), args...)}
	var err error
	o.lan, err = o.AddSwitch()
	testnet.Must(t, err)
	o.visitor = o.addNode(lab.NodeOptions{Args: args})
	testnet.Must(t, o.lan.Connect(o.visitor), o.lan.Unplug(o.visitor.Name))
	for _, n := range o.Nodes() {
		o.publishAddress(n)
	}
	o.prepareFaults()
	plain, err := lab.New(context.Background(), lab.Options{})
	testnet.Must(t, err)
	t.Cleanup(func() { testnet.Must(t, plain.Close()) })
	o.bridge, err = plain.AddSwitch()
	offloads := pick(o, true, false)
	testnet.Must(t, err, o.AddNetwork("red", 100, hopPrefixes, fmt.Sprint(hopGateway, "offloads: ", offloads, `
allocation: {ranges: [10.0.0.0/26, "fd00:10::/122"]}
external: {device: `+lab.ExternalDevice+`}
grants: [{namespaces: [default], roles: [router], chooseAddress: any}]
routes: [{to: 0.0.0.0/0, via: [10.0.0.2, 10.0.0.3]}, {to: "::/0", via: ["fd00:10::2", "fd00:10::3"]}]`)))
	o.addHosts()
	t.Logf("seed %d: %s, offloads %t; keepalived on %s and %s, and on %s and %s", seed, o.Transport(), offloads,
		o.pairs[0].master.name, o.pairs[0].backup.name, o.pairs[1].master.name, o.pairs[1].backup.name)
	return o
}

// addHosts starts the agents, and adds all hosts. The digit in the name of a host inside is that of its node.
func (o *oracle) addHosts() {
	for i, n := range o.Nodes() {
		client := o.addTwin(fmt.Sprint("client", i+1), n, number(11+i), true)
		for _, gateway := range gatewayNumber.addresses() {
			o.both(client, func(c *hostCopy) error { return c.Netlink().RouteAdd(&netlink.Route{Gw: gateway.AsSlice()}) })
		}
		o.clients = append(o.clients, client)
		o.mobile = append(o.mobile, o.addTwin(fmt.Sprint("guest", i+1), n, leases()[i], false))
	}
	o.clients = append(o.clients, o.addTwin("lan-client", nil, 200, false))
	for i := range 3 {
		o.mobile = append(o.mobile, o.addTwin(fmt.Sprint("lan", i+1), nil, leases()[3+i], false))
	}
	// No endpoint lists the address of the second pair, and each of its hosts is inside or outside.
	var pods, others []*twin
	for i, n := range []*lab.Node{o.n1, o.n2} {
		if o.random.IntN(3) == 0 {
			others = append(others, o.addTwin(fmt.Sprint("lan-vrrp", i+1), nil, number(201+i), false))
		} else {
			others = append(others, o.addTwin(fmt.Sprint("guest-vrrp", i+1), n, number(23+i), true))
		}
	}
	o.start(2)
	o.addServer()
	for i, n := range []*lab.Node{o.n1, o.n2} {
		o.addRouter(n)
		h := &twin{name: fmt.Sprint("pod-vrrp", i+1), node: n, mac: o.newMAC(), number: number(21 + i)}
		r := o.runtime(n)
		m := &member{cri: r, list: r.list("1.1.0", `"network": "red"`), sandbox: r.sandbox(h.name, `picot.dev/virtual-addresses: "red=10.0.0.30, red=fd00:10::30"`)}
		o.attachAll([]*member{m.asking(h.mac.String(), h.number.strings()...)})
		pods = append(pods, o.addCopies(h, m.Path(), m.conf.IfName))
	}
	i, j := o.random.IntN(2), o.random.IntN(2)
	o.pairs = []*vrrpPair{{master: pods[i], backup: pods[1-i], number: 30, listed: true}, {master: others[j], backup: others[1-j], number: 130}}
	for _, p := range o.pairs {
		p.stopMaster = o.startKeepalived(p, p.master)
		o.startKeepalived(p, p.backup)
	}
	for _, n := range append(leases(), o.pairs[0].number, o.pairs[1].number) {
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
	o.eventually(0, "all flows before the first event", func() error {
		if time.Since(announced) > time.Second {
			announced = time.Now()
			for n, h := range owners {
				if h.node != nil {
					o.announce(h, n, true)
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

// tally counts the flows and connections of schedules.
type tally struct {
	flows, healed            int           // flows that both deliver, and those of them that had moved or stopped
	slowest                  time.Duration // the longest time by which picot followed the bridge
	frozen, mute, onDeadNode int           // exempt flows
	survived                 int           // connections
	ended, cutOff            int           // exempt connections
}

func (s *tally) add(o tally) {
	*s = tally{s.flows + o.flows, s.healed + o.healed, max(s.slowest, o.slowest), s.frozen + o.frozen, s.mute + o.mute,
		s.onDeadNode + o.onDeadNode, s.survived + o.survived, s.ended + o.ended, s.cutOff + o.cutOff}
}

func (s tally) String() string {
	return fmt.Sprintf("%d flows checked (%d had moved or stopped), at most %.1f s after the bridge; exempt: %d frozen, %d to mute guests, "+
		"%d bound to the dead node. %d connections survived; exempt: %d whose router or client ended, %d whose router was cut off",
		s.flows, s.healed, s.slowest.Seconds(), s.frozen, s.mute, s.onDeadNode, s.survived, s.ended, s.cutOff)
}

// compare sorts the flows that the bridge delivers. It returns false while one of them still has time.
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

// checkFlows watches for the whole time that picot may take, so that it also sees a flow that stops late.
func (o *oracle) checkFlows(end time.Time) tally {
	for ; ; time.Sleep(probeEvery) {
		o.expireWrongEntries()
		sum, late, decided := o.compare(end)
		if !decided || time.Since(end) <= healWithin {
			continue
		}
		failed := o.withoutExempt(late, &sum)
		if len(failed) == 0 {
			return sum
		}
		if *bridgeTimed || time.Since(end) > testnet.Patience {
			o.t.Errorf("seed %d: picot does not deliver %d flows %v after the faults:\n%s", o.seed, len(failed),
				time.Since(end).Round(time.Second), strings.Join(failed, "\n"))
			return sum
		}
	}
}

// withoutExempt counts the late flows that are exempt in sum, and returns the descriptions of the others.
func (o *oracle) withoutExempt(late map[probeFlow]string, sum *tally) (failed []string) {
	frozen, onDeadNode := o.heldAddresses()
	for f, text := range late {
		switch h := o.ownerOf(o.movable[f.to]); {
		case frozen[f.from] || frozen[f.to]:
			sum.frozen++
		case o.movable[f.to] != 0 && h != nil && h.node != nil && h.mute:
			sum.mute++
		case onDeadNode[f.from] || onDeadNode[f.to]:
			sum.onDeadNode++
		default:
			failed = append(failed, text)
		}
	}
	slices.Sort(failed)
	return failed
}

// heldAddresses returns the addresses that picot may not move now. They, or the MACs of their hosts, are frozen or
// belong to the dead node. That fault has not ended, and until the node counts as down only an announcement from
// inside takes its bindings (docs/learning.md).
func (o *oracle) heldAddresses() (frozen, onDeadNode map[netip.Addr]bool) {
	frozen = map[netip.Addr]bool{}
	onDeadNode = map[netip.Addr]bool{}
	note := func(a netip.Addr, until *metav1.MicroTime, node string, e *v1alpha1.EndpointReference) {
		frozen[a] = frozen[a] || until != nil
		n := o.movable[a]
		h := o.ownerOf(n)
		for _, p := range o.pairs {
			if p.number == n && p.master.dead {
				h = p.backup
			} else if p.number == n {
				h = p.master
			}
		}
		if o.doomed != nil && node == o.doomed.Name && h != nil && e != nil && e.Namespace == lab.EndpointNamespace {
			onDeadNode[a] = onDeadNode[a] || h.node == nil || o.unannounced[n] || o.deaf[h.node]
		}
	}
	_, fdb, neighbors := o.lists()
	for _, n := range neighbors {
		if s := n.Status; s != nil {
			note(netip.MustParseAddr(string(n.Spec.IP)), s.FrozenUntil, s.ManagingNode, s.Endpoint)
		}
	}
	for _, e := range fdb {
		for _, h := range o.mobile {
			for _, a := range h.number.addresses() {
				if s := e.Status; s != nil && string(e.Spec.MAC) == h.mac.String() {
					note(a, s.FrozenUntil, s.ManagingNode, s.Endpoint)
				}
			}
		}
	}
	return frozen, onDeadNode
}

// checkConnections wants an echo after the faults on each connection whose client and router still exist. With one
// router nothing else ends a connection, because TCP repeats what a fault destroys.
func (o *oracle) checkConnections(end time.Time) (sum tally) {
	var broken []string
	o.eventually(0, "each connection to carry a byte or to break", func() error {
		sum, broken = tally{}, nil
		for c, state := range o.connections.current() {
			r := o.routers[slices.IndexFunc(o.routers, func(r *natRouter) bool { return slices.Contains(r.sources, c.source) })]
			switch {
			case r.ended || c.client.dead:
				sum.ended++
			case state.err != nil && o.looksDead(r.node):
				sum.cutOff++
			case state.err != nil:
				broken = append(broken, fmt.Sprintf("%s through %s, open from %.1f s to %.1f s: %v", c.client.name, r.name,
					c.opened.Sub(o.began).Seconds(), state.at.Sub(o.began).Seconds(), state.err))
			case state.at.Before(end):
				return fmt.Errorf("%s waits", c.name)
			default:
				sum.survived++
			}
		}
		return nil
	})
	slices.Sort(broken)
	if len(broken) > 0 {
		o.t.Errorf("seed %d: %d connections broke that one router would have kept:\n%s", o.seed, len(broken), strings.Join(broken, "\n"))
	}
	return sum
}

// outage is the time in which a fault kept a node's agent from answering the other nodes.
type outage struct {
	node     *lab.Node // nil for all nodes
	underlay bool      // the node's kernel did not answer either
	from, to time.Time
}

// looksDead reports whether the underlay has cut a node off for so long that no other node can tell it from a dead
// one. Its router is then replaced after 5 s (docs/routing.md). The paths need about a second to return. On a busy
// machine they may need any time, so without -bridge-timed every cut counts.
func (o *oracle) looksDead(n *lab.Node) bool {
	all := slices.DeleteFunc(slices.Clone(o.outages), func(x outage) bool { return x.node != nil && x.node != n })
	for _, first := range all {
		for _, last := range all {
			long := !*bridgeTimed || last.to.Sub(first.from) > 4*time.Second
			if (first.underlay || last.underlay) && long {
				return true
			}
		}
	}
	return false
}

// logTables prints the tables of the agents, of the physical switch and of the clients.
func (o *oracle) logTables() {
	for _, n := range o.Nodes() {
		if n.Running() {
			o.t.Logf("tables of %s:\n%s", n.Name, strings.Join([]string{o.show(n, "neigh"), o.show(n, "fdb"), o.show(n, "routes"), o.show(n, "drops")}, "\n"))
		}
	}
	o.t.Logf("the physical switch:\n%s", o.sh(o.lan.Host, "bridge fdb show br br0 dynamic"))
	for _, h := range o.clients {
		out, _ := netns.Output(h.copies[onPicot].Command(o.t.Context(), "sh", "-c", "ip neigh | sort"))
		o.t.Logf("neighbours of %s on picot:\n%s", h.name, out)
	}
}

// Once the faults have ended, picot delivers what a Linux bridge with the same hosts delivers. With -bridge-timed it
// does so at most 15 s later. Two NAT routers break no connection that one router would keep.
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
			sum := o.checkFlows(end)
			sum.add(o.checkConnections(end))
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
