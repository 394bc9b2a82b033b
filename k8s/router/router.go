// SPDX-License-Identifier: Apache-2.0

package router

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
)

const (
	// ClusterInterface is the name that container runtimes give a pod's interface in the cluster's own network.
	ClusterInterface = "eth0"
	// ReadyPort is the TCP port that accepts connections while the router is open and its node checks it.
	ReadyPort = 9417
	// drainTime is how long a terminated router keeps its pod alive. It exceeds the time in which the nodes notice a
	// silent next hop.
	drainTime = 4 * time.Second
)

// Router describes the interfaces and forwarded ports of a router's pod.
type Router struct {
	cluster  leg   // has no addresses if the pod lacks the interface
	networks []leg // at least one
	forwards []Forward
	config   *config           // nil unless the router filters destinations
	filter   destinationFilter // the last valid state of config
}

// leg is an interface of the pod with its global unicast addresses.
type leg struct {
	name      string
	index     int
	mac       net.HardwareAddr
	addresses []netip.Prefix
}

// hasFamilyOf reports whether the interface has an address of the same family as a.
func (l leg) hasFamilyOf(a netip.Addr) bool {
	return slices.ContainsFunc(l.addresses, func(p netip.Prefix) bool { return p.Addr().Is4() == a.Is4() })
}

// New finds the pod's interfaces, and checks that the router can work with them. It changes nothing.
func New(forwards []Forward) (*Router, error) {
	if err := checkPrepared(); err != nil {
		return nil, err
	}
	legs, err := findLegs()
	if err != nil {
		return nil, err
	}
	r := &Router{forwards: forwards}
	for _, l := range legs {
		if l.name == ClusterInterface {
			r.cluster = l
		} else {
			r.networks = append(r.networks, l)
		}
	}
	if len(r.networks) == 0 || len(legs) < 2 {
		return nil, fmt.Errorf("the pod has too few interfaces with addresses: it needs %s and one network, or two networks", ClusterInterface)
	}
	if err := r.checkOverlap(); err != nil {
		return nil, err
	}
	for i, f := range forwards {
		if err := r.checkForward(f, forwards[:i]); err != nil {
			return nil, fmt.Errorf("forward port %s: %w", f, err)
		}
	}
	return r, nil
}

// findLegs returns the interfaces that have a global unicast address, except the loopback device.
func findLegs() (legs []leg, err error) {
	all, err := net.Interfaces()
	if err != nil {
		return nil, fmt.Errorf("list the pod's interfaces: %w", err)
	}
	for _, device := range all {
		addresses, err := device.Addrs()
		if err != nil {
			return nil, fmt.Errorf("list the addresses of %s: %w", device.Name, err)
		}
		l := leg{name: device.Name, index: device.Index, mac: device.HardwareAddr}
		for _, a := range addresses {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
				l.addresses = append(l.addresses, p)
			}
		}
		if len(l.addresses) > 0 && device.Flags&net.FlagLoopback == 0 {
			legs = append(legs, l)
		}
	}
	return legs, nil
}

func (r *Router) masquerades() bool { return len(r.networks) == 1 }

// lets reports whether the router's rules let a new flow pass from one interface to another.
func (r *Router) lets(in, out string) bool {
	isNetwork := func(name string) bool {
		return slices.ContainsFunc(r.networks, func(l leg) bool { return l.name == name })
	}
	if r.masquerades() {
		return isNetwork(in) && out == ClusterInterface
	}
	return isNetwork(in) && isNetwork(out) && in != out
}

func (r *Router) checkOverlap() error {
	for i, l := range r.networks {
		for _, earlier := range r.networks[:i] {
			if j := slices.IndexFunc(l.addresses, func(p netip.Prefix) bool { return slices.ContainsFunc(earlier.addresses, p.Overlaps) }); j >= 0 {
				return fmt.Errorf("the networks on %s and %s overlap in %s: give them different prefixes, or give each a router of its own",
					earlier.name, l.name, l.addresses[j].Masked())
			}
		}
	}
	return nil
}

func (r *Router) checkForward(f Forward, earlier []Forward) error {
	to := f.To.Addr()
	switch {
	case !r.masquerades():
		return errors.New("a router between networks lets nothing in from the cluster: use a router with one network")
	case f.Protocol == "tcp" && f.Port == ReadyPort:
		return errors.New("the readiness probe uses this port: choose another one")
	case !r.cluster.hasFamilyOf(to):
		return fmt.Errorf("%s has no address of the target's family: choose a target in the cluster's address family", ClusterInterface)
	case slices.ContainsFunc(earlier, func(e Forward) bool {
		return e.Protocol == f.Protocol && e.Port == f.Port && e.To.Addr().Is4() == to.Is4()
	}):
		return errors.New("the port already has a target of this address family: remove one")
	}
	if routes, err := netlink.RouteGet(to.AsSlice()); err != nil || len(routes) == 0 || routes[0].LinkIndex != r.networks[0].index {
		return fmt.Errorf("the pod does not reach %s through %s: choose the address of a member of the network", to, r.networks[0].name)
	}
	return nil
}

// Open makes the pod forward packets and attract flows. Existing connections continue. A router that waits for a valid
// configuration stays closed.
func (r *Router) Open() error {
	if _, err := r.routeEgress(); err != nil {
		return err
	}
	_, err := r.keepTables(false)
	return err
}

// keepTables writes the tables for the router's state, and names those that differed.
func (r *Router) keepTables(draining bool) (written []string, err error) {
	switch {
	case r.closed():
		return keep(silenced([]chain{forwardChain()}))
	case draining:
		inet, arp := silenced(r.chains())
		return keep(inet, arp, r.filter...)
	}
	return keep(r.chains(), nil, r.filter...)
}

// Drain makes the nodes send their flows to other next hops. The pod still forwards the packets that arrive.
func (r *Router) Drain() error {
	_, err := r.keepTables(true)
	return err
}

// Run opens the router, keeps it open, and accepts readiness probes at [ReadyPort]. When ctx ends, Run drains
// the router and returns a few seconds later.
func (r *Router) Run(ctx context.Context, log *slog.Logger) error {
	r.reload(log)
	if err := r.Open(); err != nil {
		return err
	}
	if !r.closed() {
		r.describe(log)
	}
	ready := &readiness{networks: r.networks, log: log}
	err := r.keepOpen(ctx, log, ready)
	if err := errors.Join(err, ready.close(), r.Drain()); err != nil || r.closed() {
		return err
	}
	log.Info("the router was terminated, and keeps forwarding until the nodes have moved its flows", "for", drainTime)
	time.Sleep(drainTime)
	return nil
}

func (r *Router) describe(log *slog.Logger) {
	var legs []any
	for _, l := range r.networks {
		legs = append(legs, l.name, l.addresses)
	}
	if !r.masquerades() {
		log.Info("the router forwards between its networks", legs...)
		return
	}
	log.Info("the router masquerades its network", append(legs, ClusterInterface, r.cluster.addresses, "forwarded", r.forwards)...)
	for _, p := range r.networks[0].addresses {
		if !r.cluster.hasFamilyOf(p.Addr()) {
			log.Warn("the router cannot masquerade one address family, because the cluster gave the pod no address of it", "prefix", p.Masked())
		}
	}
}
