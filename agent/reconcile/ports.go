// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/agent/manifests"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// port is a workload port that is attached, or partly attached after a failure.
type port struct {
	key         model.EndpointKey
	link        linkmon.Link
	program     device.Program
	entry       table.Port // the port's table entry; its ID is 0 while the port is not in the tables
	sockets     bool       // true if the data path has sockets for the port
	socketsLost bool       // true if the port's sockets must be reopened
	// programLost is true if the device may have lost its XDP program. The port must then be detached and
	// attached again.
	programLost bool
	// foreign is true if the device runs an XDP program that is not picot's. The agent then does not change
	// the device.
	foreign bool
	// noNativeXDP is true if the port uses the driver af_packet because its device has refused native XDP.
	noNativeXDP bool
	// usedByHost is true if the node itself has started to use the device. The port's sockets are then
	// closed, but its XDP program stays attached.
	usedByHost bool
	// mtu is the MTU of the workload's interface, which may be lower than that of the device.
	mtu int
	// peerKnown is true while entry.ClampMSS reflects the current state of the veth's other end.
	peerKnown  bool
	needsUp    bool      // true if the agent must still set the device administratively up
	needsCheck bool      // true if the port's XDP program, pins and XSKMAP must be verified
	closing    time.Time // when the agent began to detach the port; zero if the port is not being detached
}

// ports attaches the devices that this node's endpoints name, and detaches all other ports.
type ports struct {
	isUplink func(device string) bool

	config  *Config
	kernel  device.Kernel
	sockets device.Sockets
	tables  *tables
	log     *slog.Logger

	links    map[string]linkmon.Link      // the kernel's devices, by name
	attached map[string]*port             // the attached ports, by device name
	retry    map[string]*backoff          // the retry state of failed ports, by device name
	missing  map[string]model.EndpointKey // the endpoints whose device does not exist, by device name
	// unadopted names the endpoints' devices that still run the XDP program of an earlier agent, and that
	// this agent has not taken over yet.
	unadopted map[string]bool
	positions map[model.Ref]manifests.Position
	// keepUntil is the time until which a device keeps its XDP program even if no endpoint names the device.
	// This delay is needed because the first list of endpoints may be stale.
	keepUntil time.Time
	// leftover is true if a cleanup is needed, because unused BPF pins or unused records of a device's
	// original settings may exist.
	leftover bool
	used     int // the number of this node's endpoints whose device existed at the last call of ports.sync
	// repairs counts the pins, XDP programs and XSKMAP entries of ports that the agent restored after another
	// process removed them.
	repairs uint64
	// closeErr is set if a port could not be closed within the time limit CloseWithin. The agent must then
	// exit.
	closeErr error
	// unfinished is true if the last Apply stopped attaching or detaching ports because it exceeded the time
	// limit AttachFor.
	unfinished bool
	dirty      bool
}

// backoff schedules the retries of a port or uplink that failed.
type backoff struct {
	err      error
	last     time.Time // the time of the last attempt to attach the port or uplink
	failures int
	due      time.Time
}

const (
	firstRetry = 100 * time.Millisecond
	lastRetry  = 10 * time.Second
	// earlyRetry is the minimum interval between retries that are triggered by link events or by changes of
	// the desired state, which can occur many times per second.
	earlyRetry = time.Second
	// CloseWithin is how long the agent tries to close a port. After this time the agent exits, because the
	// kernel then closes all its sockets.
	CloseWithin = 30 * time.Second
	// checkAtOnce is the maximum number of ports whose XDP program, pins and XSKMAP one call of Apply
	// verifies.
	checkAtOnce = 64
	// AttachFor limits how long one Apply spends attaching ports, and separately how long it spends detaching
	// them. The limit keeps the agent responsive when many ports change at once, as after a crash or a drain.
	AttachFor = 20 * time.Millisecond
)

// ErrNotClosed reports that the agent cannot close a port and must exit.
var ErrNotClosed = errors.New("cannot close a port: the agent exits, so that the kernel closes it")

// failed records a failed attempt and schedules the next one. It reports whether err differs from the previous
// error, and so should be logged.
func (b *backoff) failed(now time.Time, err error) (isNew bool) {
	isNew = err != nil && (b.err == nil || b.err.Error() != err.Error())
	b.err, b.last = err, now
	b.failures++
	b.due = now.Add(retry.Backoff{Min: firstRetry, Max: lastRetry}.Delay(b.failures))
	return isNew
}

// retrySoon schedules the next retry earlier. Call it after a change that may have fixed the failure.
func (b *backoff) retrySoon() {
	if soon := b.last.Add(earlyRetry); soon.Before(b.due) {
		b.due = soon
	}
}

// onLinks records link events in memory. It does not change the kernel.
func (p *ports) onLinks(events []linkmon.Event) {
	for _, e := range events {
		if e.Old.Name != "" && e.Old.Name != e.Link.Name || e.Kind == linkmon.Removed {
			delete(p.links, cmp.Or(e.Old.Name, e.Link.Name))
		}
		if e.Kind != linkmon.Removed {
			p.links[e.Link.Name] = e.Link
		}
		if a := p.attached[e.Link.Name]; a != nil {
			a.needsCheck = a.needsCheck || e.Link.Master != a.link.Master
			a.peerKnown = false
		}
		if b := p.retry[e.Link.Name]; b != nil {
			b.retrySoon()
		}
	}
	p.dirty = true
}

// onDesired records that the desired state has changed, so the ports must be reconciled. A port that failed
// earlier is retried sooner if its endpoint or any network has changed.
func (p *ports) onDesired(d model.Delta) {
	for _, e := range d.Endpoints {
		if e != nil && p.retry[e.Interface] != nil {
			p.retry[e.Interface].retrySoon()
		}
	}
	if len(d.Networks) > 0 {
		for _, b := range p.retry {
			b.retrySoon()
		}
	}
	p.dirty = true
}

// refresh schedules a check of every port. The checks are spread over the following calls of Apply.
func (p *ports) refresh() {
	for _, a := range p.attached {
		a.needsCheck = true
	}
	p.dirty = true
}

// wanted returns this node's endpoints by the name of their device.
func (p *ports) wanted() map[string]model.Endpoint {
	w := map[string]model.Endpoint{}
	for _, e := range p.tables.state.Endpoints {
		if e.Node == p.config.NodeName && e.Interface != "" {
			w[e.Interface] = e
		}
	}
	return w
}

// sync detaches unwanted ports and then attaches new ones, in this order because a new port may reuse the
// device name of an old port. It returns the time at which to call it again.
func (p *ports) sync(now time.Time) (next time.Time) {
	p.dirty, p.unfinished = false, false
	want := p.wanted()
	p.closeUnwanted(now, want)
	p.openWanted(now, want)
	p.used = len(want) - len(p.missing)
	for name := range p.unadopted {
		if _, ok := want[name]; !ok {
			p.leftover = true
		}
	}
	for name, b := range p.retry {
		if _, ok := want[name]; !ok && !p.isWorkloadPort(name) {
			delete(p.retry, name)
			continue
		}
		next = Earliest(next, b.due)
	}
	// If some ports were not processed yet, ask the caller to call sync again at once.
	if p.dirty {
		next = now
	}
	return next
}

// closeUnwanted detaches the ports that are no longer wanted or must be rebuilt. Once detaching has begun it
// is completed, even if the port is wanted again.
func (p *ports) closeUnwanted(now time.Time, want map[string]model.Endpoint) {
	began := time.Now()
	for name, a := range p.attached {
		_, ok := want[name]
		same := p.sameDevice(name, a)
		switch b := p.retry[name]; {
		case a.key.IsExternal():
			continue // the port's election decides when it closes
		case !a.closing.IsZero():
			if b != nil && now.Before(b.due) {
				continue
			}
		case p.stays(name, a, want):
			continue
		case time.Since(began) > AttachFor:
			p.unfinished, p.dirty = true, true
			continue
		default:
			a.closing = now
		}
		p.config.Alive()
		leaves := chooseDetachMode(ok, same, a, now.Before(p.keepUntil))
		if err := p.detach(a, leaves); err != nil {
			p.fail(now, name, fmt.Errorf("port of NetworkEndpoint %s: close interface %s: %w", a.key, name, err))
			if since := now.Sub(a.closing); since >= CloseWithin {
				p.closeErr = fmt.Errorf("%w: NetworkEndpoint %s, interface %s, tried for %v: %w", ErrNotClosed, a.key, name, since, err)
			}
			continue
		}
		delete(p.attached, name)
		if !ok && leaves != detachKeepProgram {
			p.restoreSettings(a, same)
		}
		// Forget the port's failed attempts, unless its XDP program was lost. If the entry in p.retry
		// remains, ports.attach verifies the XDP program when it attaches the device again.
		if !a.programLost {
			delete(p.retry, name)
		}
	}
}

// stays reports whether a port is still wanted and needs no rebuilding.
func (p *ports) stays(name string, a *port, want map[string]model.Endpoint) bool {
	e, ok := want[name]
	return ok && p.sameDevice(name, a) && e.EndpointKey == a.key && !a.socketsLost && !a.programLost && !p.hasWrongDriver(a, e)
}

// sameDevice reports whether the port's device still exists, and has not been replaced by another device with
// the same name.
func (p *ports) sameDevice(name string, a *port) bool {
	l, there := p.links[name]
	return there && l.Index == a.link.Index
}

// openWanted attaches the wanted devices that exist, and updates the ports that are already attached.
func (p *ports) openWanted(now time.Time, want map[string]model.Endpoint) {
	missing := p.missing
	p.missing = map[string]model.EndpointKey{}
	checks := checkAtOnce
	began := time.Now()
	for _, name := range sortByNetwork(want) {
		e := want[name]
		l, ok := p.links[name]
		if !ok {
			p.missing[name] = e.EndpointKey
			if missing[name] != e.EndpointKey {
				p.log.Warn("port not ready", "device", name, "error", p.missingError(name))
			}
			continue
		}
		if b := p.retry[name]; b != nil && now.Before(b.due) {
			continue
		}
		a := p.attached[name]
		if a != nil && a.key.IsExternal() {
			p.fail(now, name, fmt.Errorf("%s: interface %s: %w", p.describe(e.EndpointKey), name, device.RefuseWorkload("it is the external port of Network %s", a.key.Name)))
			continue
		}
		if a != nil && (!a.closing.IsZero() || !p.stays(name, a, want)) {
			continue // the previous port on this device must be detached before a new one is attached
		}
		if a != nil && a.needsCheck {
			if checks--; checks < 0 {
				p.dirty = true
				continue
			}
		}
		if (a == nil || !a.sockets) && time.Since(began) > AttachFor {
			// The time limit for attaching ports is reached. Leave this port to the next Apply, so that the
			// ports attached so far can start forwarding.
			p.unfinished, p.dirty = true, true
			continue
		}
		p.config.Alive()
		if err := p.ensure(e, l); err != nil {
			p.fail(now, name, fmt.Errorf("%s: interface %s: %w", p.describe(e.EndpointKey), name, err))
			continue
		}
		// Forget the port's failed attempts once it works. If its device is still down, bringUp does that
		// after setting the device up.
		if !p.attached[name].needsUp {
			delete(p.retry, name)
		}
	}
}

// sortByNetwork returns the device names sorted by network, so that ports which talk to each other are
// attached at about the same time.
func sortByNetwork(want map[string]model.Endpoint) []string {
	return slices.SortedFunc(maps.Keys(want), func(a, b string) int {
		return cmp.Or(cmp.Compare(want[a].Network, want[b].Network), cmp.Compare(a, b))
	})
}

// describe returns the name of an endpoint for messages, with its file position if it comes from a manifest.
func (p *ports) describe(key model.EndpointKey) string {
	ref := model.Ref{Kind: v1alpha1.KindNetworkEndpoint, Namespace: key.Namespace, Name: key.Name}
	if at, ok := p.positions[ref]; ok {
		return at.String() + ": " + ref.String()
	}
	return ref.String()
}

// missingError returns the error for an endpoint whose device does not exist.
func (p *ports) missingError(device string) error {
	return fmt.Errorf("%s: spec.interface: device %s does not exist: create it, or give another",
		p.describe(p.missing[device]), device)
}

// isWorkloadPort reports whether the named device is attached as the port of an endpoint.
func (p *ports) isWorkloadPort(name string) bool {
	a := p.attached[name]
	return a != nil && !a.key.IsExternal()
}

// has reports whether an attached port with open sockets has the given index.
func (p *ports) has(index int) bool {
	for _, a := range p.attached {
		if a.entry.ID.Index() == index && a.sockets {
			return true
		}
	}
	return false
}

func (p *ports) fail(now time.Time, name string, err error) {
	b := p.retry[name]
	if b == nil {
		b = &backoff{}
		p.retry[name] = b
	}
	if b.failed(now, err) {
		p.log.Error("port not ready", "device", name, "error", err)
	}
}
