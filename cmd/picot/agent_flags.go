// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"picot.dev/picot/agent/settings"
	"picot.dev/picot/internal/control"
)

// agentUsage prints the part of "picot agent --help" that follows the description.
func agentUsage(cmd *cobra.Command) error {
	const width = 120
	w := cmd.OutOrStderr()
	fmt.Fprintf(w, "Usage:\n  %s\n", cmd.UseLine())
	for _, g := range settings.MainFlags(settings.Default()) {
		fmt.Fprintf(w, "\n%s:\n%s", g.Title, g.Flags.FlagUsagesWrapped(width))
	}
	_, err := fmt.Fprint(w, `
Rate limits, learning, Leases, resync and routing are tuned in the --config file. --print-config
prints those settings; docs/reference/cli.md describes them.
`)
	return err
}

// addLocationFlags adds some of the agent's flags to another command: the flags that locate the agent's
// files, BPF pins and routes, and any further flags that the argument "more" names.
func addLocationFlags(cmd *cobra.Command, s *settings.Settings, more ...string) {
	all := settings.Flags(s)
	for _, name := range append(more, "node-name", "bpffs", "run-dir", "mark", "route-table", "guard-table", "route-protocol", "rule-priority") {
		f := all.Lookup(name)
		f.Hidden = false
		cmd.Flags().AddFlag(f)
	}
}

// addRunDirFlag adds the flag by which a command finds the control socket of the running agent.
func addRunDirFlag(f *pflag.FlagSet, runDir *string) {
	f.StringVar(runDir, "run-dir", control.DefaultRunDir, "the agent's --run-dir")
}
