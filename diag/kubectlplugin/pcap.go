// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"picot.dev/picot/diag/flags"
	"picot.dev/picot/internal/cli"
	"picot.dev/picot/k8s/api/v1alpha1"
)

func pcapCommand(o *options) *cobra.Command {
	var network, file string
	passed := pflag.NewFlagSet("pcap", pflag.ContinueOnError)
	var asked flags.Capture
	asked.AddFlags(passed)
	cmd := &cobra.Command{
		Use:   "pcap POD",
		Short: "Capture a pod's frames with their verdicts, as pcapng",
		Long: `Capture the frames of a pod from the agent of its node, as pcapng, each with its verdict as a
comment. The capture shows both directions as the pod sees them, and its dropped frames.

POD can also be written as for trace, such as vm/guest or the name of a NetworkEndpoint.
A frame must match all given filters. docs/reference/drop-reasons.md lists the values of --reason.`,
		Example: `  kubectl picot pcap web-0 | wireshark -k -i -
  kubectl picot pcap web-0 --dropped --count 100 -w drops.pcapng
  kubectl picot pcap web-0 --protocol tcp --l4-port 443 -w https.pcapng`,
		Args:              pcapArguments,
		ValidArgsFunction: o.completeArguments(1, workloads),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := flags.CheckCapture(cmd, file); err != nil {
				return err
			}
			if err := asked.Filter.Normalize(); err != nil {
				return err
			}
			c, err := connect(cmd.Context(), o)
			if err != nil {
				return err
			}
			e, err := c.endpointToCapture(cmd, args[0], network)
			if err != nil {
				return err
			}
			if file == "" || file == "-" {
				return c.capture(cmd, cli.Unescaped(cmd.OutOrStdout()), &e, flags.Args(passed))
			}
			out, err := os.Create(file)
			if err != nil {
				return fmt.Errorf("--write: %w", err)
			}
			err = c.capture(cmd, out, &e, flags.Args(passed))
			return errors.Join(err, out.Close())
		},
	}
	f := cmd.Flags()
	f.AddFlagSet(passed)
	flags.AddCaptureFile(f, &file)
	f.StringVar(&network, "network", "", "`name` of the network, if the pod has several")
	cli.RefuseRepeats(f, "network")
	return cmd
}

func pcapArguments(_ *cobra.Command, args []string) error {
	if len(args) == 1 {
		return nil
	}
	return errors.New("name one pod, as in kubectl picot pcap web-0 --dropped")
}

// endpointToCapture returns the endpoint of a pod in the network. For another workload it prints which pod it chose.
func (c *cluster) endpointToCapture(cmd *cobra.Command, pod, network string) (v1alpha1.NetworkEndpoint, error) {
	w, err := c.findWorkload(cmd.Context(), pod)
	if err != nil {
		return v1alpha1.NetworkEndpoint{}, err
	}
	e, err := w.endpointIn(network)
	if err == nil && w.kind.name != "Pod" && !w.kind.isEndpoint() {
		fmt.Fprintln(cmd.ErrOrStderr(), "capturing", w.describe(&e))
	}
	return e, err
}

// capture runs picot pcap with the filters on the endpoint's node, until the capture or the command's context ends.
func (c *cluster) capture(cmd *cobra.Command, out io.Writer, e *v1alpha1.NetworkEndpoint, filters []string) error {
	a, err := c.agentOn(e.Spec.NodeName)
	if err != nil {
		return err
	}
	command := append([]string{"pcap", "--port", e.Namespace + "/" + e.Name}, filters...)
	err = c.streamWatched(cmd.Context(), a, out, cmd.ErrOrStderr(), command...)
	if errors.Is(err, context.Canceled) {
		return nil // Ctrl-C is the usual end of a capture
	}
	return err
}
