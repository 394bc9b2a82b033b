// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"fmt"
	"net/netip"

	"github.com/spf13/cobra"

	"picot.dev/picot/diag/reach"
	"picot.dev/picot/internal/control/status"
)

// reachCommand returns the hidden command that runs in the pods of "kubectl picot connectivity test".
func reachCommand() *cobra.Command {
	var isolated []string
	cmd := &cobra.Command{
		Use: "reach [ADDRESS...]", Hidden: true,
		Short: "Check addresses of pods that run this command without one",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args)+len(isolated) == 0 {
				return reach.Serve(cmd.Context())
			}
			results := []status.Reach{}
			for i, s := range append(args, isolated...) {
				a, err := netip.ParseAddr(s)
				if err != nil {
					return fmt.Errorf("address %q: %w", s, err)
				}
				if i < len(args) {
					results = append(results, reach.Try(cmd.Context(), a)...)
				} else {
					results = append(results, reach.Isolated(cmd.Context(), a))
				}
			}
			return json.NewEncoder(cmd.OutOrStdout()).Encode(results)
		},
	}
	cmd.Flags().StringSliceVar(&isolated, "isolated", nil, "addresses at which nothing may answer")
	return cmd
}
