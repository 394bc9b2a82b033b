// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"errors"
	"net/netip"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/manifests"
	"picot.dev/picot/xsk/xdp"
)

// Config holds the agent's settings that doctor checks the node against.
type Config struct {
	Node string
	// Uplinks holds the entries of --uplink.
	Uplinks   []string
	Transport model.Transport
	UDPPort   uint16
	// Workloads names the workload devices to check. If it is empty, doctor checks the agent's ports and the
	// devices of this node's endpoints.
	Workloads   []string
	Manifests   string // the directory with the manifests, if picot's objects are read from files
	BPFFS       string
	RunDir      string
	Owner       routes.Owner
	Workers     int
	CPUs        []int
	MaxPorts    int
	HugePages   bool
	Polling     bool
	FixedSource bool
	// PlacementFindings reports polling workers that are not pinned, or whose CPU limit is too low.
	PlacementFindings finding.List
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

	askedUDP bool   // the user has set --transport udp, which is also the default
	keyFile  string // the file with the node's private key, or "" if it is unknown
	tryCPUs  bool   // true if CPUs are not those of a running agent, so that doctor must try them itself
	// stored, unless nil, returns the content of the manifests that a starting agent would fall back on.
	stored func() (*manifests.Accepted, error)
	// leftovers reports each item that "picot cleanup" would remove. It returns [ErrElsewhere] if an agent runs.
	leftovers func(report func(string)) error
}

// ErrElsewhere means that an agent of this node is running, but with a different run directory.
var ErrElsewhere = errors.New("an agent with another run directory is running")

// PinDir returns the directory of the node's BPF pins.
func (c *Config) PinDir() string { return xdp.LocalPath(c.BPFFS) + "/" + xdp.DirName(c.Node) }

// Facts holds everything that [Read] found, including the errors that it met.
type Facts struct {
	Host    Host
	Steps   []Step // the results of testing kernel features in temporary namespaces
	Routing Routing
	Agent   Agent
	// Devices holds the uplinks and the workload devices. It is empty if an agent runs that doctor cannot ask. Any
	// program may then be that agent's, so doctor must not advise the user to remove one or to set a device down.
	Devices []Device
	// Reported holds the findings of the agent's rules: those of the running agent, or else those that an agent would
	// report when it starts. Before a change to native SRv6, it also holds the findings that the change would cause.
	Reported   finding.List
	PreviewErr error        // set if doctor could not apply all of the agent's rules in advance
	Holders    []string     // sentences that name the foreign processes behind these findings
	Native     bool         // true if the node uses native SRv6, or the user asks whether it could
	Via        []netip.Addr // the addresses in the spec.via of the other nodes
	// Functions holds the SR-IOV virtual functions that the running agent's external ports use.
	Functions    []VirtualFunction
	FunctionsErr error
}

// Host describes the kernel and the resources of the node, and how much of them the agent needs.
type Host struct {
	Release      string
	MaxMTU       int   // the largest MTU that AF_XDP sockets support on this kernel
	NoXDP        error // the reason why no port can use AF_XDP on this kernel, or nil
	NoHandover   bool  // true if a new agent cannot take over AF_XDP sockets on this kernel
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

// Device describes an uplink or a workload's device.
type Device struct {
	// These fields describe how the agent uses the device.
	Name          string
	Uplink        bool
	ForNative     bool            // true for an uplink to which the agent attaches for native SRv6
	Packet        bool            // true for a port with the driver af_packet
	WantsAFPacket bool            // true for a port whose Network asks for that driver
	Whole         bool            // true for a port that gets whole packets over AF_XDP
	WhyNotWhole   string          // the reason why a port with the driver af_xdp does not
	Faulty        bool            // true if Facts.Reported has a fault of the device
	Sockets       []status.Socket // the running agent's sockets on the device

	// The other fields come from the kernel.
	Err       error // the error that occurred while doctor read the device's properties, or nil
	Index     int
	Kind      string // the device type as netlink reports it, such as veth
	Driver    string
	Up        bool
	MTU       int
	Queues    int    // the number of receive queues that the device uses; its maximum if the driver does not report it
	TXQueues  int    // the number of transmit queues that the device uses; 0 if unknown
	Shaper    string // the kind of a workload device's qdisc that limits rates, such as tbf; empty if there is none
	Seg6      bool
	Addresses []Address
	RSS       RSS

	XDPKnown bool // true if the kernel reports the device's XDP features (Linux 6.3 and later)
	Native   bool
	ZeroCopy bool
	Target   bool // true if the device accepts frames that XDP programs redirect to it
	Tags     bool // true if the device's driver passes offloaded VLAN tags to XDP programs
	Features map[string]bool

	Program uint32 // the ID of the device's XDP program, or 0
	Closed  bool   // true if picot keeps the frames of this workload device from the node
	Tapped  bool   // true if another program's packet socket reads all frames of this workload device
}

// Address is an IPv6 address of a device.
type Address struct {
	Prefix    netip.Prefix
	Failed    bool // true if duplicate address detection failed for this IPv6 address
	Tentative bool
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
