// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"picot.dev/picot/agent"
	"picot.dev/picot/agent/settings"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller"
)

func cleanupCommand() *cobra.Command {
	c := settings.Default()
	dryRun, cluster := false, false
	cmd := &cobra.Command{
		Use:   "cleanup",
		Short: "Remove everything that a stopped agent left behind",
		Long: `Remove everything that the agent of this node left in this network namespace, and
nothing else: XDP programs and their pins, routes and rules, managed neighbour entries,
the VLAN devices of external ports, the guard of the UDP port, the node's private key, and
the control socket.
Workload devices are set down, and then get back the settings that they had before picot.
If the agent had one of the flags below, pass the same value here. The flows and bindings
of the OVN gateway stay: "picot-gateway cleanup" removes them.

With --cluster remove instead what all agents left in the API server: bindings, picot's
finalizers and the nodes' Leases. Run it once, from anywhere, after the agents and the
controller are deleted and before the CRDs are: NetworkEndpoints with a finalizer keep
their namespaces and the CRD from being deleted.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			verb := "removed"
			if dryRun {
				verb = "would remove"
			}
			say := func(what string) { fmt.Fprintln(cmd.OutOrStdout(), verb, what) }
			if cluster || cmd.Flags().Changed("kubeconfig") || c.InCluster {
				return cleanCluster(cmd, &c.Config, cluster, dryRun, say)
			}
			return agent.Cleanup(c.Config, dryRun, say)
		},
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only list what would be removed")
	cmd.Flags().BoolVar(&cluster, "cluster", false, "remove what the agents left in the API server, nothing of this node")
	cmd.Flags().StringVar(&c.Kubeconfig, "kubeconfig", "", "with --cluster: an administrator's kubeconfig `FILE`")
	cmd.Flags().BoolVar(&c.InCluster, "in-cluster", false, "with --cluster: the API server of the cluster this pod runs in")
	cmd.Flags().StringVar(&c.Namespace, "namespace", v1alpha1.SystemNamespace, "with --cluster: the `NAMESPACE` in which picot was installed")
	addLocationFlags(cmd, c, "state-dir")
	return cmd
}

// cleanCluster removes the objects and finalizers that agents left in the API server, and prints the objects
// that remain.
func cleanCluster(cmd *cobra.Command, c *agent.Config, cluster, dryRun bool, report func(string)) error {
	if !cluster || (c.Kubeconfig == "") != c.InCluster {
		return errors.New("use --cluster together with either --kubeconfig FILE or --in-cluster")
	}
	var useless error
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if !slices.Contains([]string{"cluster", "kubeconfig", "in-cluster", "namespace", "dry-run"}, f.Name) {
			useless = errors.Join(useless, fmt.Errorf("--%s applies only to a node: leave it out with --cluster, and run picot cleanup on the node", f.Name))
		}
	})
	if useless != nil {
		return useless
	}
	config, err := client.Config(c.Kubeconfig)
	if err != nil {
		return err
	}
	stays := false
	err = controller.Uninstall(cmd.Context(), config, c.Namespace, dryRun, report, func(what string) {
		stays = true
		fmt.Fprintln(cmd.OutOrStdout(), "left", what)
	})
	if err == nil && stays {
		fmt.Fprintln(cmd.OutOrStdout(), "to remove these too, delete picot's CRDs: kubectl delete -f data.yaml")
	}
	return err
}
