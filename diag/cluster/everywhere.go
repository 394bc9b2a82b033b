// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// everywhereCommand returns a command that runs "picot NAME" in every agent pod and passes its arguments on
// unchanged.
func everywhereCommand(o *options, name, short string) *cobra.Command {
	var nodes []string
	cmd := &cobra.Command{
		Use: name + " [--nodes NODE,...] [-- ARGUMENT...]", Short: short,
		RunE: func(cmd *cobra.Command, args []string) error {
			if slices.ContainsFunc(args, func(a string) bool { return strings.HasPrefix(a, "--watch") }) {
				return errors.New("--watch works on a node only: run watch kubectl picot instead")
			}
			c, err := connect(cmd.Context(), o)
			if err != nil {
				return err
			}
			if c, err = c.only(nodes); err != nil {
				return err
			}
			return printAnswers(cmd.OutOrStdout(), c.everywhere(cmd.Context(), append([]string{name}, args...)...))
		},
	}
	cmd.Flags().StringSliceVar(&nodes, "nodes", nil, "only these `nodes`")
	return cmd
}

// printAnswers prints each node's output below the node's name.
func printAnswers(w io.Writer, answers []answer) (err error) {
	for _, a := range answers {
		fmt.Fprintf(w, "== %s\n%s", a.node, a.out)
		if a.err != nil {
			fmt.Fprintf(w, "error: %v\n", a.err)
			err = ErrReported
		}
	}
	return err
}

func ipamCommand(o *options) *cobra.Command {
	const tries = 5
	cmd := &cobra.Command{Use: "ipam", Short: "Check the addresses that are allocated in the cluster", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	cmd.AddCommand(&cobra.Command{
		Use: "check [-- ARGUMENT...]", Short: "Find leaked addresses, addresses in use twice, and addresses outside the network",
		Long: `Run picot ipam check in the pod of one agent. Arguments behind -- go to it, such as -- -o json. The
exit status is 0 if nothing fails, 1 otherwise.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := connect(cmd.Context(), o)
			if err != nil {
				return err
			}
			var out []byte
			slices.SortStableFunc(c.agents, func(a, b agent) int { return strings.Compare(a.problem, b.problem) })
			// Run "picot ipam check" on several agents until one answers. An agent's pod can appear to be
			// running although its node is dead.
			for _, a := range c.agents[:min(len(c.agents), tries)] {
				if out, err = c.run(cmd.Context(), a, append([]string{"ipam", "check", "--in-cluster"}, args...)...); len(out) > 0 {
					break
				}
			}
			_, werr := cmd.OutOrStdout().Write(out)
			return errors.Join(err, werr)
		},
	})
	return cmd
}
