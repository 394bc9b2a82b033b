// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"io"
	"log/slog"

	"github.com/spf13/cobra"

	"picot.dev/picot/k8s/router"
)

func routerCommand() *cobra.Command {
	var ports []string
	var config string
	var prepare bool
	var frame []byte
	cmd := &cobra.Command{
		Use:   "router",
		Short: "Make this pod a router from a network to the cluster, or between networks",
		Long: `Make this pod a router. With one network, it masquerades the network's members
behind the pod's address on eth0. With several networks, it forwards between them,
and nothing to or from eth0.

With --config, the members reach only public addresses, and port 53 of the name
servers in /etc/resolv.conf. The routers of a Network's spec.nat run like this. The
directory must contain four files, which the router reads again when they change:

  deny      prefixes that no member may reach
  allow     prefixes that members may reach, unless deny contains them
  cluster   the cluster's public prefixes, which only allow makes reachable
  ipv6      true if members may reach public IPv6 addresses, or false

A list has up to 100,000 prefixes, separated by white space. The router is closed
until all files are valid, and afterwards keeps its last valid rules. A change does
not end existing connections.

The pod needs the annotation picot.dev/router: "true" and the capability NET_ADMIN.
TCP port 9417 accepts connections while the router could take over, which means that
its node checks it as a next hop. After SIGTERM a standby takes over, and the router
exits 4 s later. See docs/guides/router.md.`,
		Example: "  picot router --forward 2222=10.30.0.9:22 --forward 53/udp=[fd00:300::9]:53",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if cmd.Flags().Changed("trace") {
				return traceRouter(cmd.OutOrStdout(), frame)
			}
			forwards := make([]router.Forward, len(ports))
			for i, text := range ports {
				forwards[i], err = router.ParseForward(text)
				if err != nil {
					return err
				}
			}
			if prepare {
				if err := router.Prepare(); err != nil {
					return err
				}
			}
			r, err := router.New(forwards)
			if err == nil && cmd.Flags().Changed("config") {
				err = r.UseConfig(config, "/etc/resolv.conf")
			}
			if err != nil {
				return err
			}
			return r.Run(cmd.Context(), slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil)))
		},
	}
	cmd.Flags().StringArrayVar(&ports, "forward", nil, "forward a port of the pod's cluster address to a member, as `PORT[/udp|/sctp]=ADDRESS:PORT`; can be repeated")
	cmd.Flags().StringVar(&config, "config", "", "filter the members' destinations by the files in this `DIRECTORY`; requires a pod with one network")
	cmd.Flags().BoolVar(&prepare, "prepare", false, "switch forwarding on, as the CNI plugin does in a pod; for a network namespace that you made for the router")
	cmd.Flags().BytesHexVar(&frame, "trace", nil, "for kubectl picot trace: print how the running router would handle this frame, and exit")
	cmd.Flags().Lookup("trace").Hidden = true
	cmd.MarkFlagsMutuallyExclusive("config", "forward")
	cmd.MarkFlagsMutuallyExclusive("trace", "forward")
	cmd.MarkFlagsMutuallyExclusive("trace", "prepare")
	return cmd
}

// traceRouter prints, as JSON, how the router of this network namespace would handle a frame.
func traceRouter(w io.Writer, frame []byte) error {
	r, err := router.New(nil)
	if err != nil {
		return err
	}
	step, err := r.Trace(frame)
	if err != nil {
		return err
	}
	return json.NewEncoder(w).Encode(step)
}
