// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk/xdp"
)

// Config holds the settings of a Reconciler, which never change after New. The first group of fields comes
// from the agent's flags.
type Config struct {
	NodeName     string
	Uplinks      []string
	Transport    model.Transport
	UDPPort      uint16
	MaxPorts     int
	RunDir       string
	Function     uint16
	FixedSource  bool
	AllowGeneric bool
	LocatorPool  string
	SweepGrace   time.Duration
	Owner        routes.Owner

	PinDir  string
	Queues  []int // the number of queues that the data path has reserved for each uplink
	MaxMTU  int   // the largest MTU that the running kernel supports with AF_XDP
	HashKey packet.HashKey
	Learns  bool // true if the agent learns bindings from traffic

	Devices  device.Kernel
	Routes   routes.Kernel
	Programs *xdp.Cache
	Log      *slog.Logger

	// Alive is called between the steps of Apply to report progress, so that a slow Apply does not count as
	// hung.
	Alive func()
	// Published is called whenever the workers may have received a new snapshot of the forwarding tables.
	Published              func()
	AttachTook, ChangeTook func(seconds float64)
	// NodeDown is called with true when another node neither renews its Lease nor answers probes, and with
	// false when that node recovers.
	NodeDown func(node string, down bool)
	// Unready, if it is not nil, reports whether the pod of a local endpoint is known not to be ready.
	Unready func(model.EndpointKey) bool
}

// Reconciler owns a node's ports, uplinks, routes and tables.
type Reconciler struct {
	config    Config
	log       *slog.Logger
	engine    *fastpath.Engine
	tables    *tables
	ports     *ports
	ups       *uplinks
	udp       *udpTransport
	nodes     *nodes
	announcer *announcer
	peers     *peers
	queries   *queries
	externals *externals
	hops      *hopChecker
	drops     recentDrops
	remote    remoteNodes

	locators locators

	listed     bool // true once all objects have been listed from the API server or the manifests
	rejected   bool // true if any object was rejected as invalid and is therefore missing from the desired state
	swept      bool
	sweepError string // the error of the last cleanup of leftover pins, or empty

	published uint64 // the version of the snapshot of the forwarding tables that the workers use
	// changed is the time of the oldest change of the desired state that has not reached the workers' tables
	// yet. It is zero if there is no such change.
	changed time.Time
	// hungSince is the time since which a worker has failed to switch to the newest snapshot of the tables.
	// It is zero if all workers have switched.
	hungSince time.Time
	fatal     error
}

// New returns a Reconciler, which changes nothing until Apply is called. The caller must call SetDataPath
// before the first Apply.
func New(c Config) *Reconciler {
	r := &Reconciler{config: c, log: c.Log, tables: newTables(c.NodeName, c.Function, c.HashKey)}
	r.tables.learningEnabled = c.Learns
	r.locators.refused, r.locators.watched = map[string]refusal{}, map[string][]netip.Prefix{}
	r.ports = &ports{
		config: &r.config, kernel: c.Devices, tables: r.tables, log: c.Log,
		links: map[string]linkmon.Link{}, attached: map[string]*port{}, retry: map[string]*backoff{},
	}
	r.ups = &uplinks{config: &r.config, kernel: c.Devices, log: c.Log}
	r.ports.isUplink = r.ups.has
	r.udp = &udpTransport{config: &r.config, tables: r.tables, log: c.Log}
	r.announcer = newAnnouncer(&r.config, r.tables, r.ports)
	r.peers = &peers{tables: r.tables, ports: r.ports, log: c.Log, onDown: c.NodeDown, all: map[string]*peer{}, sent: map[uint32]probe{}}
	r.queries = &queries{peers: r.peers, all: map[Asked]*question{}, sent: map[uint32]query{}}
	r.peers.onOther = r.queries.receive
	r.externals = &externals{Reconciler: r, all: map[string]*externalPort{}}
	r.hops = &hopChecker{config: &r.config, tables: r.tables, queries: r.queries, log: c.Log}
	r.nodes = newNodes(&r.config, r.tables, r.ups, r.udp)
	r.ups.create(r)
	return r
}

// DataPath bundles the engine with the interfaces through which the Reconciler opens sockets and sends
// frames. Tests without a kernel replace these interfaces.
type DataPath struct {
	Engine  *fastpath.Engine
	Sockets device.Sockets
	Sender  Sender
	Prober  Prober
}

// DataPathOf returns a DataPath whose interfaces are all implemented by the given engine.
func DataPathOf(e *fastpath.Engine) DataPath {
	return DataPath{e, device.EngineSockets{Engine: e}, e, e}
}

// SetDataPath sets the engine that receives the sockets and the table snapshots.
func (r *Reconciler) SetDataPath(d DataPath) {
	r.engine, r.announcer.engine, r.peers.engine = d.Engine, d.Sender, d.Prober
	r.hops.engine, r.hops.started = d.Sender, time.Now()
	r.ports.sockets, r.ups.sockets, r.udp.sockets = d.Sockets, d.Sockets, d.Sockets
}

// Dirty reports whether Apply has work.
func (r *Reconciler) Dirty() bool {
	return r.ports.dirty || r.ups.dirty || r.nodes.due(time.Now()) || r.tables.dirty
}

// Unfinished reports whether the last Apply stopped early because it exceeded [AttachFor]. If so, the caller
// should call Apply again at once.
func (r *Reconciler) Unfinished() bool { return r.ports.unfinished }

// Apply does the work that the events since the last call require. It returns the time at which to call it
// again, or zero if it need not run until Dirty is true. Any error wraps [ErrNotClosed] and means that the
// process must exit.
func (r *Reconciler) Apply(ctx context.Context, now time.Time) (next time.Time, err error) {
	soonest := func(t time.Time) {
		r.config.Alive()
		next = Earliest(next, t)
	}
	soonest(r.ups.find(now, r.Self()))
	macs, again := r.ups.macs(now, r.ports.links)
	soonest(again)
	r.tables.dirty = r.tables.SetUplinks(macs) || r.tables.dirty
	r.ups.refusal = r.ownRefusal()
	keep := r.ups.refusal == "" && (!r.listed || now.Before(r.ports.keepUntil))
	soonest(r.ports.sync(now))
	soonest(r.externals.sync(now))
	if r.ups.waiting() || r.udp.waiting() {
		// Opening an uplink's sockets is slow. Give the workers the new tables first, so that local ports can
		// already forward to each other. The workers also need the secret before the UDP port opens.
		soonest(r.publish(ctx, now))
	}
	soonest(r.syncUDP(now))
	soonest(r.udp.guard(now))
	soonest(r.ups.sync(now, r.ports.links, r.Self(), keep))
	r.nodes.setClearRoutes(!keep)
	soonest(r.nodes.sync(now))
	soonest(r.publish(ctx, now))
	soonest(r.ports.bringUp(now))
	soonest(r.announcer.sync(now))
	soonest(r.externals.announce(now))
	if r.ports.leftover {
		r.ports.leftover, r.swept = false, false
	}
	if !r.swept && r.listed {
		soonest(r.sweep(now))
	}
	return next, cmp.Or(r.fatal, r.ports.closeErr)
}

// Earliest returns the earlier of two deadlines, where zero means none.
func Earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// publish gives the workers a new snapshot if the tables changed. It then waits until no worker uses the
// previous snapshot, because only then may table indexes be reused. After one second it stops waiting, and
// returns the time at which to call it again.
//
// It is a fatal error if a worker keeps the previous snapshot for the time CloseWithin. That worker could
// still forward frames that must now be dropped.
func (r *Reconciler) publish(ctx context.Context, now time.Time) (next time.Time) {
	defer r.config.Published()
	if r.tables.dirty {
		r.tables.dirty = false
		r.tables.last = r.tables.Snapshot()
		r.engine.Publish(r.tables.last)
	}
	version := r.tables.last.Version
	if r.published == version {
		return time.Time{}
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := r.engine.Quiesce(ctx, version); err != nil {
		if r.hungSince.IsZero() {
			r.hungSince = now
			r.log.Error("worker hangs", "error", err)
		}
		if since := now.Sub(r.hungSince); since >= CloseWithin {
			r.fatal = fmt.Errorf("%w: a worker hangs for %v: %w", ErrNotClosed, since, err)
		}
		return now.Add(time.Second)
	}
	r.hungSince = time.Time{}
	r.tables.Release(version)
	r.published = version
	if !r.changed.IsZero() {
		r.config.ChangeTook(time.Since(r.changed).Seconds())
		r.changed = time.Time{}
	}
	if r.config.Learns {
		r.engine.RetryUnanswered()
	}
	return time.Time{}
}

// ClosePrograms closes the agent's handles of all XDP programs. The pins keep the programs attached. Set
// handedOver if a new agent has taken over the programs.
func (r *Reconciler) ClosePrograms(handedOver bool) (err error) {
	for name, p := range r.ports.attached {
		// After a handover the new agent owns the port's XDP program and its pins. So close this process's
		// handle, and leave the device as it is.
		if handedOver && p.program != nil {
			err = errors.Join(err, p.program.Close())
		} else {
			err = errors.Join(err, r.ports.releaseProgram(name, p))
		}
	}
	for _, u := range r.ups.all {
		if u.program == nil {
			continue
		}
		if !handedOver {
			// Restore any missing pins of the uplink's XDP program, because the kernel detaches an unpinned
			// program when the agent exits.
			if _, kept := u.program.Keep(); kept != nil && !errors.Is(kept, xdp.ErrLost) {
				r.log.Error("cannot keep the XDP program attached after this agent ends", "device", u.name, "error", kept)
			}
		}
		err = errors.Join(err, u.program.Close())
	}
	return err
}
