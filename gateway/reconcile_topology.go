// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"picot.dev/picot/gateway/bridge"
	"picot.dev/picot/gateway/openflow"
	"picot.dev/picot/gateway/static"
	"picot.dev/picot/gateway/topology"
	"picot.dev/picot/internal/finding"
)

// topologyReconciler groups the gateway routers by bridge, publishes the groups to the other reconcilers, and
// maintains the flows of the bridges.
type topologyReconciler struct {
	c       *Controller
	loop    *loop
	nodes   *static.NodeCache
	applied atomic.Bool // true once the flows of every bridge have been installed

	// The following fields belong to the goroutine of the topology reconciler. The only one that other
	// goroutines may use is the sync.Map "foreign".
	routers    []topology.Router // this node's gateway routers as last read; kept while the northbound database is down
	version    string
	gateways   []string // the names of the nodes that have a gateway router for the cluster's default network
	haveNB     bool
	vlans      map[string]uint16 // the VLANs of the localnet ports, as last read
	designated map[string]string
	flowsRead  map[string]bool // the names of the bridges whose existing flows this process has already read
	foreign    sync.Map        // maps a bridge name to true if another program suppresses ARP and NDP flooding on that bridge
	bridges    map[string]*managedBridge
	cleaned    map[string]bool // the names of the bridges that have no gateway routers and are already free of picot's flows
	ctx        context.Context
	watchers   sync.WaitGroup
}

// managedBridge is a bridge that has, or may have, flows of picot.
type managedBridge struct {
	driver  *bridge.Driver
	input   openflow.Input
	applied bool
	cancel  context.CancelFunc
	reset   chan struct{} // signals that Open vSwitch may have lost the bridge's flows, so they must be installed again
}

var errMirrorFirst = errors.New("the flows wait until bindings are mirrored")

func newTopologyReconciler(c *Controller) *topologyReconciler {
	t := &topologyReconciler{c: c, nodes: static.NewNodeCache(c.cfg.Node), bridges: map[string]*managedBridge{},
		designated: map[string]string{}, flowsRead: map[string]bool{}, cleaned: map[string]bool{}}
	t.loop = newLoop(resyncInterval, t.reconcile)
	return t
}

func (t *topologyReconciler) run(ctx context.Context) {
	t.ctx = ctx
	t.loop.run(ctx)
	t.watchers.Wait()
}

func (t *topologyReconciler) reconcile(ctx context.Context, periodic bool) error {
	t.loop.takeFirstKick()
	c := t.c
	if nb := c.nb.Session(); nb != nil {
		t.routers, t.version = readRouters(nb, c.cfg.Node)
		t.gateways = gatewayNodes(nb)
		t.vlans = readVLANs(nb)
		t.haveNB = true
	}
	ovs := c.ovs.Session()
	if ovs == nil || !t.haveNB {
		// The Open_vSwitch or the northbound database is not connected yet. The reconciler runs again when
		// the database connects.
		return nil
	}
	in := c.inputs.Load()
	c.health.set("nodes", failed(finding.GatewayAnnotationInvalid, finding.Node(c.cfg.Node), errors.Join(t.nodes.SetNodes(in.Nodes)...), "correct the annotation"))

	view := readOVS(ovs)
	read := t.readExistingFlows(ctx, view.bridges)
	state := topology.Compute(topology.Input{
		Node: c.cfg.Node, Bridges: view.bridges, Routers: t.routers, VLANs: t.vlans, DefaultBridge: view.mappings[c.cfg.PhysicalNetwork],
		EgressBridge: view.mappings[topology.EgressNetwork], HostPort: c.cfg.HostRepresentor, Deleting: set(in.Deleting), Previous: t.designated,
	})
	for _, g := range state.Groups {
		if st, ok := read[g.Bridge]; ok {
			t.recallOwner(g, st)
		}
	}
	t.publish(state)
	if c.readOnly {
		return nil
	}
	return t.flows(ctx, view, state, periodic)
}

// publish passes the gateway routers, grouped by bridge, to the mirror and static reconcilers if the groups
// have changed.
func (t *topologyReconciler) publish(state topology.State) {
	c := t.c
	next := &groups{State: state, foreign: t.foreignBridges(), own: map[string]map[netip.Addr]bool{}, ovnVersion: t.version,
		useStatic: useStatic(c.cfg.Static, t.version)}
	for _, g := range state.Groups {
		if g.Source == nil {
			continue
		}
		own := map[netip.Addr]bool{}
		// Take this node's own addresses from its routers. The Node object can be out of date, and list an
		// address that now belongs to a neighbour.
		for _, m := range g.Members() {
			for _, p := range m.Networks {
				own[p.Addr()] = true
			}
		}
		next.own[g.Source.Port] = own
	}
	designated := state.Designated()
	for br, was := range t.designated {
		if now, ok := designated[br]; ok && now != was {
			c.counters.SourceChanges.Add(1)
			c.cfg.Log.Info("another network is the source of an uplink bridge", "bridge", br, "was", was, "network", now)
		}
	}
	// Remember which router receives external ARP and NDP on each bridge. Keep the old entry of a bridge that
	// has no usable router at the moment, so that the bridge gets the same router again afterwards.
	maps.Copy(t.designated, designated)

	self := finding.Node(c.cfg.Node)
	problems := slices.Concat(state.Findings, failed(finding.GatewayAgingTooFast, self, t.checkAgeThresholds(state), "raise that threshold"))
	if len(state.Groups) == 0 {
		cause := fmt.Errorf("no bridge has gateway routers of this node; the northbound database has those of %s", cmp.Or(strings.Join(t.gateways, ", "), "no node"))
		problems = append(problems, failed(finding.GatewayWithoutRouters, self, cause, "check --node-name and ovn-bridge-mappings")...)
	}
	c.health.set("topology", problems)
	if old := c.groups.Load(); old != nil && reflect.DeepEqual(old, next) {
		return
	}
	// First monitor the MAC_Binding rows of the routers that bindings are copied from. Only then publish the
	// new groups of routers. Otherwise the code that copies bindings could use the new groups with the rows
	// of the old ones.
	if c.sb != nil {
		var sources []string
		for _, g := range state.Groups {
			if g.Source != nil {
				sources = append(sources, g.Source.Port)
			}
		}
		slices.Sort(sources)
		c.sb.Watch(watchSources(sources))
	}
	c.groups.Store(next)
	c.mirror.loop.kick()
	c.static.loop.kick()
}

// checkAgeThresholds returns an error if a router would expire copied bindings before picot refreshes them.
func (t *topologyReconciler) checkAgeThresholds(state topology.State) error {
	c := t.c
	if !c.cfg.DisableUDNARPNDPFlood {
		return nil
	}
	for _, g := range state.Groups {
		for _, m := range g.Followers {
			if m.MaxAge > 0 && c.cfg.Cooldown+c.cfg.Sweep >= m.MaxAge {
				return fmt.Errorf("router port %s: mac_binding_age_threshold is %v: %w", m.Port, m.MaxAge, ErrCooldown)
			}
			// A copy has the timestamp of the source's row, so it must not expire sooner.
			if s := g.Source; s != nil && m.MaxAge > 0 && (s.MaxAge == 0 || m.MaxAge < s.MaxAge) {
				return fmt.Errorf("router port %s: mac_binding_age_threshold is %v, so its bindings expire before those of %s", m.Port, m.MaxAge, s.Port)
			}
		}
	}
	return nil
}

// flows installs the desired flows on every bridge. An error on one bridge does not stop the others.
func (t *topologyReconciler) flows(ctx context.Context, view ovsView, state topology.State, periodic bool) error {
	if t.c.cfg.DisableUDNARPNDPFlood && t.c.mirror.last.Load() == nil {
		// Install no flows until picot has finished its first copy of the MAC bindings between the routers.
		// With the flows, only one router receives ARP and NDP. The other routers then know their neighbours
		// only from the copied bindings.
		t.c.health.set("flows", starting(finding.Node(t.c.cfg.Node), errMirrorFirst))
		return nil
	}
	t.c.health.set("flows", nil)
	var errs []error
	want, waits := map[string]bool{}, false
	for _, g := range state.Groups {
		want[g.Bridge] = true
		if t.mustKeepFlooding(g) {
			t.c.health.set("flows "+g.Bridge, starting(finding.Device(g.Bridge), errMirrorFirst))
			waits = true
			continue
		}
		err := t.apply(ctx, g.Bridge, t.c.flowInput(g, t.c.cfg.DisableUDNARPNDPFlood), periodic)
		if err != nil {
			errs = append(errs, fmt.Errorf("bridge %s: %w", g.Bridge, err))
		}
		t.c.health.set("flows "+g.Bridge, flowsFailed(g.Bridge, err))
	}
	// Remove picot's flows from every bridge that has no gateway routers.
	for _, br := range view.bridges {
		if want[br.Name] {
			delete(t.cleaned, br.Name)
		} else if !t.cleaned[br.Name] {
			errs = append(errs, t.clean(ctx, br.Name))
		}
	}
	for br := range t.bridges {
		if !view.has(br) {
			t.forget(br)
		}
	}
	if errors.Join(errs...) == nil && !waits {
		t.applied.Store(true)
	}
	return errors.Join(errs...)
}

// apply installs the flows of one bridge if they have changed, if the switch was reset, or if the periodic
// check is due.
func (t *topologyReconciler) apply(ctx context.Context, br string, in openflow.Input, periodic bool) error {
	d := t.manage(br)
	reset := false
	select {
	case <-d.reset:
		reset = true
	default:
	}
	if d.applied && !periodic && !reset && reflect.DeepEqual(d.input, in) {
		return nil
	}
	if err := in.Validate(); err != nil {
		return err
	}
	done, err := d.driver.Apply(ctx, openflow.Render(in))
	t.c.count(done)
	if err != nil {
		d.applied = false
		return err
	}
	d.input, d.applied = in, true
	if down, known := d.driver.StoodDown(); known {
		t.setForeign(br, down)
	}
	if frame, ok := openflow.Probe(in); ok && !done.StoodDown {
		n, _ := d.driver.Resubmits(ctx, frame)
		t.c.cost.Store(br, n)
	}
	if !done.Empty() {
		t.c.cfg.Log.Info("flows installed", "bridge", br, "added", len(done.Added), "replaced", len(done.Replaced),
			"deleted", len(done.Deleted))
	}
	return nil
}

// clean removes picot's flows from a bridge without gateway routers.
func (t *topologyReconciler) clean(ctx context.Context, br string) error {
	driver, managed := t.newDriver(br), t.bridges[br]
	if managed != nil {
		driver = managed.driver
	}
	done, err := driver.Apply(ctx, nil)
	t.c.count(done)
	switch {
	case managed == nil && errors.Is(err, bridge.ErrUnreachable):
		// A broken bridge of another program is no problem of picot. The next run tries again.
	case err == nil, managed == nil && errors.Is(err, bridge.ErrRejected):
		// picot cannot have installed flows on a bridge that rejects OpenFlow requests.
		t.forget(br)
		t.cleaned[br] = true
	default:
		t.c.health.set("flows "+br, flowsFailed(br, err))
		return fmt.Errorf("bridge %s: %w", br, err)
	}
	return nil
}

// forget stops monitoring a bridge, and clears its problems.
func (t *topologyReconciler) forget(br string) {
	if d := t.bridges[br]; d != nil {
		d.cancel()
		delete(t.bridges, br)
	}
	t.c.health.set("flows "+br, nil)
}

func (t *topologyReconciler) newDriver(br string) *bridge.Driver {
	cfg := t.c.cfg
	return bridge.New(bridge.Options{Bridge: br, Socket: filepath.Join(cfg.OVSRunDir, br+".mgmt"), Log: cfg.Log})
}

// manage returns the state of a bridge. The first call for a bridge starts the monitor of its flow table.
func (t *topologyReconciler) manage(br string) *managedBridge {
	if d := t.bridges[br]; d != nil {
		return d
	}
	ctx, cancel := context.WithCancel(t.ctx)
	d := &managedBridge{cancel: cancel, reset: make(chan struct{}, 1), driver: t.newDriver(br)}
	t.bridges[br] = d
	t.watchers.Go(func() { d.driver.Watch(ctx, func(e bridge.Event) { t.handleEvent(br, d, e) }) })
	return d
}

// handleEvent processes an event of a bridge's flow monitor. It runs in the monitor's goroutine.
func (t *topologyReconciler) handleEvent(br string, d *managedBridge, e bridge.Event) {
	if down, known := d.driver.StoodDown(); known {
		t.setForeign(br, down)
	}
	t.c.counters.FlowsRestored.Add(uint64(e.Restored))
	if e.Reset || e.Err != nil {
		select {
		case d.reset <- struct{}{}:
		default:
		}
		t.loop.kick()
	}
}

func (c *Controller) count(done bridge.Changes) {
	c.counters.FlowsAdded.Add(uint64(len(done.Added) + len(done.Replaced)))
	c.counters.FlowsDeleted.Add(uint64(len(done.Deleted)))
}

// flowInput converts a group of gateway routers to the input of openflow.Render.
func (c *Controller) flowInput(g topology.Group, gate bool) openflow.Input {
	in := openflow.Input{
		Bridge: g.Bridge, MAC: mac(g.MAC), Gate: gate, Snooping: g.Snooping,
		IPv4: c.cfg.IPv4, IPv6: c.cfg.IPv6, Role: c.cfg.Role,
	}
	for i, u := range slices.Concat(g.Uplinks, g.Localnets) {
		p := openflow.Port{Name: u.Name, OFPort: ofport(u.OFPort)}
		if i == 0 && len(g.Uplinks) > 0 {
			in.Uplink = p
			continue
		}
		in.Ingress = append(in.Ingress, p)
	}
	for _, p := range g.Others {
		other := openflow.Port{Name: p.Name, OFPort: ofport(p.Interfaces[0].OFPort), Tag: p.Tag, Localnet: p.Localnet != ""}
		in.Others = append(in.Others, other)
	}
	add := func(m topology.Member, source bool) {
		p := openflow.Patch{Name: m.Patch, OFPort: ofport(m.OFPort), Source: source, Unknown: m.Port == ""}
		in.Patches = append(in.Patches, p)
	}
	if g.Source != nil {
		add(*g.Source, true)
		if m := mac(g.Source.MAC); m != nil {
			// Match on the gateway router's MAC address, because external hosts send to that address. On a
			// DPU the bridge's own MAC address may be a different one.
			in.MAC = m
		}
		in.VLAN = g.Source.VLAN
	}
	for _, f := range g.Followers {
		add(f, false)
	}
	return in
}

func ofport(n int) uint32 { return uint32(max(n, 0)) }

func mac(s string) net.HardwareAddr {
	m, err := net.ParseMAC(s)
	if err != nil || len(m) != 6 {
		return nil
	}
	return m
}

func set(names []string) map[string]bool {
	out := make(map[string]bool, len(names))
	for _, n := range names {
		out[n] = true
	}
	return out
}

func prefixes(texts []string) []netip.Prefix {
	var out []netip.Prefix
	for _, t := range texts {
		if p, err := netip.ParsePrefix(t); err == nil {
			out = append(out, p)
		}
	}
	slices.SortFunc(out, func(a, b netip.Prefix) int { return a.Addr().Compare(b.Addr()) })
	return out
}
