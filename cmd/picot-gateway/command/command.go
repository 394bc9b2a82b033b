// SPDX-License-Identifier: Apache-2.0

// Package command is the command line of picot-gateway. It is separate from package main so that the
// generator of docs/reference/cli.md can import it.
package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/url"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"picot.dev/picot/gateway"
	"picot.dev/picot/gateway/daemon"
	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control"
)

// New returns the root command.
func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "picot-gateway",
		Short: "Run the OVN gateway of this node until SIGTERM",
		Long: `Run the OVN gateway of this node until SIGTERM or SIGINT. It stops Open vSwitch from copying
external ARP and NDP packets to the gateway routers of all OVN networks; see docs/guides/ovn-gateway.md.
It is independent of the agent, and unrelated to spec.gateway, the router of a picot Network.

If another OVN gateway runs with the same --run-dir, this one waits until the other one ends.
When it ends, it restores flooding and removes its static bindings, unless another one is
waiting to continue. After SIGKILL, "picot-gateway cleanup" removes what is left.`,
		SilenceUsage:  true,
		SilenceErrors: true,
		Version:       cli.ReadVersion().String(),
	}
	cmd.SetVersionTemplate("picot-gateway {{.Version}}\n")
	g := addGatewayFlags(cmd.PersistentFlags())
	var level slog.Level
	f := cmd.Flags()
	f.StringVar(&g.config.Manifests, "manifests", "", "`DIR` with manifests of the Nodes and UplinkStates (instead of an API server)")
	f.StringVar(&g.config.Kubeconfig, "kubeconfig", "", "kubeconfig `FILE` of the API server to read Nodes and UplinkStates from")
	f.BoolVar(&g.config.InCluster, "in-cluster", false, "read Nodes and UplinkStates from the API server of the cluster that this pod runs in")
	f.StringVar(&g.config.MetricsAddr, "metrics-addr", "", "`ADDR:PORT` to serve Prometheus metrics on (default: none)")
	f.TextVar(&level, "log-level", level, "`LEVEL` of the log: debug, info, warn or error")
	format := f.String("log-format", "text", "log format: text or json")
	cli.SetLogChoices(f)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, err := g.parse()
		if err != nil {
			return err
		}
		c.Log, err = cli.NewLog(*format, level)
		if err != nil {
			return err
		}
		if err := c.Validate(); err != nil {
			return err
		}
		signal.Ignore(syscall.SIGPIPE, syscall.SIGHUP)
		if c.InCluster {
			c.ProbeDir = control.PodRunDir
		}
		return daemon.Run(cmd.Context(), c)
	}
	cmd.AddCommand(cleanupCommand(g), flowsCommand(g))
	cli.Suggest(cmd)
	cli.EscapeOutput(cmd)
	return cmd
}

func cleanupCommand(g *gatewayFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cleanup",
		Short: "Remove the flows and bindings that a stopped OVN gateway left behind",
		Long: `Remove the flows and MAC bindings that the OVN gateway of this node wrote. Give the same node
name, directories and databases as to picot-gateway. Its other settings are only checked. If a
database is down, the command cleans the rest and names that database.

If another program suppresses flooding on a bridge, the bindings of that bridge stay, because the
program may rely on them. The command prints how many bindings it left.`,
		Args: cobra.NoArgs,
	}
	dryRun := cmd.Flags().Bool("dry-run", false, "only list what would be removed")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, err := g.parse()
		if err != nil {
			return err
		}
		c.Log = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
		if err := daemon.Cleanup(cmd.Context(), c, *dryRun); err != nil {
			return err
		}
		verb := "removed"
		if *dryRun {
			verb = "would remove"
		}
		fmt.Fprintln(cmd.OutOrStdout(), verb, "the OVN gateway's flows and MAC bindings of node", c.Node)
		return nil
	}
	return cmd
}

// explainTimeout limits how long "picot-gateway flows" waits for the Open vSwitch and OVN databases.
const explainTimeout = 30 * time.Second

// hasSettings reports whether the user has given a subcommand settings that a running OVN gateway would not apply.
func hasSettings(cmd *cobra.Command) (found bool) {
	cmd.InheritedFlags().VisitAll(func(f *pflag.Flag) { found = found || (f.Changed && f.Name != "run-dir") })
	return found
}

func flowsCommand(g *gatewayFlags) *cobra.Command {
	var bridge string
	cmd := &cobra.Command{
		Use:   "flows --bridge BRIDGE",
		Short: "Print the flows that the OVN gateway would install on a bridge",
		Long: `Print the flows that the OVN gateway would install on a bridge, without installing them.

The flows come from the running OVN gateway. If none answers, or you give a flag of
picot-gateway other than --run-dir, this command reads the databases itself.`,
		Args: cobra.NoArgs,
	}
	cmd.Flags().StringVar(&bridge, "bridge", "", "name of the bridge, such as br-ex")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if bridge == "" {
			return errors.New("--bridge: name the bridge, such as br-ex")
		}
		c, err := g.parse()
		if err != nil {
			return err
		}
		if !hasSettings(cmd) {
			body, err := control.Get(cmd.Context(), c.RunDir, "/gateway/openflow?"+url.Values{"bridge": {bridge}}.Encode())
			if err == nil {
				_, err = cmd.OutOrStdout().Write(body)
			}
			if !errors.Is(err, control.ErrNoGateway) {
				return err
			}
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), explainTimeout)
		defer cancel()
		set, err := gateway.Explain(ctx, c.Config, bridge)
		if err != nil {
			return err
		}
		_, err = io.WriteString(cmd.OutOrStdout(), set.String())
		return err
	}
	return cmd
}
