// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/diag/observe"
	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
)

func observeCommand(o *options) *cobra.Command {
	var flags observe.Options
	var workload string
	var allNamespaces bool
	cmd := &cobra.Command{
		Use:   "observe",
		Short: "Print the recent drops of all nodes, or follow their flows with their verdicts",
		Long: `Print the recent drops of all nodes, and with -f follow their flows. Without --namespace and --pod,
it shows all namespaces. A frame that crosses the underlay has a line from each of the two nodes.

--pod takes the same names as trace. A Deployment, Service or other workload stands for all pods
that match its selector, also deleted and future ones. A name that no object has selects the pods
and VMs whose names start with it.

` + observe.Help + `

A node that does not answer is named once on standard error. With --follow it is tried again.
Otherwise the exit status is then 1.`,
		Example: `  kubectl picot observe --since 5m
  kubectl picot observe -f --pod shop/deployment/web --verdict dropped
  kubectl picot observe -n shop -l app=web --last 20 -o json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if allNamespaces && workload != "" {
				return errors.New("--all-namespaces contradicts --pod, which selects one namespace: leave it out")
			}
			if !allNamespaces { // it overrides --namespace, as in kubectl
				flags.Namespace = o.overrides.Context.Namespace
			}
			if err := flags.Complete(cmd.Flags()); err != nil {
				return err
			}
			c, err := connect(cmd.Context(), o)
			if err != nil {
				return err
			}
			if err := c.selectWorkload(cmd.Context(), &flags.Filter, workload); err != nil {
				return err
			}
			if err := c.checkFilter(cmd.Context(), &flags.Filter, cmd.ErrOrStderr()); err != nil {
				return err
			}
			c.agents = c.withMissing(cmd.Context(), c.agents)
			if !flags.Follow {
				return printRecentDrops(cmd.OutOrStdout(), cmd.ErrOrStderr(), &flags, c.everywhere(cmd.Context(), observeArgs(&flags.Filter)...))
			}
			args := observeArgs(&flags.Filter)
			f := follower{
				notes: cmd.ErrOrStderr(), timeout: c.timeout, list: c.listAgents, last: flags.Last,
				print: func(x *status.Flow) error { return flags.Print(cmd.OutOrStdout(), x) },
				stream: func(ctx context.Context, a agent, w io.Writer) error {
					return c.streamWatched(ctx, a, w, io.Discard, args...)
				},
			}
			return f.run(cmd.Context(), c.agents)
		},
	}
	flags.AddFlags(cmd.Flags())
	cmd.Flags().StringVar(&workload, "pod", "", "only flows from or to this pod, VM, Service, NetworkEndpoint or other workload, as `[NAMESPACE/][KIND/]NAME`")
	cli.RefuseRepeats(cmd.Flags(), "pod")
	cmd.Flags().BoolVarP(&allNamespaces, "all-namespaces", "A", false, "show all namespaces, as without --namespace")
	return cmd
}

// streamWatched is like stream, for a command that does not end by itself. The command ends when this program is gone.
func (c *cluster) streamWatched(ctx context.Context, a agent, out, notes io.Writer, args ...string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return c.streamWith(ctx, a, heartbeats{ctx}, out, notes, slices.Concat(args[:1], []string{"--heartbeats"}, args[1:])...)
}

// heartbeats is the standard input of the command in an agent's pod. It has an empty line every few seconds. The command
// ends without them, because a container runtime does not end a command whose client is gone.
type heartbeats struct{ ctx context.Context }

func (h heartbeats) Read(b []byte) (int, error) {
	if sleep(h.ctx, status.HeartbeatEvery) != nil {
		return 0, io.EOF
	}
	return copy(b, "\n"), nil
}

// observeArgs returns the command for the agents' pods.
func observeArgs(f *status.Filter) []string {
	args := []string{"observe", "--output=json"}
	q := f.Query()
	for _, key := range slices.Sorted(maps.Keys(q)) {
		for _, value := range q[key] {
			args = append(args, "--"+key+"="+value)
		}
	}
	return args
}

// listAgents returns the current agent of each node.
func (c *cluster) listAgents(ctx context.Context) ([]agent, error) {
	pods, err := c.core.Pods(c.system).List(ctx, metav1.ListOptions{LabelSelector: agentLabel})
	if err != nil {
		return nil, err
	}
	return c.withMissing(ctx, agentsOf(pods.Items)), nil
}

// checkFilter looks for typing errors, which would otherwise only cause an empty output. An unknown pod, label or
// namespace gets only a note, because the agents remember the drops of deleted pods. Objects that the user may not read
// are not checked.
func (c *cluster) checkFilter(ctx context.Context, f *status.Filter, notes io.Writer) error {
	if err := c.checkNetwork(ctx, f.Network); err != nil {
		return err
	}
	for _, selector := range f.Labels {
		pods, err := c.core.Pods(f.Namespace).List(ctx, metav1.ListOptions{LabelSelector: selector})
		if err == nil && len(pods.Items) == 0 {
			fmt.Fprintf(notes, "note: no pod matches %s now: check the labels if no flows appear\n", selector)
		}
	}
	if f.Namespace == "" {
		return nil
	}
	matches := func(e v1alpha1.NetworkEndpoint) bool {
		return f.MatchesName(e.Name, podOf(&e), cniapi.VMOf(e.Spec.Reservation, string(e.Spec.Network)))
	}
	if list, err := c.api.Endpoints(f.Namespace).List(ctx, metav1.ListOptions{}); err == nil && !slices.ContainsFunc(list.Items, matches) {
		fmt.Fprintf(notes, "note: namespace %s has no %s in a Network now: check the name if no flows appear\n", f.Namespace, strings.TrimSpace("pod or VM "+f.Pod))
	}
	return nil
}

// checkNetwork returns an error if the value of --network names no Network. It accepts any name from a user who may
// not list Networks.
func (c *cluster) checkNetwork(ctx context.Context, name string) error {
	if name == "" {
		return nil
	}
	list, err := c.api.Networks().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil
	}
	var names []string
	for _, n := range list.Items {
		names = append(names, n.Name)
	}
	if slices.Contains(names, name) {
		return nil
	}
	return fmt.Errorf("--network: Network %s does not exist%s", name, cmp.Or(cli.DidYouMean("", name, names), ": kubectl get pnet lists them"))
}

// printRecentDrops prints the answers of all nodes in the order of time, and names the nodes that failed.
func printRecentDrops(out, notes io.Writer, o *observe.Options, answers []answer) (failed error) {
	var all []*status.Flow
	for _, a := range answers {
		lines := observe.Lines{Handle: func(f *status.Flow) error {
			if f != nil {
				all = append(all, f)
			}
			return nil
		}}
		_, err := lines.Write(a.out)
		err = cmp.Or(a.err, err)
		if err != nil {
			fmt.Fprintf(notes, "node %s is not observed: %s\n", a.node, cli.OneLine(err.Error()))
			failed = ErrReported
		}
	}
	if len(all) == 0 && failed == nil {
		fmt.Fprintln(notes, "no recent drops found")
	}
	return errors.Join(printByTime(all, o.Last, func(f *status.Flow) error { return o.Print(out, f) }), failed)
}

// printByTime prints the given number of the newest flows, or all if last is 0.
func printByTime(flows []*status.Flow, last int, write func(*status.Flow) error) error {
	slices.SortStableFunc(flows, func(a, b *status.Flow) int { return a.Time.Compare(b.Time) })
	for _, f := range status.Newest(flows, last) {
		if err := write(f); err != nil {
			return err
		}
	}
	return nil
}
