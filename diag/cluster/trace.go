// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/agent/trace"
	"picot.dev/picot/internal/cli"
	"picot.dev/picot/k8s/api/v1alpha1"
)

func traceCommand(o *options) *cobra.Command {
	var verbose bool
	var network string
	cmd := &cobra.Command{
		Use:   "trace POD POD|ADDRESS [-- ARGUMENT...]",
		Short: "Explain what picot would do with a packet from one pod to another, on both nodes",
		Long: `Explain what picot would do with a packet from a pod to another one, first on the sender's node,
then on the receiver's. The result also uses the path of the reply, the agents' probes and the
frames that were really dropped. Nothing is sent. Arguments behind -- go to picot trace, such as
-- --proto tcp --dport 443 or -- --size 1500.`,
		Example: `  kubectl picot trace web-0 db-0
  kubectl picot trace web-0 fd00:10::b --network red -- --proto tcp --dport 443`,
		Args: cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := connect(cmd.Context(), o)
			if err != nil {
				return err
			}
			from, to, err := c.path(cmd.Context(), args[0], args[1], network)
			if err != nil {
				return err
			}
			return c.trace(cmd, from, to, args[2:], verbose || slices.Contains(args, "-v"))
		},
	}
	cmd.Flags().StringVar(&network, "network", "", "`name` of the network (default: the first that both pods have)")
	cmd.Flags().BoolVarP(&verbose, "verbose", "v", false, "also print the whole trace of each node")
	return cmd
}

// endpointIn returns a pod's endpoint in the named network. The name may be empty if the pod has only one
// endpoint.
func (c *cluster) endpointIn(ctx context.Context, pod, network string) (e v1alpha1.NetworkEndpoint, err error) {
	all, err := c.endpointsOf(ctx, pod)
	if err != nil {
		return e, err
	}
	in := slices.DeleteFunc(slices.Clone(all), func(e v1alpha1.NetworkEndpoint) bool { return network != "" && string(e.Spec.Network) != network })
	if len(in) == 1 {
		return in[0], nil
	}
	var networks []string
	for _, e := range all {
		networks = append(networks, string(e.Spec.Network))
	}
	return e, fmt.Errorf("pod %s is in the networks %s: choose one with --network", pod, strings.Join(networks, ", "))
}

// path chooses the two ends of a trace: an endpoint of the sending pod, and a destination IP address. The
// target is an IP address or a pod name. For a pod name, path picks a network that both pods are in.
func (c *cluster) path(ctx context.Context, pod, target, network string) (from v1alpha1.NetworkEndpoint, to string, err error) {
	if _, err := netip.ParseAddr(target); err == nil {
		from, err = c.endpointIn(ctx, pod, network)
		return from, target, err
	}
	of, err := c.endpointsOf(ctx, pod)
	if err != nil {
		return from, "", err
	}
	others, err := c.endpointsOf(ctx, target)
	if err != nil {
		return from, "", err
	}
	for _, e := range of {
		for _, x := range others {
			same := x.Spec.Network == e.Spec.Network && (network == "" || string(e.Spec.Network) == network)
			if same && len(x.Spec.Addresses) > 0 {
				return e, string(x.Spec.Addresses[0]), nil
			}
		}
	}
	return from, "", fmt.Errorf("pods %s and %s have no network in common in which %s has an address: "+
		"if a router joins their networks, give the address instead of the pod's name (kubectl get nep)", pod, target, target)
}

// endpointsOf returns the endpoints of a pod, given as NAME or NAMESPACE/NAME.
func (c *cluster) endpointsOf(ctx context.Context, pod string) ([]v1alpha1.NetworkEndpoint, error) {
	namespace, name, ok := strings.Cut(pod, "/")
	if !ok {
		namespace, name = c.namespace, pod
	}
	list, err := c.api.Endpoints(namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list NetworkEndpoints: %w", err)
	}
	of := slices.DeleteFunc(list.Items, func(e v1alpha1.NetworkEndpoint) bool { return !belongsTo(e, name) })
	if len(of) == 0 {
		p, err := c.core.Pods(namespace).Get(ctx, name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			return nil, fmt.Errorf("pod %s/%s does not exist: check its name and --namespace, "+
				"and write a pod as NAME or NAMESPACE/NAME", namespace, name)
		}
		if found := waitingPod(p, c.sandboxFailures(ctx, namespace)[string(p.UID)]); len(found) > 0 {
			return nil, found[0]
		}
		return nil, fmt.Errorf("pod %s/%s has no NetworkEndpoint: check its annotations, and kubectl describe pod", namespace, name)
	}
	return of, nil
}

// belongsTo reports whether the named pod owns the endpoint.
func belongsTo(e v1alpha1.NetworkEndpoint, pod string) bool {
	return slices.ContainsFunc(e.OwnerReferences, func(r metav1.OwnerReference) bool { return r.Kind == "Pod" && r.Name == pod })
}

// trace prints what would happen to a packet. If only the sender's node answers, trace prints that node's part
// and returns the error.
func (c *cluster) trace(cmd *cobra.Command, from v1alpha1.NetworkEndpoint, to string, extra []string, verbose bool) error {
	results, err := c.follow(cmd.Context(), from, to, extra...)
	if len(results) == 0 {
		return err
	}
	answer := []string{"unknown, because the receiver's node could not trace the packet"}
	if err == nil {
		answer = c.journeyOf(cmd.Context(), from, results).result()
	} else {
		answer = append(answer, results[0].Faults...)
	}
	return errors.Join(printTrace(cmd.OutOrStdout(), answer, results, verbose), err)
}

// printTrace prints the answer, and then each node on the packet's path with the rules that let it pass. If verbose is true, the
// whole trace of each node follows.
func printTrace(w io.Writer, answer []string, results []trace.Result, verbose bool) error {
	var rows cli.Rows
	label := "result:"
	for _, line := range answer {
		rows.Add(label, "%s", line)
		label = ""
	}
	if slices.ContainsFunc(results, func(r trace.Result) bool { return len(r.Copies) > 1 }) {
		rows.Add("note:", "the trace follows only one copy; members on other nodes may still refuse theirs")
	}
	rows.Add("frame:", "%s", results[0].Frame.Text)
	label = "path:"
	for _, r := range results {
		step := strings.TrimSpace(r.Verdict + " " + r.Reason)
		if r.Out != nil && r.Reason == "" {
			step += ", sent on " + r.Out.Where()
		}
		rows.Add(label, "%s: %s", r.Node, step)
		label = ""
		for _, line := range r.CopyLines() {
			rows.Add("", "copy %s", line)
		}
		for _, d := range r.Rules {
			if d.Allowed {
				rows.Add("", "%s: %s", d.Layer, d.Text)
			}
		}
	}
	if err := rows.Print(w, verbose); err != nil || !verbose {
		return err
	}
	for _, r := range results {
		fmt.Fprintf(w, "\n== %s\n", r.Node)
		if err := trace.Print(w, &r, true); err != nil {
			return err
		}
	}
	return nil
}

// follow traces a packet on the sender's node. If that node would forward the packet to another node, follow
// also traces the packet on the receiving node.
func (c *cluster) follow(ctx context.Context, from v1alpha1.NetworkEndpoint, to string, extra ...string) ([]trace.Result, error) {
	r, err := c.traceOn(ctx, from.Spec.NodeName, append([]string{"--in", from.Namespace + "/" + from.Name, "--dst", to}, extra...)...)
	if err != nil {
		return nil, err
	}
	results := []trace.Result{r}
	if r.Verdict != "remote" || r.Out == nil {
		return results, nil
	}
	uplink := r.Out.Device // the uplink of the UDP transport has the same name on every node
	if r.Out.UDP == nil {
		uplink, err = c.uplink(ctx, r.Out.Node)
		if err != nil {
			return results, fmt.Errorf("node %s: %w", r.Out.Node, err)
		}
	}
	args := []string{
		"--in", uplink, "--from-node", from.Spec.NodeName, "--network", string(from.Spec.Network),
		"--segment", fmt.Sprint(r.In.Segment), "--frame", r.Out.InnerHex(),
	}
	if slices.Contains(extra, "--reply") {
		args = append(args, "--reply")
	}
	there, err := c.traceOn(ctx, r.Out.Node, args...)
	if err != nil {
		return results, err
	}
	return append(results, there), nil
}

// traceOn runs picot trace on a node.
func (c *cluster) traceOn(ctx context.Context, node string, args ...string) (trace.Result, error) {
	r, err := ask[trace.Result](ctx, c, node, append([]string{"trace", "-o", "json"}, args...)...)
	if err != nil {
		return r, fmt.Errorf("node %s: %w", node, err)
	}
	return r, nil
}

// uplink returns the name of one of the node's uplinks that is up.
func (c *cluster) uplink(ctx context.Context, node string) (string, error) {
	s, err := c.statusOf(ctx, node)
	if err != nil {
		return "", err
	}
	for _, u := range s.Uplinks {
		if u.Up {
			return u.Device, nil
		}
	}
	return "", errors.New("no uplink is up")
}

func pcapCommand(o *options) *cobra.Command {
	var network string
	cmd := &cobra.Command{
		Use:   "pcap POD [-- ARGUMENT...]",
		Short: "Capture a pod's frames with their verdicts, as pcapng on standard output",
		Long: `Capture the frames of a pod from the agent of its node, as pcapng, each with its verdict as a
comment. Arguments behind -- go to picot pcap, such as -- --dropped --count 100.`,
		Example: `  kubectl picot pcap web-0 | wireshark -k -i -`,
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if f, ok := cmd.OutOrStdout().(*os.File); ok && term.IsTerminal(int(f.Fd())) {
				return errors.New("standard output is a terminal: write to a file, or into wireshark -k -i -")
			}
			c, err := connect(cmd.Context(), o)
			if err != nil {
				return err
			}
			e, err := c.endpointIn(cmd.Context(), args[0], network)
			if err != nil {
				return err
			}
			a, err := c.agentOn(e.Spec.NodeName)
			if err != nil {
				return err
			}
			return c.stream(cmd.Context(), a, cmd.OutOrStdout(), cmd.ErrOrStderr(), append([]string{"pcap", "--port", e.Namespace + "/" + e.Name}, args[1:]...)...)
		},
	}
	cmd.Flags().StringVar(&network, "network", "", "`name` of the network, if the pod has several")
	return cmd
}
