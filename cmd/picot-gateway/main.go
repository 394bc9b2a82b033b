// SPDX-License-Identifier: Apache-2.0

// Command picot-gateway is the OVN gateway of a node. It stops Open vSwitch from copying external ARP and NDP
// packets to the gateway routers of all OVN networks; see docs/guides/ovn-gateway.md.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"picot.dev/picot/cmd/picot-gateway/command"
	"picot.dev/picot/internal/goruntime"
	"picot.dev/picot/internal/usertext"
)

func main() {
	goruntime.LimitProcs()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := command.New().ExecuteContext(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "picot-gateway:", usertext.Lines(err.Error()))
		os.Exit(1)
	}
}
