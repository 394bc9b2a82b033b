// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"picot.dev/picot/agent/trace"
	"picot.dev/picot/diag/flags"
	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

func traceCommand(o *options) *cobra.Command {
	var verbose bool
	var network string
	var output cli.Format
	var r trace.Request
	cmd := &cobra.Command{
		Use:   "trace FROM TO",
		Short: "Explain what picot would do with a packet from one pod to another, on both nodes",
		Long: `Explain what picot would do with a packet from a pod to another one, first on the sender's node,
then on the receiver's. The result also uses the path of the reply, the agents' probes and the
frames that were really dropped. Nothing is sent. The trace follows the packet through picot router
into the next network, and ends at any other router.

FROM and TO are written [NAMESPACE/][KIND/]NAME. The kinds are pod, service, vm, vmi, deployment,
statefulset, daemonset, replicaset, job and networkendpoint, in kubectl's spellings. A name without
a kind is looked up in this order. TO can also be an IP address or a Service's DNS name. The trace
prefers ready pods, and prints which it chose. For a Service it uses the first port, unless you
give one.

With -o json or -o yaml, the field delivered has the answer. The fields path and reply have the
output of picot trace for each node.

The exit status is 1 if the trace itself fails. With --exit-code it is 2 if picot would drop the
packet or its reply, or knows a fault on their path.`,
		Example: `  kubectl picot trace web-0 db-0
  kubectl picot trace deployment/web svc/db --exit-code
  kubectl picot trace vm/guest fd00:10::b --network red --dport 443`,
		Args:              traceArguments,
		ValidArgsFunction: o.completeArguments(2, workloads),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cmp.Or(checkRequest(r, args[1]), flags.CheckTrace(cmd.Flags(), output)); err != nil {
				return err
			}
			c, err := connect(cmd.Context(), o)
			if err != nil {
				return err
			}
			e, err := c.chooseEndpoints(cmd.Context(), args[0], args[1], network, &r)
			if err != nil {
				return err
			}
			return c.trace(cmd, e, flagsOf(&r), output, verbose)
		},
	}
	f := cmd.Flags()
	flags.AddTrace(f, &r, &verbose)
	addLogLevel(f, "") // -v means --verbose here, as in picot trace; see SpellOutLogLevel
	cli.AddOutputFlag(f, &output, cli.Table)
	f.StringVar(&network, "network", "", "`name` of the sender's network (default: the first that both pods have)")
	return cmd
}

func traceArguments(_ *cobra.Command, args []string) error {
	if len(args) == 2 {
		return nil
	}
	return errors.New("name a sender and a receiver, as in kubectl picot trace deployment/web svc/db")
}

// checkRequest returns an error for mistakes in the flags and in the target's address.
func checkRequest(r trace.Request, target string) error {
	// The two endpoints are not chosen yet.
	r.In = "namespace/sender"
	r.Dst = "namespace/receiver"
	if looksLikeAddress(target) {
		if _, err := netip.ParseAddr(target); err != nil {
			return model.Fault{
				Cause:  fmt.Sprintf("%q is not an IP address", target),
				Remedy: "write it like 10.0.0.5 or fd00:10::5, and give a port with --dport",
			}
		}
		r.Dst = target
	}
	return r.Check()
}

// flagsOf returns the flags with which picot trace makes the same request.
func flagsOf(r *trace.Request) (args []string) {
	for _, f := range r.Fields() {
		if *f.Text != "" {
			args = append(args, "--"+f.Name, *f.Text)
		}
	}
	if r.Reply {
		args = append(args, "--reply")
	}
	return args
}

// trace prints what would happen to a packet. If only the sender's node answers, trace prints that node's part
// and returns the error.
func (c *cluster) trace(cmd *cobra.Command, e *traceEndpoints, args []string, output cli.Format, verbose bool) error {
	results, err := c.follow(cmd.Context(), e.from, e.to, args...)
	if len(results) == 0 {
		return err
	}
	j := &journey{there: results}
	if err == nil {
		j = c.journeyOf(cmd.Context(), e.from, results, args...)
		err = j.thereErr
	}
	found := conclusion{answer: []model.Fault{{Cause: "unknown, because the receiver's node could not trace the packet"}}}
	if err == nil {
		found = j.result()
		err = e.checkReached(j)
	} else {
		for _, r := range j.there {
			for _, d := range r.FaultDetails {
				found.answer = append(found.answer, d.Fault())
			}
		}
	}
	text := func(w io.Writer) error { return printTrace(w, found, e.rows, j.there, verbose) }
	err = errors.Join(output.Print(cmd.OutOrStdout(), documentOf(e, j, found, err), text), err)
	err = cmp.Or(err, flags.TraceOutcome(cmd.Flags(), slices.Concat(j.there, j.back)...))
	if wanted, _ := cmd.Flags().GetBool("exit-code"); wanted && err == nil && j.backErr != nil {
		return cli.ErrorIn(j.backErr, "trace the reply") // the status 0 would promise that the reply passes
	}
	return err
}

// printTrace prints the answer, the chosen ends, and then each node on the packet's path with the rules that let it
// pass. The drops come last, because they may not fit the screen. If verbose is true, the whole trace of each node
// follows.
func printTrace(w io.Writer, found conclusion, chosen cli.Rows, results []trace.Result, verbose bool) error {
	var rows cli.Rows
	label := "result:"
	for _, p := range found.answer {
		rows.AddFault(label, p)
		label = ""
	}
	rows = append(rows, chosen...)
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
		if r.Router != nil {
			rows.Add("", "%s", routerLine(r.Router))
		}
	}
	label = "drops:"
	for _, line := range found.drops {
		rows.Add(label, "%s", line)
		label = ""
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
			return results, cli.ErrorIn(err, "node %s", r.Out.Node)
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
		return r, cli.ErrorIn(err, "node %s", node)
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
