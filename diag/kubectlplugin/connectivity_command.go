// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"context"
	"errors"
	"io"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"picot.dev/picot/internal/cli"
)

// podsWithin is the default of --timeout.
const podsWithin = 2 * time.Minute

func connectivityCommand(o *options) *cobra.Command {
	var t connectivity
	var junit string
	test := &cobra.Command{
		Use:   "test",
		Short: "Check between pods on all nodes that picot's networks carry what they should",
		Long: `Start a pod on each node, check ping, TCP, UDP and packets as long as the MTU allows between them
in both address families, and that a pod of another network with the same prefixes is not
reached. Each failure is printed with its likely cause. If an agent already reports that it does
not reach another node, or that the underlay loses packets, the test fails at once; use --nodes to
test the others.

The pods run picot's own image, in a namespace and two networks of their own, which are
deleted at the end, also after Ctrl-C. With --network, they run in kubectl's namespace if you give
--namespace, or if the network admits only some namespaces. The agents' imagePullSecrets are copied
only into the test's own namespace. The exit status is 0 if all checks succeed, 1 otherwise.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return t.withCluster(cmd, o, func(ctx context.Context) error { return t.test(ctx, cmd.OutOrStdout(), junit) })
		},
	}
	f := test.Flags()
	f.StringSliceVar(&t.nodes, "nodes", nil, "only these `nodes`")
	f.StringVar(&t.network, "network", "", "`name` of an existing network to test (default: two networks that are made for the test)")
	f.DurationVar(&t.timeout, "timeout", podsWithin, "how long to wait for the pods")
	f.StringVar(&junit, "junit", "", "also write the results to this `file` as JUnit XML")
	cmd := &cobra.Command{Use: "connectivity", Short: "Check and measure picot's networks with pods made for it", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	cmd.AddCommand(test, perfCommand(o))
	return cmd
}

// withCluster connects to the cluster, calls run, and then deletes the objects that run has created.
func (t *connectivity) withCluster(cmd *cobra.Command, o *options, run func(context.Context) error) (err error) {
	t.chosenNamespace = o.overrides.Context.Namespace != ""
	if err := cli.Positive("--timeout", t.timeout); err != nil {
		return err
	}
	// Ctrl-C also ends a reader such as tee. The next line of output must not kill this program before it cleans up.
	signal.Ignore(syscall.SIGPIPE)
	ctx := cmd.Context()
	t.log = cmd.ErrOrStderr()
	t.cluster, err = connect(ctx, o)
	if err != nil {
		return err
	}
	err = run(ctx)
	if ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	left := t.cleanUp()
	if left != nil && errors.Is(err, ErrReported) {
		return left // main does not print an error that includes ErrReported
	}
	return errors.Join(err, left)
}

// test runs the checks and prints them. It also writes them to the file junit, unless that is empty.
func (t *connectivity) test(ctx context.Context, out io.Writer, junit string) error {
	tested, err := t.only(t.nodes)
	if err != nil {
		return err
	}
	if len(t.nodes) == 0 {
		for _, a := range t.agents {
			t.nodes = append(t.nodes, a.node)
		}
	}
	checks, lossy := t.knownFaults(ctx, tested)
	checks = append(checks, lossy...)
	if len(checks) == 0 {
		if err := t.start(ctx); err != nil {
			return err
		}
		checks = t.run(ctx)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if junit != "" {
		if err := writeJUnit(junit, checks); err != nil {
			return err
		}
	}
	return printChecks(out, checks)
}
