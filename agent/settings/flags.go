// SPDX-License-Identifier: Apache-2.0

package settings

import (
	"errors"
	"strconv"

	"github.com/spf13/pflag"

	"picot.dev/picot/agent/kernel/cpus"
	"picot.dev/picot/agent/lifecycle/upgrade"
	"picot.dev/picot/internal/agentflags"
	"picot.dev/picot/internal/cli"
	"picot.dev/picot/k8s/client"
)

// FlagGroup is a section of the agent's flags in --help and in docs/reference/cli.md.
type FlagGroup struct {
	Title string
	Flags *pflag.FlagSet
}

func newFlagGroup(title string, define func(*pflag.FlagSet)) FlagGroup {
	f := pflag.NewFlagSet(title, pflag.ContinueOnError)
	f.SortFlags = false
	define(f)
	return FlagGroup{title, f}
}

// workersValue is the value of the flag --workers: a number, or "auto".
type workersValue int

func (*workersValue) Type() string { return "N" }

func (v *workersValue) String() string {
	if *v == cpus.Auto {
		return "auto"
	}
	return strconv.Itoa(int(*v))
}

func (v *workersValue) Set(text string) error {
	n, err := strconv.ParseInt(text, 10, 32)
	switch {
	case text == "auto":
		*v = cpus.Auto
	case err != nil:
		return errors.New("expected a number, or auto")
	default:
		*v = workersValue(n)
	}
	return nil
}

// MainFlags returns the agent's flags that --help shows. The values in s are their defaults.
func MainFlags(s *Settings) []FlagGroup {
	return []FlagGroup{
		newFlagGroup("Source of the objects (choose one)", func(f *pflag.FlagSet) {
			f.StringVar(&s.Manifests, "manifests", s.Manifests, "`DIR` with manifests of the Networks, endpoints and nodes (instead of an API server)")
			f.StringVar(&s.Kubeconfig, "kubeconfig", s.Kubeconfig, "kubeconfig `FILE` of the API server to read Networks, endpoints and nodes from")
			f.StringVar(&s.Namespace, "namespace", s.Namespace, client.NamespaceUsage)
			f.BoolVar(&s.InCluster, "in-cluster", s.InCluster, "read Networks, endpoints and nodes from the API server of the cluster that this pod runs in")
		}),
		newFlagGroup("Node and underlay", func(f *pflag.FlagSet) {
			f.StringVar(&s.NodeName, "node-name", s.NodeName, "name of this node's SRv6Node (default: the host's name)")
			f.StringSliceVar(&s.Uplinks, "uplink", s.Uplinks, "underlay devices toward the other nodes, `DEV[,DEV]`; each is a name, a pattern such as en*, or a CIDR with an address of the device (default: the device of the route to the other nodes)")
			agentflags.AddTransport(f, (*string)(&s.Transport), &s.UDPPort, &s.FixedSource)
			agentflags.AddLocatorPool(f, &s.LocatorPool)
			f.Uint16Var(&s.Function, "sid-function", s.Function, "function part of all nodes' SIDs; must be the same on every node")
		}),
		newFlagGroup("Pods", func(f *pflag.FlagSet) {
			f.BoolVar(&s.CNI, "cni", s.CNI, "serve this node's CNI plugin picot; needs --kubeconfig or --in-cluster")
			f.BoolVar(&s.RemoveStartupTaint, "remove-startup-taint", s.RemoveStartupTaint, "remove the taint picot.dev/agent-not-ready from this Node once the agent is ready; without the chart, needs deploy/options/startup-taint.yaml")
			agentflags.AddNAT(f, &s.NAT)
		}),
		newFlagGroup("Data path", func(f *pflag.FlagSet) {
			agentflags.AddWorkers(f, (*workersValue)(&s.Workers), &s.CPUs, &s.Polling)
			agentflags.AddMemory(f, &s.MaxPorts, &s.HugePages)
			f.BoolVar(&s.ZeroCopy, "zero-copy", s.ZeroCopy, "native uplinks use zero-copy mode if their driver has it; only for a card that the node itself does not need, because it receives nothing while the agent hangs")
		}),
		newFlagGroup("Configuration and upgrades", func(f *pflag.FlagSet) {
			f.StringVar(&s.File, "config", s.File, "YAML `FILE` with settings, named like the flags, such as max-ports: 500; flags override it")
			f.Bool("print-config", false, "check all settings, print them in the format of --config, and exit")
			f.StringVar((*string)(&s.Takeover), "takeover", string(s.Takeover), "take over from a running agent while frames flow: auto (if it is of another build), always or never")
			f.Lookup("takeover").NoOptDefVal = string(upgrade.Always)
			cli.SetChoices(f, "takeover", "auto", "always", "never")
		}),
		newFlagGroup("Directories", func(f *pflag.FlagSet) {
			f.StringVar(&s.RunDir, "run-dir", s.RunDir, "`DIR` for the control socket, locks and the checkpoint")
			f.StringVar(&s.StateDir, "state-dir", s.StateDir, "`DIR` for files that must survive a reboot, such as the node's private key")
			f.StringVar(&s.BPFFS, "bpffs", s.BPFFS, "`DIR` for BPF pins; outside a pod, the agent mounts a bpffs there if there is none")
		}),
		newFlagGroup("Logs and metrics", func(f *pflag.FlagSet) {
			agentflags.AddLog(f, &s.LogLevel, &s.LogFormat)
			f.StringVar(&s.MetricsAddr, "metrics-addr", s.MetricsAddr, "`ADDR:PORT` to serve Prometheus metrics on (default: none)")
		}),
	}
}

// TuningFlags returns hidden flags for the agent settings that users normally write in the configuration
// file.
func TuningFlags(s *Settings) []FlagGroup {
	return []FlagGroup{
		newFlagGroup("Rate limits", func(f *pflag.FlagSet) {
			f.Uint32Var(&s.Limits.AnswerRate, "answer-rate", s.Limits.AnswerRate, "maximum ARP and ND answers per second per port; the burst size is the same")
			f.Uint32Var(&s.Limits.ErrorRate, "icmp-error-rate", s.Limits.ErrorRate, "maximum ICMP errors per second per port; the burst size is half of that")
		}),
		newFlagGroup("Learning", func(f *pflag.FlagSet) {
			f.DurationVar(&s.Learning.ReReport, "learn-report", s.Learning.ReReport, "how often a port reports a binding again that it still sees")
			f.DurationVar(&s.Learning.ShortSlot, "learn-short", s.Learning.ShortSlot, "how often a port reports announcements and unconfirmed bindings again; at most learn-report")
			f.DurationVar(&s.Learning.Refresh, "learn-refresh", s.Learning.Refresh, "minimum interval between writes of a binding's lastObserved")
			f.Float64Var(&s.Learning.RefreshBudget, "learn-refresh-budget", s.Learning.RefreshBudget, "maximum writes of lastObserved per second in the whole cluster; above ten nodes, multiplied by 10/nodes")
			f.DurationVar(&s.Learning.Probe, "learn-probe", s.Learning.Probe, "time without traffic after which a host is probed")
			f.DurationVar(&s.Learning.Expiry, "learn-expiry", s.Learning.Expiry, "time without traffic after which a binding is deleted")
			f.DurationVar(&s.Learning.BackoffMax, "learn-backoff", s.Learning.BackoffMax, "maximum delay before a failed write is retried")
			f.DurationVar(&s.Learning.ClockSkew, "learn-skew", s.Learning.ClockSkew, "assumed maximum skew between the nodes' clocks")
		}),
		newFlagGroup("Leases", func(f *pflag.FlagSet) {
			f.DurationVar(&s.Leases.Interval, "lease-interval", s.Leases.Interval, "interval between renewals of this node's Lease, which shows that its agent is alive")
			agentflags.AddControllerTimes(f, &s.Leases.Stale, &s.Leases.Forget, &s.Leases.Election)
		}),
		newFlagGroup("Resync and deletion", func(f *pflag.FlagSet) {
			f.DurationVar(&s.KeyLifetime, "key-lifetime", s.KeyLifetime, "time after which the UDP transport replaces the keys between two nodes")
			f.DurationVar(&s.Refresh, "refresh", s.Refresh, "kernel resync interval: how often missing pins, sockets and routes are restored")
			f.DurationVar(&s.SweepGrace, "sweep-grace", s.SweepGrace, "how long after the API server's first list devices without an endpoint keep their XDP program, as the list may be stale (default with --manifests: 0s)")
			f.DurationVar(&s.DeletionHold, "deletion-hold", s.DeletionHold, "delay before deletions take effect that look like an accident: a file that is being rewritten, or most objects of a source at once; 0 disables it")
		}),
		newFlagGroup("Routing", func(f *pflag.FlagSet) {
			f.Uint32Var(&s.Owner.Mark, "mark", s.Owner.Mark, "fwmark of picot's own route lookups")
			f.IntVar(&s.Owner.Table, "route-table", s.Owner.Table, "routing table for locator routes")
			f.IntVar(&s.Owner.GuardTable, "guard-table", s.Owner.GuardTable, "routing table that stops the host from sending to locators")
			agentflags.AddRouteProtocol(f, &s.Owner.Protocol)
			f.IntVar(&s.Owner.Priority, "rule-priority", s.Owner.Priority, "priority of the first of picot's three ip rules")
		}),
	}
}

// Flags returns all flags of the agent, bound to s.
func Flags(s *Settings) *pflag.FlagSet {
	all := pflag.NewFlagSet("agent", pflag.ContinueOnError)
	for _, g := range MainFlags(s) {
		all.AddFlagSet(g.Flags)
	}
	for _, g := range TuningFlags(s) {
		g.Flags.VisitAll(func(f *pflag.Flag) { f.Hidden = true })
		all.AddFlagSet(g.Flags)
	}
	return all
}
