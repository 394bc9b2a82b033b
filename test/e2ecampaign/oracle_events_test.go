// SPDX-License-Identifier: Apache-2.0

package e2ecampaign

import (
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// If you change the random choices in this file, every seed produces a different schedule. Some patches in test/planted
// rely on a particular seed, so run scripts/planted for those patches afterwards.

// step is one action of a schedule, which is the random sequence of events in one test run. The start time "at" does
// not include the time that earlier steps took to run. So the order of the steps depends only on the seed.
type step struct {
	at time.Duration
	do func()
}

// after schedules a step to run ms milliseconds after the current step.
func (o *oracle) after(ms int, do func()) {
	o.steps = append(o.steps, step{o.now + time.Duration(ms)*time.Millisecond, do})
	slices.SortStableFunc(o.steps, func(a, b step) int { return int(a.at - b.at) })
}

func (o *oracle) runSteps() {
	for len(o.steps) > 0 {
		s := o.steps[0]
		time.Sleep(s.at - o.now)
		o.steps = o.steps[1:]
		o.now = s.at
		s.do()
		o.updateFlows()
	}
}

func (o *oracle) logf(format string, args ...any) {
	o.T.Helper()
	o.T.Logf("seed %d, %4.1f s: "+format, append([]any{o.seed, time.Since(o.began).Seconds()}, args...)...)
}

func pick[T any](o *oracle, from ...T) T { return from[o.random.IntN(len(from))] }

// schedule runs four random host events, a conflict and, for most seeds, two overlapping faults. For some seeds it also
// stops a router or a node permanently.
func (o *oracle) schedule() {
	const window = 4000 // all events and faults begin within so many milliseconds
	o.began = time.Now()
	faulty := []*lab.Node{o.N1, o.N2}
	switch i := o.random.IntN(2); o.random.IntN(8) {
	case 0, 1:
		o.replaceRouter(o.routers[i])
	case 2:
		o.after(o.random.IntN(window), func() {
			o.logf("%s is terminated", o.routers[i].PodName)
			o.routers[i].ended = true
			testkit.Must(o.T, o.routers[i].process.Process.Signal(unix.SIGTERM))
		})
	case 3:
		o.after(o.random.IntN(window), func() { o.crashRouter(o.routers[i]) })
	case 4, 5:
		o.doomed = faulty[i]
		faulty = []*lab.Node{faulty[1-i]}
		o.after(o.random.IntN(window), o.losePower)
	}
	for range 4 {
		o.after(o.random.IntN(window), o.hostEvent)
	}
	if o.random.IntN(5) > 0 {
		first, lasts := o.random.IntN(window), 1000+o.random.IntN(3000)
		o.after(first, func() { o.startFault(pick(o, faulty...), lasts) })
		o.after(first+o.random.IntN(lasts), func() { o.startFault(pick(o, faulty...), 1000+o.random.IntN(3000)) })
	}
	o.scheduleConflict()
	o.runSteps()
	o.endFaults()
	o.logf("the faults have ended")
}

// leases returns the address pairs (see type number) that the hosts in o.mobile can use. There are more pairs than
// hosts.
func leases() []number { return []number{101, 102, 103, 104, 105, 106, 107, 108} }

// hostEvent applies a random change to one or two hosts, both on picot and on the reference bridge.
func (o *oracle) hostEvent() {
	if p := pick(o, o.pairs...); !p.busy && o.random.IntN(3) == 0 {
		o.vrrpEvent(p)
		return
	}
	a := pick(o, slices.DeleteFunc(slices.Clone(o.mobile), func(h *twin) bool { return h.dead || h.number == 0 })...)
	b := pick(o, slices.DeleteFunc(slices.Clone(o.mobile), func(h *twin) bool { return h.dead || h == a })...)
	switch kind := o.random.IntN(8); {
	case kind == 0:
		o.logf("%s is switched off", a.name)
		o.replace(a, o.newMAC())
	case kind == 1:
		o.logf("a new host comes in the place of %s", b.name)
		free := o.freeLease()
		o.replace(b, o.newMAC())
		o.take(b, free, o.pickManner())
	case kind == 2:
		o.logf("%s is replaced", a.name)
		o.take(a, o.replace(a, o.newMAC()), o.pickManner())
	case kind == 3 && !o.hasFixedMAC(a) && !o.hasFixedMAC(b):
		o.logf("%s moves with its MAC to the place of %s", a.name, b.name)
		o.replace(b, a.mac)
		o.take(b, o.replace(a, o.newMAC()), announces)
	case kind <= 5 && b.number != 0:
		o.logf("%s and %s swap their addresses", a.name, b.name)
		ofA, ofB := o.release(a), o.release(b)
		o.take(a, ofB, o.pickManner())
		o.take(b, ofA, o.pickManner())
	default:
		o.logf("%s gets the addresses that %s releases", b.name, a.name)
		o.take(b, o.release(a), o.pickManner())
	}
}

func (o *oracle) pickManner() manner {
	return pick(o, announces, announces, checks, talks, talks, silent)
}

func (o *oracle) freeLease() number {
	return pick(o, slices.DeleteFunc(leases(), func(n number) bool { return o.ownerOf(n) != nil })...)
}

// ownerOf returns the host in o.mobile that has the address pair n and is not dead, or nil.
func (o *oracle) ownerOf(n number) *twin {
	if i := slices.IndexFunc(o.mobile, func(h *twin) bool { return h.number == n && !h.dead }); i >= 0 {
		return o.mobile[i]
	}
	return nil
}

func (o *oracle) vrrpEvent(p *vrrpPair) {
	p.busy = true
	sometimesLater := func(what string, do func()) {
		if pick(o, true, false) {
			o.after(3000, func() {
				if !p.master.dead {
					o.logf("%s %s", p.master.name, what)
					do()
				}
			})
		}
	}
	switch kind := o.random.IntN(5); kind {
	case 0:
		o.logf("%s stops keepalived", p.master.name)
		p.stopMaster()
		sometimesLater("starts keepalived", func() { o.startKeepalived(p, p.master) })
	case 1:
		o.logf("%s loses its link", p.master.name)
		o.both(p.master, (*hostCopy).down)
		sometimesLater("has its link again", func() { o.both(p.master, (*hostCopy).up) })
	default:
		// A VRRP split brain can end in two ways. If the backup is the first to receive advertisements again, it gives
		// up the address without an announcement. If the master is the first, it announces the address.
		o.logf("split brain: %s and %s do not hear each other", p.master.name, p.backup.name)
		o.unannounced[p.number] = true
		order := []*twin{p.backup, p.master}
		if kind == 2 {
			slices.Reverse(order)
		}
		for i, h := range order {
			undo := o.dropVRRP(h)
			o.after(3500+i*1200, func() {
				o.logf("%s hears its peer again", h.name)
				undo()
			})
		}
	}
}

// replaceRouter deletes a router's pod, and starts a new pod two seconds later. Clients keep opening connections during
// the replacement.
func (o *oracle) replaceRouter(r *natRouter) {
	o.logf("%s is deleted", r.PodName)
	r.ended = true
	testkit.Must(o.T, r.process.Process.Kill())
	o.StopPod(r.Member)
	o.after(2000, func() { o.logf("%s has started on %s", o.addRouter(r.Node).PodName, r.Node.Name) })
	o.runSteps()
}

func (o *oracle) crashRouter(r *natRouter) {
	o.logf("the container of %s crashes", r.PodName)
	testkit.Must(o.T, r.process.Process.Kill())
	_ = r.process.Wait() // the error only reports the signal
	// Do not wait for the router to become ready. The router needs the agent of its node, and that agent may be
	// suspended until a later step.
	o.after(2000, func() { r.process = kubelab.RunRouter(o.T, r.Sandbox) })
}

// losePower stops a node permanently. It also stops the copies of that node's hosts on the reference bridge. The node's
// port on the physical switch keeps its carrier. For some seeds the other nodes also lose their API server connections,
// as if the API server had run on this node.
func (o *oracle) losePower() {
	n := o.doomed
	o.logf("%s loses power", n.Name)
	for _, p := range o.pairs {
		p.backupDiedCutOff = o.partitioned && p.backup.node == n
	}
	o.lossy = true
	testkit.Must(o.T, n.Kill(), n.Controller.Kill())
	o.CutOff(n)
	if o.kind == exampleLAN {
		o.Sh(n, "tc qdisc replace dev up0 root pfifo limit 0") // CutOff needs a router between the nodes
	}
	for _, h := range o.hosts {
		if h.node == n {
			h.dead = true
			o.both(h, (*hostCopy).down)
		}
	}
	for _, r := range o.routers {
		r.ended = r.ended || r.Node == n
	}
	if pick(o, true, false) {
		o.logf("%s", silentServer)
		o.silenceServer()
	}
}

const (
	silentServer = "the open connections to the API server fall silent"
	cablePulled  = "cable to the switch pulled"
)

func (o *oracle) silenceServer() {
	for _, way := range o.Proxies[1:] {
		way.Silence()
	}
}

// startFault injects a random fault at node n, and repairs the fault after ms milliseconds. The candidates are the
// faults in campaign_faults_test.go and two more that are defined here. Faults that replace a host's device or need
// much CPU time are not used.
func (o *oracle) startFault(n *lab.Node, ms int) {
	guest := o.mobile[slices.Index(o.Nodes(), n)]
	all := append(o.faults(&witness{Pod: guest.pod, network: o.kind.network()}),
		fault{silentServer, "API server", harm{}, func() func() {
			o.silenceServer()
			return func() {}
		}},
		fault{cablePulled, "cable of " + n.Name, atNode(n), func() func() {
			testkit.Must(o.T, o.lan.Unplug(o.switchPort(n)))
			return func() { testkit.Must(o.T, o.lan.Plug(o.switchPort(n))) }
		}})
	blocked := map[model.Transport]string{model.Native: "next header 143 blocked", model.UDP: "UDP blocked"}[o.Transport()]
	for {
		name := pick(o, pick(o,
			[]string{"agent killed", "agent ended", "agent stopped", "agent upgraded", "agent upgraded", "no file descriptors"},
			[]string{silentServer, silentServer, "API server unreachable", "API server stopped", "API server slow", "API server answers 410",
				"API server answers 429", "API server answers 500", "both controllers killed"},
			[]string{blocked, "uplink down", "MAC of the uplink changed", "route deleted", cablePulled,
				cablePulled, "endpoint deleted", "device renamed"})...)
		f := all[slices.IndexFunc(all, func(f fault) bool { return f.name == name })]
		if o.broken[f.of] || (f.of == "controller" && o.doomed != nil) || slices.Contains(o.kind.impossibleFaults(), name) {
			continue
		}
		o.logf("fault: %s (%s, %s)", name, n.Name, guest.name)
		o.broken[f.of] = true
		// The fault "agent stopped" can cause frame loss here, because the stop lasts longer than in campaign_test.go.
		if f.harm.hits != nil || name == "agent stopped" {
			o.lossy = true
			o.deaf[n] = o.deaf[n] || strings.HasPrefix(f.of, "agent") || name == "endpoint deleted" || name == "device renamed"
		}
		// Sometimes double the length of an agent or API server fault. Other faults stay short, because a node that is
		// unreachable for long rightly counts as dead.
		if pick(o, true, false, false) && (f.of == "API server" || strings.HasPrefix(f.of, "agent")) {
			ms *= 2
		}
		x := outage{node: n, underlay: name == blocked || strings.HasPrefix(f.of, "uplink"), from: time.Now()}
		if name == cablePulled && o.kind == exampleLAN {
			x.underlay = true // the node has only this cable
		}
		if name == blocked {
			x.node = nil
		}
		o.partitioned = o.partitioned || x.underlay
		undo := f.do()
		o.after(ms, func() {
			undo()
			o.logf("over: %s", name)
			x.to = time.Now()
			if x.underlay || (strings.HasPrefix(f.of, "agent") && name != "agent upgraded") {
				o.outages = append(o.outages, x)
			}
		})
		return
	}
}
