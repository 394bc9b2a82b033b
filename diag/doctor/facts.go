// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"errors"
	"net/netip"

	"picot.dev/picot/agent/routes"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk/xdp"
)

// Config holds the agent's settings that doctor checks the node against.
type Config struct {
	Node string
	// Uplinks holds the entries of --uplink. [Read] replaces them with the names of the uplink devices.
	Uplinks   []string
	Transport model.Transport
	UDPPort   uint16
	// Workloads names the workload devices to check. If it is empty, doctor checks the agent's ports and the
	// devices of this node's endpoints.
	Workloads    []string
	Manifests    string // the directory with the manifests, if picot's objects are read from files
	Kubeconfig   string // the path of the kubeconfig file, if picot's objects are read from an API server
	InCluster    bool   // if true, doctor reaches the API server with its pod's service account
	BPFFS        string
	RunDir       string
	Owner        routes.Owner
	Function     uint16 // the value of the function field in picot's SRv6 SIDs (--sid-function)
	Workers      int
	CPUs         []int
	MaxPorts     int
	AllowGeneric bool
	HugePages    bool
	Polling      bool
	FixedSource  bool
	Ping         Ping
	// Throttled is not empty if a CPU limit is too low for the polling workers. It describes the fault.
	Throttled finding.List
	// OnNormalPages is true if the running agent has reported that its frames are not on huge pages.
	OnNormalPages bool
	// Living describes the agent that is running in this network namespace. It is nil if there is none.
	// Otherwise Node, BPFFS and RunDir hold that agent's values.
	Living *control.RunningAgent
	// Silent is set if a running agent did not answer when doctor asked for its node name and directories. It
	// holds the error of that request.
	Silent error
	// Corrected lists the user's flags that doctor overrode, because the running agent uses other values.
	Corrected []string

	foundUplinks bool // true if Uplinks was empty before Read filled it
	tryCPUs      bool // true if CPUs are not those of a running agent, so that doctor must try them itself
	// leftovers reports each item that "picot cleanup" would remove. It returns [ErrElsewhere] if an agent runs.
	leftovers func(report func(string)) error
}

// ownerUnknown reports whether an agent is running whose BPF pins doctor cannot identify. In that case any
// XDP program might belong to the agent. So doctor must not advise the user to detach a program or to set a
// device down.
func (c *Config) ownerUnknown(f *Facts) bool {
	return c.Silent != nil || f.Agent.elsewhere() || f.Agent.Runs && f.Agent.Status.Node != "" && f.Agent.Status.Node != c.Node
}

// Ping selects whether doctor sends echo requests to other nodes.
type Ping uint8

// These constants select when doctor sends echo requests to other nodes. With PingAuto it sends them only if
// an agent is running.
const (
	PingAuto Ping = iota
	PingAlways
	PingNever
)

// ErrElsewhere means that an agent of this node is running, but with a different run directory.
var ErrElsewhere = errors.New("an agent with another run directory is running")

// PinDir returns the directory of the node's BPF pins.
func (c *Config) PinDir() string { return xdp.LocalPath(c.BPFFS) + "/" + xdp.DirName(c.Node) }

// Facts holds everything that [Read] found, including the errors that it met.
type Facts struct {
	Host     Host
	Steps    []Step // the results of testing kernel features in temporary namespaces
	Devices  map[string]Device
	Desired  *Desired // the node's desired state; nil if doctor was given neither manifests nor an API server
	External []External
	Routing  Routing
	UDP      UDP
	Agent    Agent
}

// Host describes the kernel and the resources of the node, and how much of them the agent needs.
type Host struct {
	Release      string
	MaxMTU       int // the largest MTU that AF_XDP sockets support on this kernel
	Capabilities error
	Process      Process
	// NeedLocked is the maximum number of bytes of locked memory that the agent needs. The kernel counts
	// memory that several AF_XDP sockets share once for each socket.
	NeedLocked uint64
	NeedMemory uint64 // the bytes of memory that the agent needs for its frame buffers and AF_XDP sockets
	NeedFiles  uint64
	Available  uint64 // the node's available memory in bytes
	HugePages  uint64 // the number of free 2 MiB huge pages
	NeedHuge   uint64
	CPUs       error
	BTF        error
	IPv6       string // the reason why IPv6 is unavailable; empty if it is available
	Seg6All    bool
	BPFFS      BPFFS
	RunDir     error
	// WorkerWaiting is the largest share of time, from 0 to 1, that a worker of the running agent has waited
	// for its CPU.
	WorkerWaiting float64
}

// BPFFS describes the directory that --bpffs names.
type BPFFS struct {
	Mounted bool
	Err     error // the reason why the agent would be unable to create BPF pins in the --bpffs directory
}

// Step is the result of testing one kernel feature in a temporary namespace.
type Step struct {
	Name string
	Err  error
	// Skipped is true if the test did not run. Err then gives the reason.
	Skipped bool
	Needs   string // if this kernel test was skipped because an earlier test failed, the name of that test
	Note    string
}

// Device is a network device as the kernel describes it.
type Device struct {
	Name      string
	Exists    bool
	Err       error // the error that occurred while doctor read the device's properties, or nil
	Index     int
	Kind      string // the device type as netlink reports it, such as veth
	Driver    string
	Up        bool
	Carrier   bool
	MTU       int
	RXQueues  int // the maximum number of receive queues of the device
	Queues    int // the number of receive queues that the device uses; 0 if unknown
	TXQueues  int // the number of transmit queues that the device uses; 0 if unknown
	Uplink    error
	Workload  error  // the reason why the device cannot be a workload port
	Shaper    string // the kind of a workload device's qdisc that limits rates, such as tbf; empty if there is none
	NoIPv6    bool   // true if the sysctl disable_ipv6 is set for the device
	Seg6      bool
	Addresses []Address
	RSS       RSS

	XDPKnown bool // true if the kernel reports the device's XDP features (Linux 6.3 and later)
	Native   bool
	ZeroCopy bool
	Target   bool // true if the device accepts frames that XDP programs redirect to it
	Tags     bool // true if the device's driver passes offloaded VLAN tags to XDP programs
	Features map[string]bool

	Programs []Program
	OwnerErr error // set if doctor could not find out who owns the device's XDP programs
	Generic  bool  // true if the device's XDP program runs in generic mode
	Held     []int // the numbers of the device's queues that another process's AF_XDP socket is bound to
	HeldBy   string
	HeldErr  error // set if doctor could not test whether AF_XDP sockets can bind to the device's queues
	// Packet is the reason why a workload device gets the driver af_packet, or "" if it gets af_xdp.
	Packet string
	// OwnTC is the position of picot's program among the device's tc ingress programs, counted from 1. It is 0
	// if that program is not attached.
	OwnTC int
	// Untested is true if doctor did not try to bind AF_XDP sockets to the device's queues.
	Untested bool

	uplink bool
}

// Address is an IPv6 address of a device.
type Address struct {
	Prefix    netip.Prefix
	Failed    bool // true if duplicate address detection failed for this IPv6 address
	Tentative bool
}

// Program is an XDP program on a device.
type Program struct {
	ID   uint32
	Name string
	Ours bool   // true if the XDP program is pinned in the bpffs directory of this node's agent
	By   string // a text that names the processes that have the XDP program open
	Mode uint8  // the XDP program's attach mode, as an XDP_ATTACHED_* value of linux/if_link.h
	Link uint32 // the ID of the bpf_link that attaches the XDP program; 0 if it was attached by netlink
}

// Desired is the desired state that the manifests or the API objects describe.
type Desired struct {
	// NodeLabels are the labels of the node. Doctor reads them only if an external port has a node selector.
	NodeLabels    map[string]string
	NodeLabelsErr error

	Err      error // set if doctor could not read picot's objects from the manifests or the API server
	State    model.State
	Problems []ObjectProblem
}

// endpointsOn returns the endpoints of one node. Manifests also hold those of other nodes, whose devices may have
// the same names. w may be nil.
func (w *Desired) endpointsOn(node string) (out []model.Endpoint) {
	if w == nil {
		return nil
	}
	for _, e := range w.State.Endpoints {
		if e.Node == node {
			out = append(out, e)
		}
	}
	return out
}

// ObjectProblem describes an object that is rejected, completely or in part.
type ObjectProblem struct {
	Text, Remedy string
	Object       model.Ref
	Holder       model.Ref
	Kept         bool // true if the agent still uses the object despite the problem
}

// Routing holds the parts of the kernel's IPv6 routing state that affect picot.
type Routing struct {
	Err    error
	Rules  []routes.Rule
	Routes []routes.Route  // the routes in the main routing table and in picot's two routing tables
	Paths  map[string]Path // maps the name of each other node to the route from this node to its locator
	Local  []LocalAddress  // the IPv6 addresses of this node
}

// LocalAddress is an IPv6 address of this node, with its prefix length and device.
type LocalAddress struct {
	Prefix netip.Prefix
	Device string
}

// Path describes how this node reaches the locator of another node.
type Path struct {
	Target netip.Addr
	Err    error // set if this node has no route to the other node's locator
	Hops   []Hop
	Owner  uint8 // the number of the routing protocol that created the route to the other node
	// Planned is true if no agent runs, and the next hop is the one to which an agent would install a route.
	Planned bool
	Pinged  bool
	PingErr error
	// Size is the length of the longest IPv6 packet that doctor sent to the node, or 0 if it tested no size.
	Size    int
	SizeErr error
}

// Hop is a next hop.
type Hop struct {
	Device  string
	Gateway netip.Addr
	MAC     string
	Usable  bool
	MTU     int
}

// Agent holds the information that doctor got from and about the running agent.
type Agent struct {
	Runs      bool
	Denied    bool  // true if doctor lacks the permission to open the agent's control socket
	Err       error // set if no agent answers on the control socket, or if the answer is invalid
	PID       int
	Build     string
	SameBuild bool
	Status    status.Status
	Leftovers []string // descriptions of picot's BPF pins and other resources that no running agent uses
	LeftErr   error
}

// elsewhere reports whether an agent is running but does not answer in the configured run directory.
func (g *Agent) elsewhere() bool { return !g.Runs && errors.Is(g.LeftErr, ErrElsewhere) }
