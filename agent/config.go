// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"errors"
	"log/slog"
	"time"

	"picot.dev/picot/agent/kernel/cpus"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/lifecycle/upgrade"
	"picot.dev/picot/agent/node/keys"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/panics"
	"picot.dev/picot/k8s/clusterwide"
	"picot.dev/picot/learning/learner"
)

// Config holds the settings of an agent. Start from [DefaultConfig]. docs/reference/cli.md describes each setting.
type Config struct {
	// NodeName is the name of this node's SRv6Node. If it is empty, Validate sets it to the host name.
	NodeName string
	// Uplinks has one device name, name pattern or CIDR for each underlay device. If it is empty, the agent
	// uses the device that leads to the other nodes.
	Uplinks []string
	// Transport selects how packets travel to other nodes. All nodes must have the same.
	Transport model.Transport
	UDPPort   uint16 // the port at which this node receives the packets of the UDP transport
	// KeyLifetime is the time after which the UDP transport replaces the keys of a session.
	KeyLifetime time.Duration

	// The agent reads its objects either from the directory Manifests, or from the API server that the file
	// Kubeconfig names, or, if InCluster is true, from the API server of the cluster that its pod runs in.
	// Set exactly one of these fields.
	Manifests  string
	Kubeconfig string
	InCluster  bool
	// Namespace is the namespace in which picot is installed. If it is empty, the agent uses that of its pod.
	Namespace string

	BPFFS       string // the directory for BPF pins; the agent mounts a bpffs there if necessary
	RunDir      string // the directory for the control socket, locks and the checkpoint
	StateDir    string // the directory for files that must survive a reboot, such as the node's private key
	MetricsAddr string // the host:port of the metrics server; empty disables the server

	// Workers is the number of worker threads, or [cpus.Auto].
	Workers int
	// CPUs lists the CPU that each worker is pinned to. If it is nil, [Config.PlaceWorkers] decides.
	CPUs     []int
	Polling  bool // the workers wait for frames without sleeping
	MaxPorts int
	// Function is the value of the SRv6 function field, which is the part of each SID that follows the
	// locator.
	Function uint16
	// FixedSource makes all SRv6 packets use the same outer source address, instead of one that varies by
	// flow.
	FixedSource bool
	ZeroCopy    bool // native uplinks use zero-copy mode if their driver has it
	HugePages   bool
	Limits      walk.Limits
	Owner       routes.Owner

	// CNI makes the agent answer the requests of picot's CNI plugin. It has no effect with Manifests.
	CNI bool
	// RemoveStartupTaint makes the agent remove the startup taint from its Node once the agent is ready. It
	// requires the setting CNI.
	RemoveStartupTaint bool
	// NAT gives each Network with spec.nat its default routes, and trusts the routers in the namespace picot-nat.
	NAT bool

	Takeover upgrade.Mode
	// Standby is true for a replaced agent that starts again. It replaces only an agent whose pod is being stopped.
	// Otherwise it could take the node from a new pod that has started at the same time, and so stall a rollout.
	Standby  bool
	Learning learner.Config
	Leases   Leases
	// LocatorPool is the IPv6 prefix, or "podCIDR", from which the controller allocates the locators of
	// new SRv6Nodes. If it is "none" or empty, only annotated Nodes get an SRv6Node.
	LocatorPool string
	// Refresh is the average interval at which the agent compares the kernel with the desired state.
	Refresh time.Duration
	// SweepGrace is how long the agent waits before it removes its XDP program from a device that belongs to
	// no endpoint. The wait begins when all objects have been listed. It protects ports whose endpoint still
	// exists but was missing from an outdated list. It may be 0.
	SweepGrace time.Duration
	// DeletionHold is how long the agent delays deletions that look accidental (see deletionhold.go). It may be 0.
	DeletionHold time.Duration

	// InSync, if set, is called once, from another goroutine, when the agent has listed all network devices
	// and all objects of the desired state.
	InSync func()
	// HoldSockets and ReleaseSockets, if set, are passed on to the data path; see fastpath.Config.
	HoldSockets, ReleaseSockets func(fds []int)
	// Pulse, if set, gets a new number every few seconds while the event loop and all workers make progress. It
	// gets 0 before they stop for a good reason.
	Pulse func(count uint64)
	// LastFailure, if set, describes how the previous agent of this container ended, such as "hung". The
	// controller records it as an Event on the Node.
	LastFailure string
	// guard records the panics of side tasks. The agent sets it.
	guard *panics.Guard
	Log   *slog.Logger

	maxMTU    int            // the largest MTU that the running kernel supports on AF_XDP sockets
	identity  keys.Identity  // the node's key pair, which New loads
	placement cpus.Placement // the result of PlaceWorkers, which Validate stores
}

// locatorPool returns the pool from which the controller allocates locators, or "" if there is none.
func (c *Config) locatorPool() string {
	if c.LocatorPool == "none" || (c.LocatorPool == clusterwide.DefaultLocatorPool && c.fromManifests()) {
		return ""
	}
	return c.LocatorPool
}

// defaultRefresh is the default of [Config.Refresh].
const defaultRefresh = 30 * time.Second

// DefaultConfig returns the default of every setting. The caller must still choose a source of objects.
func DefaultConfig() Config {
	engine := fastpath.DefaultConfig()
	return Config{
		BPFFS: "/sys/fs/bpf/picot", RunDir: control.DefaultRunDir, StateDir: "/var/lib/picot",
		Workers: cpus.Auto, MaxPorts: engine.MaxPorts, Limits: engine.Limits,
		LocatorPool: clusterwide.DefaultLocatorPool, Transport: model.DefaultTransport, UDPPort: model.DefaultUDPPort, KeyLifetime: keys.DefaultLifetime,
		Function: srv6.DefaultFunction, Owner: routes.DefaultOwner(),
		CNI: true, Takeover: upgrade.Auto, Learning: learner.DefaultConfig(), Leases: defaultLeases(),
		Refresh: defaultRefresh, SweepGrace: time.Minute, DeletionHold: 5 * time.Second,
		Log: slog.Default(),
	}
}

// fromManifests reports whether the objects come from a directory of manifests.
func (c *Config) fromManifests() bool { return c.Manifests != "" }

// ControlPath returns the path of the control socket.
func (c *Config) ControlPath() string { return control.Socket(c.RunDir) }

func (c *Config) ownership() upgrade.Config {
	return upgrade.Config{NodeName: c.NodeName, RunDir: c.RunDir, BPFFS: c.BPFFS, Takeover: c.Takeover, Log: c.Log}
}

func (c *Config) pinDir() string { return c.ownership().PinDir() }

// PublicKey returns the node's public key, and creates its private key if it has none.
func (c *Config) PublicKey() (model.PublicKey, error) {
	var errs configErrors
	c.completeNodeName(&errs)
	c.validateLocation(&errs)
	if err := errors.Join(errs...); err != nil {
		return model.PublicKey{}, err
	}
	err := c.loadIdentity()
	return c.identity.Public, err
}

func (c *Config) loadIdentity() (err error) {
	if c.StateDir == "" {
		return errors.New("--state-dir: must not be empty, because it holds the node's private key")
	}
	c.identity, err = keys.LoadIdentity(keys.Path(c.StateDir, c.NodeName))
	return err
}

// PlaceWorkers returns the number of workers and their CPUs, for these settings and the calling process.
func (c *Config) PlaceWorkers() cpus.Placement {
	return cpus.Settings{Node: c.NodeName, Workers: c.Workers, CPUs: c.CPUs, Polling: c.Polling}.Place()
}
