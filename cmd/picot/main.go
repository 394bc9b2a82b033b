// SPDX-License-Identifier: Apache-2.0

// Command picot carries Kubernetes L2 networks between nodes without flooding. It runs the node agent and the
// tools that inspect a node. "picot help" lists its commands.
package main

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"picot.dev/picot/agent/lifecycle/supervise"
	"picot.dev/picot/diag/flags"
	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/goruntime"
)

//go:generate go test -run TestCommandLineReference|TestJSONReference|TestChartKnowsEverySetting|TestValuesReference -update

func main() {
	goruntime.LimitProcs()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := 0
	switch err := root().ExecuteContext(ctx); {
	case errors.Is(err, flags.ErrDropped):
		code = flags.DroppedStatus
	case errors.Is(err, supervise.ErrPrinted):
		code = 1
	case err != nil:
		cli.PrintError(os.Stderr, "picot", err)
		code = 1
	}
	stop()
	os.Exit(code)
}

func root() *cobra.Command {
	c := &cobra.Command{
		Use:           "picot",
		Short:         "Kubernetes L2 networks over AF_XDP and SRv6, without flooding",
		SilenceUsage:  true,
		SilenceErrors: true,
		Version:       readVersion().String(),
	}
	c.SetVersionTemplate("picot {{.Version}}\n")
	c.AddCommand(agentCommand(), cleanupCommand(), cniCommand(), doctorCommand(), keyCommand(), measureCommand(), mountCommand(), observeCommand(), pageCommand(), pcapCommand(), reachCommand(), routerCommand(), showCommand(), statusCommand(), topCommand(), traceCommand(), versionCommand())
	cli.Suggest(c)
	cli.CheckFlags(c)
	cli.EscapeOutput(c)
	return c
}
