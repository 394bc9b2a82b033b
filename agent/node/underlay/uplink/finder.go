// SPDX-License-Identifier: Apache-2.0

// Package uplink decides which device each of the node's uplinks is, and which addresses the node has there.
//
// Each entry of --uplink is one uplink. Without that setting the node has one uplink, which may be any device. The
// package only reads the kernel, so a new agent may use it while the old one still runs.
//
// Only the agent's event loop may call a [Finder].
package uplink

import (
	"net/netip"
	"slices"
	"time"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// Device is one uplink.
type Device struct {
	// Name is the name of the uplink's device. Until a device is found, it is the text of the selector, which may be
	// empty.
	Name     string
	Number   int
	Selector device.Selector
	Unused   bool // true if spec.uplink has fewer entries than --uplink, so that none is left for this uplink
}

// state is a Device with its history.
type state struct {
	Device
	// The uplink moves to the device movingTo at the time moveAt, unless the routes change again.
	movingTo string
	moveAt   time.Time

	mac packet.MAC // the last known MAC of the device
	// anyMACUntil is the time until which other nodes may still send to the device's previous MAC.
	anyMACUntil time.Time
}

// Guide tells a [Finder] which devices the transport would use.
type Guide interface {
	// PathsTo returns the kernel's paths by which the transport would reach a node. It returns an error only if the
	// kernel cannot answer for the moment.
	PathsTo(*model.Node) ([]routes.Path, error)
	// WasUplink reports whether an earlier agent has left its program on the named device.
	WasUplink(name string) bool
}

// Finder holds the node's uplinks.
type Finder struct {
	config manager.Config
	tables *tables.Tables
	links  manager.Links
	isPort func(name string) bool
	all    []*state

	// override is the value of spec.uplink that is in effect, and overrideProblem the reason why a newer value is not.
	override, overrideProblem string

	nodesChanged bool         // true if an SRv6Node has changed since peers was computed
	peers        []model.Node // a sample of the other nodes that are not dead, sorted by name

	stale     bool                 // true if the routes or addresses in the kernel may have changed
	rereadAt  time.Time            // when to read the kernel again although it reported no change; zero if never
	addresses map[int][]netip.Addr // the node's addresses, by device index; nil until they have been read
	paths     []routes.Path        // the routes to the peers; unreachable ones are omitted
	pathUp    bool                 // true if at least one of the paths leaves by a device that is up
}

// NewFinder returns a Finder that has found no device yet. isPort reports whether a device is reserved for a port.
func NewFinder(c manager.Config, t *tables.Tables, links manager.Links, isPort func(name string) bool) *Finder {
	f := &Finder{config: c, tables: t, links: links, isPort: isPort, nodesChanged: true, stale: true}
	for i := range c.NumUplinks() {
		f.all = append(f.all, &state{Number: i})
	}
	selectors, _ := device.ParseSelectors(c.Uplinks) // the agent has validated its settings
	f.setSelectors(selectors)
	return f
}

// OnDesired records a change of the SRv6Nodes.
func (f *Finder) OnDesired(d model.Delta) {
	_, self := d.Nodes[f.config.NodeName]
	f.stale = f.stale || self
	f.nodesChanged = f.nodesChanged || len(d.Nodes) > 0
}

// OnLink records a change of a device, and reports whether the device is an uplink or leads to another node.
func (f *Finder) OnLink(l linkmon.Link) bool {
	if !f.Has(l.Name) && f.PathsOver(l) == 0 {
		return false
	}
	if f.KnowsAddresses() { // the first list of devices is no change
		f.RereadSoon(time.Now())
	}
	return true
}

// Reread makes the next Find read the kernel's addresses and routes again.
func (f *Finder) Reread() { f.stale = true }

// RereadSoon schedules such a read for a change that the kernel does not report, such as a new link-local address. It
// returns the time at which to call Find.
func (f *Finder) RereadSoon(now time.Time) time.Time {
	f.rereadAt = manager.Earliest(f.rereadAt, now.Add(RereadAfter))
	return f.rereadAt
}

// All returns the uplinks, by number.
func (f *Finder) All() []Device {
	list := make([]Device, len(f.all))
	for i, x := range f.all {
		list[i] = x.Device
	}
	return list
}

// Names returns [Device.Name] of each uplink, by number.
func (f *Finder) Names() []string {
	names := make([]string, len(f.all))
	for i, x := range f.all {
		names[i] = x.Name
	}
	return names
}

// Has reports whether the named device is an uplink.
func (f *Finder) Has(name string) bool {
	return name != "" && slices.ContainsFunc(f.all, func(x *state) bool { return x.Name == name })
}

// Link returns the kernel's view of an uplink's device, and whether that exists.
func (f *Finder) Link(d Device) (_ linkmon.Link, exists bool) { return f.links.Lookup(d.Name) }

// Adopt makes the old agent's uplink this agent's, and reports whether the settings allow that.
func (f *Finder) Adopt(number int, old manager.OpenUplink) bool {
	x := f.all[number]
	l, exists := f.links.Lookup(old.Device)
	if !exists || l.Index != old.IfIndex || x.Unused {
		return false
	}
	if !x.Selector.Matches(l.Name, f.addresses[l.Index]) {
		return false
	}
	x.move(l.Name)
	return true
}

// Searches reports whether the settings leave the choice of any uplink's device to the agent.
func (f *Finder) Searches() bool {
	return slices.ContainsFunc(f.all, func(x *state) bool { return !x.Unused && !x.Selector.IsName() })
}

// HasPeers reports whether there is another node that is not dead.
func (f *Finder) HasPeers() bool { return len(f.peers) > 0 }

// AnyPathUp reports whether the route to another node leaves by a device that is up. That need not be an uplink.
func (f *Finder) AnyPathUp() bool { return f.pathUp }

// PathsOver returns how many of the sampled routes to other nodes leave by a device.
func (f *Finder) PathsOver(l linkmon.Link) (n int) {
	for _, p := range f.paths {
		if p.Link == l.Index {
			n++
		}
	}
	return n
}

// staleMACTime is how long other nodes may keep sending to the previous MAC of an uplink. Their kernels probe
// the old MAC until they give up (RFC 4861 section 7.3.2), and a replacement device does not announce itself.
const staleMACTime = 2 * time.Minute

// MACs returns the destination MAC that each uplink accepts, by number, and the time at which to call it again.
//
// A zero MAC means that the uplink accepts frames to any MAC. An uplink's MAC is zero while its device is
// missing. It is also zero for staleMACTime after the device's MAC has changed.
func (f *Finder) MACs(now time.Time) (all []packet.MAC, next time.Time) {
	all = make([]packet.MAC, len(f.all))
	for _, x := range f.all {
		mac, err := packet.ParseMAC(f.links.Get(x.Name).MAC)
		if err != nil || mac.IsZero() {
			continue // skip an uplink whose device is missing or has no MAC
		}
		if !x.mac.IsZero() && mac != x.mac {
			x.anyMACUntil = now.Add(staleMACTime)
		}
		x.mac = mac
		if now.Before(x.anyMACUntil) {
			next = manager.Earliest(next, x.anyMACUntil)
			continue
		}
		all[x.Number] = mac
	}
	return all, next
}
