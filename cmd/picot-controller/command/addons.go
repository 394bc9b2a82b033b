// SPDX-License-Identifier: Apache-2.0

package command

import (
	"context"
	"crypto/rand"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/finding/publish"
	"picot.dev/picot/internal/goruntime"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller/addon"
	"picot.dev/picot/k8s/controller/election"
	dnsnames "picot.dev/picot/k8s/controller/names"
	"picot.dev/picot/k8s/controller/nat"
	"picot.dev/picot/k8s/lease"
)

// namesCommand returns "picot-controller names", which stores its flags in c.
func namesCommand(c *controllerFlags) *cobra.Command {
	return addonCommand(c, dnsnames.Controller(), &cobra.Command{
		Use:   "names",
		Short: "Write the EndpointSlices of Services that name a Network, until SIGTERM",
		Long: `Write the EndpointSlices of the headless Services that have the annotation picot.dev/network, until
SIGTERM or SIGINT. One replica is active, and the others stand by. It needs the service account picot-names.`,
	})
}

// natCommand returns "picot-controller nat", which stores its flags in c.
func natCommand(c *controllerFlags) *cobra.Command {
	return addonCommand(c, nat.Controller(os.Getenv("KUBERNETES_SERVICE_HOST")), &cobra.Command{
		Use:   "nat",
		Short: "Run the routers of the Networks that have spec.nat, until SIGTERM",
		Long: `Keep a ReplicaSet of routers in the namespace picot-nat for each Network that has spec.nat, and write the
Network's condition NATReady, until SIGTERM or SIGINT. One replica is active, and the others stand by. It
needs the service account picot-nat. Running routers work without it.`,
	})
}

// addonCommand completes the command of an optional controller.
func addonCommand(c *controllerFlags, controller addon.Controller, cmd *cobra.Command) *cobra.Command {
	cmd.Args = cobra.NoArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return c.runAddon(cmd.Context(), cmd.Name(), controller) }
	for _, name := range []string{"kubeconfig", "in-cluster", "namespace", "node-name", "log-level", "log-format"} {
		cmd.Flags().AddFlag(c.all.Lookup(name))
	}
	return cmd
}

func (c *controllerFlags) runAddon(ctx context.Context, command string, controller addon.Controller) error {
	o, err := c.options()
	if err != nil {
		return err
	}
	api, err := client.New(o.Config)
	if err != nil {
		return err
	}
	go goruntime.ReduceMemory()
	elector, err := election.New(election.Options{
		Client: api, Namespace: o.Namespace, Name: controller.Name, Identity: o.Node + "/" + rand.Text(), Times: lease.DefaultTimes(), Log: o.Log,
	})
	if err != nil {
		return err
	}
	replica := addon.New(controller, addon.Options{Client: api, Node: o.Node, Namespace: o.Namespace, Log: o.Log}, elector)
	o.Log.Info(command+" controller started", "node", o.Node, "version", cli.ReadVersion().String())
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		replica.Run(ctx)
		return nil
	})
	group.Go(func() error { return serveReadiness(ctx, c.runDir, publish.Readiness(replica.Findings)) })
	return group.Wait()
}
