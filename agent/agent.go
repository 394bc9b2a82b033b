// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync/atomic"

	"picot.dev/picot/agent/dhcp"
	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/kernel/memlimit"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/lifecycle/checkpoint"
	"picot.dev/picot/agent/lifecycle/health"
	"picot.dev/picot/agent/lifecycle/upgrade"
	"picot.dev/picot/agent/metrics"
	"picot.dev/picot/agent/node"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/ports"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/panics"
	"picot.dev/picot/learning"
	"picot.dev/picot/learning/learner"
	"picot.dev/picot/xsk/xdp"
)

// Agent is the agent of one node. Create it with [New], then call [Agent.Run] once.
type Agent struct {
	config  Config
	log     *slog.Logger
	engine  *fastpath.Engine
	node    *node.Node
	dhcp    *dhcp.Server
	owner   *upgrade.Owner
	base    platform
	timings metrics.Timings

	// The agent changes nothing in the kernel until it has listed both the node's network devices and the
	// objects of the desired state once.
	linksSynced, desiredSynced bool
	// restored is true if the agent has loaded its desired state from the checkpoint file.
	restored bool
	// incoming collects the objects that arrive from the API server or the manifests until all objects have
	// been listed once.
	incoming model.State
	// held contains the updates of the desired state that the agent has not applied yet, because they delete
	// objects and the deletions look accidental.
	held delayed
	// These fields hold the findings about the pin directory, and about the objects and their source.
	pinFindings, sourceFindings finding.List

	// kube is the agent's connection to the API server. It is nil if the agent reads manifests instead.
	kube *kube
	// learner learns bindings from the workloads' traffic. It is nil if the agent reads manifests.
	learner    *learner.Learner
	checkpoint *checkpoint.File
	manifests  acceptedManifests

	// inherited is the number of updates that were queued when this agent took over. The old agent has logged them.
	inherited int
	// recording is true once changes of the desired state are this agent's to log.
	recording bool
	edits     edits
	// manifestMoves holds the rows of "picot show moves" if the agent has no learner.
	manifestMoves learning.History

	// keptWorkers is the number of workers that this agent has taken over, or 0 after a cold start.
	keptWorkers int
	// restarts does not change after the agent has begun to forward.
	restarts status.Restarts

	applies uint64
	// trial is non-nil from the moment this agent takes over from an old agent until this agent is ready.
	trial *trial
	// ready is true if the agent was ready at its last health report.
	ready bool
	pulse health.Pulse
	// knownNodes is the number of SRv6Nodes at the last health report.
	knownNodes int

	// Any goroutine may read the next four fields.
	reported finding.Latest // the event loop's findings at its last health report
	steps    atomic.Uint64  // counts the event loop's progress for the watchdog
	watchdog health.Watchdog
	// createdFirst counts how often other nodes got an SRv6Node while this node had none.
	createdFirst atomic.Uint64

	// Other goroutines send messages to the event loop through these channels.
	links    chan []linkmon.Event
	desired  chan update
	routes   chan struct{}
	touched  chan int
	nftables chan struct{}
	unpinned chan string // the names of devices that lost a BPF pin
	// A send on rewatch tells the goroutine that watches the BPF pins that their directory was recreated.
	rewatch  chan struct{}
	requests chan request
	// Other goroutines send an error on failed to stop the agent.
	failed    chan error
	resyncNow chan struct{}
}

// New validates the configuration and makes this process the node's only agent. If another agent is running,
// New prepares to take over from that agent instead. New attaches no XDP program yet.
func New(c Config) (*Agent, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if err := CheckCapabilities(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(c.RunDir, 0o755); err != nil {
		return nil, fmt.Errorf("--run-dir: %w", err)
	}
	if err := xdp.EnsureBPFFS(c.BPFFS); err != nil {
		return nil, fmt.Errorf("--bpffs %s: %w", c.BPFFS, err)
	}
	if err := os.MkdirAll(c.pinDir(), 0o700); err != nil {
		return nil, fmt.Errorf("--bpffs: pin directory: %w", err)
	}
	if err := preflight(&c); err != nil {
		return nil, err
	}
	if err := c.loadIdentity(); err != nil {
		return nil, err
	}
	u := c.ownership()
	u.Instance = rand.Text()
	u.Engine = engineConfig(&c)
	u.KeepWorkers = c.placement.Flexible
	owner, err := upgrade.Acquire(u)
	if err != nil {
		return nil, err
	}
	kernel, err := routes.Open(nil)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("rtnetlink: %w", err), owner.Close())
	}
	programs := xdp.NewCache()
	// Load the XDP programs in the background. An error can be ignored here, because the first attempt to
	// attach a program reports it.
	go func() { _ = programs.Warm() }()
	a, err := assemble(platform{devices: device.Netlink{}, programs: programs, routes: kernel, felixPin: ports.FelixPin, close: kernel.Close}, c, owner)
	if err == nil && owner.Cold() {
		err = a.newEngine()
	}
	if err != nil {
		kernel.Close()
		return nil, errors.Join(err, owner.Close())
	}
	return a, nil
}

// workerNice is the nice value of the worker threads. It gives the workers priority over other processes and
// over the agent's own control plane, because frames queue up while a worker waits for a CPU.
const workerNice = -15

func engineConfig(c *Config) fastpath.Config {
	e := fastpath.DefaultConfig()
	e.Workers = c.placement.Workers
	e.CPUs = c.placement.CPUs
	e.Polling = c.Polling
	e.MaxPorts = c.MaxPorts
	e.Uplinks = max(1, len(c.Uplinks))
	if c.Transport != model.Native {
		e.ShardsPerUplink = 0
	}
	e.HugePages = c.HugePages
	e.Limits = c.Limits
	e.Nice = workerNice
	e.MemoryLimit = memlimit.Check
	e.HoldSockets = c.HoldSockets
	e.ReleaseSockets = c.ReleaseSockets
	return e
}

// newEngine creates a data path that has no sockets yet.
func (a *Agent) newEngine() (err error) {
	a.engine, err = fastpath.New(engineConfig(&a.config))
	if err == nil {
		a.node.SetDataPath(manager.DataPathOf(a.engine))
	}
	return err
}

// platform holds the agent's interfaces to the kernel. Tests replace them with fakes.
type platform struct {
	devices  device.Kernel
	programs *xdp.Cache // may be nil
	routes   routes.Kernel
	felixPin string
	close    func()
}

// assemble creates an Agent and its components, except for the data path.
func assemble(base platform, c Config, owner *upgrade.Owner) (*Agent, error) {
	c.guard = panics.NewGuard(c.Log)
	a := &Agent{
		config: c, log: c.Log, base: base, owner: owner, timings: metrics.NewTimings(),
		pulse: health.Pulse{Send: c.Pulse}, incoming: model.NewState(), checkpoint: checkpoint.New(c.RunDir, c.NodeName),
		links: make(chan []linkmon.Event, 16), desired: make(chan update, 16),
		touched: make(chan int, 256), nftables: make(chan struct{}, 1),
		routes: make(chan struct{}, 1), unpinned: make(chan string, 16), rewatch: make(chan struct{}, 1), requests: make(chan request), failed: make(chan error, 4),
		resyncNow: make(chan struct{}, 1), dhcp: dhcp.New(c.Log, c.guard),
	}
	var nodeMatches func(selector string) bool
	var storeGroups func(model.Key, uint32, model.Groups)
	if !c.fromManifests() {
		var err error
		a.kube, err = newKube(&a.config, a.timings)
		if err != nil {
			return nil, err
		}
		a.learner = a.kube.learner
		a.kube.loopFindings = &a.reported
		nodeMatches = a.kube.labels.Match
		storeGroups = a.kube.static.SetGroups
	}
	a.node = node.New(manager.Config{
		NodeName: c.NodeName, Uplinks: c.Uplinks, MaxPorts: c.MaxPorts, RunDir: c.RunDir, Function: c.Function,
		Transport: c.Transport, UDPPort: c.UDPPort, PublicKey: c.identity.Public, KeyLifetime: c.KeyLifetime,
		FixedSource: c.FixedSource, LocatorPool: c.locatorPool(), SweepGrace: c.SweepGrace, Owner: c.Owner,
		PinDir: c.pinDir(), ZeroCopy: c.ZeroCopy, MaxMTU: c.maxMTU, HashKey: owner.HashKey(), Learns: !c.fromManifests(),
		Devices: base.devices, Routes: base.routes, Programs: base.programs, FelixPin: base.felixPin, Log: c.Log,
		Alive: a.alive, Published: a.onPublished, AttachTook: a.timings.Attach.Observe, ChangeTook: a.timings.Change.Observe,
		NodeDown: a.nodeDown, NodeAnswers: a.nodeAnswers, Unready: a.podUnready, ReachesAPI: a.reachesAPI,
		RecordTraffic: a.recordTraffic, StoreGroups: storeGroups, NodeMatches: nodeMatches,
	}, c.identity)
	a.reported.Set(a.loopFindings()...)
	return a, nil
}

// Run runs the agent until ctx ends or a new agent takes over, and returns nil in both cases. It leaves XDP
// programs, pins and routes in place, so workload ports drop all frames until another agent runs.
func (a *Agent) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if a.kube != nil && a.owner.Cold() {
		a.restore()
	} else if a.kube != nil {
		a.remember()
	}
	a.manifests.load(&a.config)
	wait, err := a.watch(ctx)
	if err == nil {
		err = a.begin(ctx)
	}
	if err == nil {
		a.owner.Announce()
		a.manifests.own() // before countStart, which tells the next agent that it can trust the stored manifests
		a.countStart()
		a.watchWorkers()
		a.reportHealth()
	}
	var stops []func()
	for _, serve := range []func(context.Context) (func(), error){a.startLearning, a.serveDHCP, a.serve, a.serveMetrics, a.serveTakeover, a.startUntainting} {
		if err != nil {
			break
		}
		var stop func()
		stop, err = serve(ctx)
		if err == nil {
			stops = append(stops, stop)
		}
	}
	if err == nil {
		a.log.Info("picot agent started", "node", a.config.NodeName, "workers", a.placement().Workers,
			"cpus", a.config.placement.CPUs, "polling", a.config.Polling,
			"uplinks", a.config.Uplinks, "control", a.config.ControlPath())
		if a.kube == nil {
			a.log.Info("learning is off: bindings come from manifests")
		} else {
			a.kube.mayWrite <- a.owner.Alone()
		}
		err = a.loop(ctx)
		a.recordEnd(ctx, err)
	}
	a.logEnd(ctx, err)
	if errors.Is(err, errReplaced) {
		err = nil
	}
	cancel()
	wait()
	for _, stop := range slices.Backward(stops) {
		stop()
	}
	return errors.Join(err, a.close())
}

func (a *Agent) close() error {
	a.node.CloseFiles()
	err := a.node.ClosePrograms(a.owner.TakenOver())
	if a.engine != nil && !a.owner.TakenOver() {
		err = errors.Join(err, a.engine.Stop())
	}
	// Save the checkpoint only if this agent has applied a desired state. Otherwise it would overwrite the
	// previous agent's checkpoint with an incomplete state.
	if a.kube != nil && a.applies > 0 {
		err = errors.Join(err, a.checkpoint.Flush(*a.node.State()))
	}
	a.base.close()
	err = errors.Join(err, a.owner.Close())
	if a.owner.TakenOver() {
		err = errors.Join(err, a.engine.Leave())
	}
	return err
}
