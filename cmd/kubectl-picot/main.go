// SPDX-License-Identifier: Apache-2.0

// Command kubectl-picot shows picot on a whole cluster. kubectl runs it as "kubectl picot".
package main

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"

	"picot.dev/picot/diag/flags"
	"picot.dev/picot/diag/kubectlplugin"
	"picot.dev/picot/internal/cli"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// Stop catching signals one second after the first signal, so that a second Ctrl-C kills the program. The
	// delay is needed because timeout(1) sends its signal twice, and the repeat must not kill the program.
	context.AfterFunc(ctx, func() { time.AfterFunc(time.Second, stop) })
	cmd := kubectlplugin.Command()
	cmd.SetArgs(kubectlplugin.SpellOutLogLevel(os.Args[1:]))
	err := cmd.ExecuteContext(ctx)
	stop()
	if err == nil {
		return
	}
	if errors.Is(err, flags.ErrDropped) {
		os.Exit(flags.DroppedStatus)
	}
	if !errors.Is(err, kubectlplugin.ErrReported) {
		cli.PrintError(os.Stderr, "kubectl picot", err)
	}
	os.Exit(1)
}
