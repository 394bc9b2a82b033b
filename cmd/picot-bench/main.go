// SPDX-License-Identifier: Apache-2.0

// Command picot-bench benchmarks picot and comparable forwarders on this machine. It is a separate program,
// so that the agent's binary contains neither those forwarders nor the traffic generators.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"picot.dev/picot/cmd/picot-bench/command"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := command.New().ExecuteContext(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "picot-bench:", err)
		os.Exit(1)
	}
}
