// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// pollEvery is the interval at which --wait queries the cluster.
const pollEvery = 2 * time.Second

// sleep waits for d, or returns the error of ctx if that ends first.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func statusCommand(o *options) *cobra.Command {
	var wait time.Duration
	var output cli.Format
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show nodes, networks and endpoints, and what is wrong with them",
		Long: `Show the agent of every node and the controller, count Networks and NetworkEndpoints, name each
problem with its cause, and list the frames that were dropped in the last minute by pod and reason.
It also lists the agents that crashed or hung in the last hour. The exit status is 1 if there is a
problem. Notes, drops, past crashes and the faults that a tenant can cause in its pods or its
Network leave it at 0. docs/reference/drop-reasons.md and -o json explain each reason.

The command needs only the ClusterRole picot-status. It reads each agent's last report, which is up
to 10 s old (the agents' --lease-interval), so a dead node shows after 20 s at most. With --wait,
only reports that are newer than the command end the wait.

In a large cluster, nodes in the same state share a row, which has the sums of their ports and
drops, and the peers of the node that reaches the fewest.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := awaitReport(cmd.Context(), o, wait)
			if err == nil {
				err = output.Print(cmd.OutOrStdout(), r, r.print)
			}
			if err == nil && !r.Ready {
				return ErrReported
			}
			return err
		},
	}
	cmd.Flags().DurationVar(&wait, "wait", 0, "wait this long until everything is ready")
	cli.AddOutputFlag(cmd.Flags(), &output, cli.Table)
	return cmd
}

// awaitReport returns the first report without a problem whose summaries are all newer than the call, or the report at
// the end of the wait. So a script that waits never continues because of a dead agent's last summary.
func awaitReport(ctx context.Context, o *options, wait time.Duration) (*report, error) {
	end := time.Now().Add(wait)
	var began time.Time
	for {
		r, err := readReport(ctx, o)
		if err == nil {
			began = cmp.Or(began, r.written.read)
		}
		current := err == nil && (len(r.Nodes) == 0 || r.written.oldest.After(began))
		if (current && r.Ready) || time.Now().After(end) {
			return r, err
		}
		if err := sleep(ctx, pollEvery); err != nil {
			return nil, err
		}
	}
}

// maxListed is the maximum number of drops, and of failed agents, in the table output. JSON output has no limit.
const maxListed = 10

// firstLines shortens a list to maxListed, and adds a line that counts the rest.
func firstLines(list []model.Fault) []model.Fault {
	if len(list) <= maxListed {
		return list
	}
	return append(list[:maxListed], model.Fault{Cause: fmt.Sprintf("%d more are in -o json", len(list)-maxListed)})
}

// maxRows is the number of nodes up to which each has its own row.
const maxRows = 8

// rows returns the rows of the table. In a large cluster it sums up the nodes that have the same state.
func (r *report) rows() (rows []nodeReport) {
	if len(r.Nodes) <= maxRows {
		return r.Nodes
	}
	var names [][]string
	for _, n := range r.Nodes {
		i := slices.IndexFunc(rows, func(row nodeReport) bool {
			return (row.Error == "") == (n.Error == "") && row.Ready == n.Ready && row.Image == n.Image && row.Transport == n.Transport
		})
		if i < 0 {
			rows = append(rows, n)
			names = append(names, []string{n.Node})
			continue
		}
		names[i] = append(names[i], n.Node)
		row := &rows[i]
		row.Node = someOf(names[i])
		row.Ports += n.Ports
		row.DroppedLastMinute += n.DroppedLastMinute
		row.Peers = max(row.Peers, n.Peers)
		row.PeersReached = min(row.PeersReached, n.PeersReached)
		row.PeersEncrypted = min(row.PeersEncrypted, n.PeersEncrypted)
	}
	return rows
}

// printAgents prints the table of the nodes, the controller and the numbers of objects.
func (r *report) printAgents(out io.Writer) error {
	w := cli.NewTable(out)
	fmt.Fprintln(w, "NODE\tREADY\tIMAGE\tPORTS\tPEERS\tDROPS LAST MINUTE\tTRANSPORT")
	for _, n := range r.rows() {
		if n.Error != "" {
			cli.Rowf(w, "%s\tunknown\t%s\t-\t-\t-\t-\n", n.Node, cmp.Or(n.Image, "-"))
			continue
		}
		cli.Rowf(w, "%s\t%t\t%s\t%d\t%d/%d\t%d\t%s\n", n.Node, n.Ready, n.Image, n.Ports, n.PeersReached, n.Peers, n.DroppedLastMinute,
			transport(&n.Counts))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(out, "\n%s\n", r.Controller)
	fmt.Fprintf(out, "Networks: %d, %d ready\nNetworkEndpoints: %d, %d ready\n", r.Networks.All, r.Networks.Ready, r.Endpoints.All, r.Endpoints.Ready)
	return nil
}

func (r *report) print(out io.Writer) error {
	if len(r.Nodes) > 0 {
		if err := r.printAgents(out); err != nil {
			return err
		}
	}
	if r.Gateways.All > 0 {
		fmt.Fprintf(out, "OVN gateways: %d, %d ready\n", r.Gateways.All, r.Gateways.Ready)
	}
	var drops []model.Fault
	for _, d := range r.Drops {
		drops = append(drops, model.Fault{Cause: fmt.Sprintf("%s: from %s: %s", d.Node, d.From, d.Drop)})
	}
	var failed []model.Fault
	for _, x := range r.Failed {
		failed = append(failed, model.Fault{Cause: fmt.Sprintf("%s: restarts since boot: %s", x.Node, x.Restarts)})
	}
	section := func(title string, list []model.Fault) {
		if len(list) > 0 {
			fmt.Fprintf(out, "\n%s:\n", title)
		}
		for _, p := range list {
			fmt.Fprint(out, cli.FormatFault("  ", p))
		}
	}
	var problems, workloads, notes []reported
	for _, x := range r.Findings {
		switch x.Severity {
		case finding.Note:
			notes = append(notes, x)
		case finding.Workload:
			workloads = append(workloads, x)
		default:
			problems = append(problems, x)
		}
	}
	section("problems", problemsOf(problems))
	section("notes about pods, policies and Networks", problemsOf(workloads))
	section("notes", problemsOf(notes))
	section("agents that failed in the last hour", firstLines(failed))
	section("dropped in the last minute", firstLines(drops))
	return nil
}

// transport names a node's transport, and says whether its packets are encrypted.
func transport(c *status.Counts) string {
	switch {
	case c.Transport == string(model.Native):
		return "native (not encrypted)"
	case c.PeersEncrypted < c.Peers:
		return fmt.Sprintf("udp (encrypted; no session with %d)", c.Peers-c.PeersEncrypted)
	}
	return "udp (encrypted)"
}
