// SPDX-License-Identifier: Apache-2.0

package main

import (
	"github.com/spf13/cobra"

	"picot.dev/picot/agent/supervise"
)

func probeCommand() *cobra.Command {
	var runDir string
	cmd := &cobra.Command{
		Use:   "probe live|ready",
		Short: "Exit with 0 if this container's agent is live, or ready",
		Long: `Exit with 0 if the agent of this container is live, or ready. The kubelet runs the
same check with the smaller program picot-probe.

During an upgrade the agents of two pods share the run directory. The newer one is
not ready before it has taken over, and the older one stays ready after that, so
that the rollout waits for the newer one.`,
		Args:      cobra.MatchAll(cobra.ExactArgs(1), cobra.OnlyValidArgs),
		ValidArgs: []string{"live", "ready"},
		RunE: func(cmd *cobra.Command, args []string) error {
			return supervise.Probe(cmd.Context(), runDir, args[0])
		},
	}
	addRunDirFlag(cmd.Flags(), &runDir)
	return cmd
}
