// SPDX-License-Identifier: Apache-2.0

package main

import (
	"crypto/rand"
	"strings"

	"github.com/spf13/cobra"

	"picot.dev/picot/agent/capture"
	"picot.dev/picot/diag/flags"
	"picot.dev/picot/diag/stream"
	"picot.dev/picot/internal/cli"
)

func pcapCommand() *cobra.Command {
	var runDir, file string
	var port, network string
	var c flags.Capture
	cmd := &cobra.Command{
		Use:   "pcap",
		Short: "Capture frames of the running agent, each with its verdict",
		Long: `Capture this node's frames as pcapng. Each frame has a comment with its verdict:

  verdict=dropped reason=spoofed_ip port=v-a endpoint=default/a network=red

A forwarded frame has the verdict "local" if it went to a port of this node, and "remote" if it went
to another node. Both match --verdict forwarded. The frames that picot itself sends, such as ARP
replies, have the verdict "generated", and match --verdict answered.

With --port, the capture shows both directions as that device sees them, and its dropped frames.
Without --port it shows each frame that the node receives, and no generated ones. A workload's
frame has its SRv6 header only in the capture of an uplink. A long TCP or UDP packet that was left
to segmentation offload is one record, as with tcpdump, except at a port that gets it in segments.

A frame must match all given filters. One capture runs at a time, and ends when its reader does.
Capturing never blocks forwarding: frames that the reader is too slow for are counted as missed. So are
dropped packets of which picot has no frame, such as datagrams of the UDP transport that it cannot decrypt.

  picot pcap | wireshark -k -i -
  picot pcap --dropped --port v-a --duration 10s -w drops.pcapng
  picot pcap --protocol tcp --l4-port 443 --snaplen 128 -w https.pcapng

Drop reasons (see docs/reference/drop-reasons.md): ` + strings.Join(capture.Reasons(), ", "),
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := flags.CheckCapture(cmd, file); err != nil {
				return err
			}
			r := capture.Request{
				ID: rand.Text(), Port: port, Network: network, Filter: c.Filter,
				Snaplen: c.Snaplen, Count: c.Count, Duration: c.Duration,
			}
			if err := r.Check(); err != nil {
				return err
			}
			return stream.Capture(cmd.Context(), r, runDir, file, cli.Unescaped(cmd.OutOrStdout()), cmd.ErrOrStderr())
		},
	}
	f := cmd.Flags()
	addRunDirFlag(f, &runDir)
	f.StringVar(&port, "port", "", "only frames from or to this port, by device or endpoint (NAMESPACE/NAME), or uplink; the uplink of the UDP transport is \"udp\"")
	f.StringVar(&network, "network", "", "only frames of this network")
	cli.RefuseRepeats(f, "port", "network")
	c.AddFlags(f)
	flags.AddCaptureFile(f, &file)
	addHeartbeatsFlag(cmd)
	completeNames(cmd, &runDir, map[string]names{"port": portNames, "network": networkNames})
	return cmd
}
