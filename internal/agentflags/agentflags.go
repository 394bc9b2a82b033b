// SPDX-License-Identifier: Apache-2.0

// Package agentflags declares the flags of the agent that other programs have too. "kubectl picot doctor" checks
// whether the nodes are fit for other values, and the controller reads the agents' configuration file. The package
// must build for macOS and Windows.
//
// The value of a variable before a call is the default of its flag.
package agentflags

import (
	"github.com/spf13/pflag"

	"picot.dev/picot/internal/cli"
)

// AddTransport adds the agent's flags for the transport between nodes.
func AddTransport(f *pflag.FlagSet, transport *string, udpPort *uint16, fixedSource *bool) {
	f.StringVar(transport, "transport", *transport, "how packets reach other nodes, the same on all of them: udp, or native (SRv6 over AF_XDP, which trusts every host on the link)")
	cli.SetChoices(f, "transport", "udp", "native")
	f.Uint16Var(udpPort, "udp-port", *udpPort, "`PORT` at which this node receives the UDP transport")
	f.BoolVar(fixedSource, "fixed-source", *fixedSource, "send with one outer source address, for underlays that filter by source")
}

// AddWorkers adds the agent's flags for its workers.
func AddWorkers(f *pflag.FlagSet, workers pflag.Value, cpus *[]int, polling *bool) {
	f.Var(workers, "workers", "number of worker threads, or auto: one for each of --cpus, else one for each CPU but one that the pod has to itself, else a quarter of the CPUs, from 1 to 8, within the limits of CPU and memory")
	cli.SetChoices(f, "workers", "auto")
	f.IntSliceVar(cpus, "cpus", *cpus, "CPUs to pin the workers to, one each; other threads avoid them (default: the CPUs that the pod has to itself, else not pinned)")
	f.BoolVar(polling, "polling", *polling, "workers wait for frames without sleeping: lower latency, but each one uses a whole CPU")
}

// AddMemory adds the agent's flags that decide its frame memory.
func AddMemory(f *pflag.FlagSet, maxPorts *int, hugePages *bool) {
	f.IntVar(maxPorts, "max-ports", *maxPorts, "maximum number of workload ports")
	f.BoolVar(hugePages, "huge-pages", *hugePages, "allocate frame memory from huge pages if available")
}
