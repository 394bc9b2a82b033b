// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/control/status"
)

// names returns the valid values of a flag, given the running agent's status.
// Shell completion offers these values.
type names func(s *status.Status) []string

func networkNames(s *status.Status) []string {
	all := map[string]bool{}
	for _, p := range s.Ports {
		all[p.Network] = p.Network != ""
	}
	return slices.Sorted(maps.Keys(all))
}

// portNames returns the names of the agent's devices and endpoints.
func portNames(s *status.Status) (all []string) {
	for _, p := range s.Ports {
		all = append(all, p.Device, p.Endpoint)
	}
	for _, u := range s.AllUplinks() {
		all = append(all, u.Device)
	}
	return all
}

func nodeNames(s *status.Status) (all []string) {
	for _, n := range s.Nodes {
		all = append(all, n.Node)
	}
	return all
}

// completeNames registers shell completion for the given flags, with values from the running agent.
func completeNames(cmd *cobra.Command, runDir *string, flags map[string]names) {
	for flag, list := range flags {
		err := cmd.RegisterFlagCompletionFunc(flag, func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
			s, err := control.Status(cmd.Context(), *runDir)
			if err != nil {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return list(&s), cobra.ShellCompDirectiveNoFileComp
		})
		if err != nil {
			panic(err) // a programming error: completion was requested for a flag that does not exist
		}
	}
}

// suggestName returns a "did you mean" suffix for an error about an unknown name. It returns "" if the agent
// knows the name or has no similar name.
func suggestName(ctx context.Context, runDir, name string, list names) string {
	s, err := control.Status(ctx, runDir)
	if err != nil || slices.Contains(list(&s), name) {
		return ""
	}
	return cli.DidYouMean("", name, list(&s))
}
