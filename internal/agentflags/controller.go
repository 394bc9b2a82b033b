// SPDX-License-Identifier: Apache-2.0

package agentflags

import (
	"time"

	"github.com/spf13/pflag"

	"picot.dev/picot/internal/cli"
)

// AddLocatorPool adds the flag for the pool from which the controller allocates locators.
func AddLocatorPool(f *pflag.FlagSet, pool *string) {
	f.StringVar(pool, "locator-pool", *pool, "IPv6 `PREFIX` from which picot-controller gives each Kubernetes Node an SRv6Node with a /64 locator; podCIDR for the last /64 of the Node's own; or none to write the SRv6Nodes by hand, as with --manifests; see docs/guides/underlay.md")
	cli.SetChoices(f, "locator-pool", "podCIDR", "none")
}

// AddNAT adds the flag that puts the field spec.nat of Networks into effect.
func AddNAT(f *pflag.FlagSet, nat *bool) {
	f.BoolVar(nat, "nat", *nat, "route each Network with spec.nat through its routers, and trust all pods in the namespace picot-nat as such routers; the chart's nat.enabled sets it")
}

// AddControllerTimes adds the flags for the times after which the controller acts on a Lease that is not renewed.
func AddControllerTimes(f *pflag.FlagSet, stale, forget, election *time.Duration) {
	f.DurationVar(stale, "lease-stale", *stale, "a node whose Lease is not renewed for this long, and that answers no probes, counts as down: ARP and ND requests for its hosts are not answered")
	f.DurationVar(forget, "lease-forget", *forget, "picot-controller deletes the learned bindings of a node whose Lease is not renewed for this long")
	f.DurationVar(election, "election-lease", *election, "time after which a replica of picot-controller replaces a silent active one, in whole seconds")
}

// AddRouteProtocol adds the flag for the number that identifies picot's routes.
func AddRouteProtocol(f *pflag.FlagSet, protocol *uint8) {
	f.Uint8Var(protocol, "route-protocol", *protocol, "routing protocol number that marks picot's routes and rules")
}

// AddLog adds the flags for the level and the format of the log.
func AddLog(f *pflag.FlagSet, level, format *string) {
	f.StringVar(level, "log-level", *level, "log level: debug, info, warn or error")
	f.StringVar(format, "log-format", *format, "log format: text or json")
	cli.SetLogChoices(f)
}
