// SPDX-License-Identifier: Apache-2.0

// Command picot-lab runs a small picot cluster in network namespaces on this machine: "picot-lab demo".
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"picot.dev/picot/cmd/picot-lab/command"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := command.New().ExecuteContext(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "picot-lab:", err)
		os.Exit(1)
	}
}
