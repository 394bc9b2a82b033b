// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
)

// These limits keep a typing error from flooding a cluster with pods or traffic.
const (
	maxPairs    = 32
	maxStreams  = 128
	maxDuration = 5 * time.Minute
)

// perf holds the state of one run of "kubectl picot connectivity perf".
type perf struct {
	connectivity
	pairs, streams int
	duration       time.Duration

	senders   []*testPod   // one for each pair, all on the first node
	receivers [][]*testPod // by node, then by pair
}

func perfCommand(o *options) *cobra.Command {
	var p perf
	var output cli.Format
	cmd := &cobra.Command{
		Use:   "perf",
		Short: "Measure TCP, small packets and round trips, beside the cluster's primary network",
		Long: `Measure the TCP rate, the 64-byte packets per second that arrive, and round trips. Each is measured
on one node and between two, over picot and over the cluster's primary network: twelve measurements,
one after the other. For picot it also prints how busy the busiest worker was, and the drops.

The pods send as fast as they can, so they slow down other workloads on those nodes and links.
They are the pods of "connectivity test", and are deleted at the end, also after Ctrl-C.
Progress goes to standard error. The exit status is 0 if all measurements over picot succeed, even
if the primary network is blocked, and 1 otherwise.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := p.checkFlags(); err != nil {
				return err
			}
			return p.withCluster(cmd, o, func(ctx context.Context) error {
				if err := p.startPairs(ctx); err != nil {
					return err
				}
				result, failed := p.measureAll(ctx)
				err := output.Print(cmd.OutOrStdout(), result, func(w io.Writer) error { return printPerf(w, result) })
				return cmp.Or(err, failed)
			})
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&p.nodes, "nodes", nil, "one or two `nodes`, of which the first sends (default: two nodes, without taints if possible)")
	f.StringVar(&p.network, "network", "", "`name` of an existing network to measure (default: one that is made for the test)")
	f.DurationVar(&p.timeout, "timeout", podsWithin, "how long to wait for the pods")
	f.IntVar(&p.pairs, "pairs", 1, fmt.Sprintf("`number` of pairs of pods that run at the same time, up to %d", maxPairs))
	f.IntVar(&p.streams, "streams", 1, fmt.Sprintf("`number` of flows of each pair, up to %d", maxStreams))
	f.DurationVar(&p.duration, "duration", 5*time.Second, fmt.Sprintf("length of each measurement, from 1s to %v", maxDuration))
	cli.AddOutputFlag(f, &output, cli.Table)
	return cmd
}

func (p *perf) checkFlags() error {
	switch {
	case p.pairs < 1 || p.pairs > maxPairs:
		return fmt.Errorf("invalid --pairs %d: want 1 to %d", p.pairs, maxPairs)
	case p.streams < 1 || p.streams > maxStreams:
		return fmt.Errorf("invalid --streams %d: want 1 to %d", p.streams, maxStreams)
	case p.duration < time.Second || p.duration > maxDuration:
		return fmt.Errorf("invalid --duration %v: want 1s to %v", p.duration, maxDuration)
	case len(p.nodes) > 2 || (len(p.nodes) == 2 && p.nodes[0] == p.nodes[1]):
		return fmt.Errorf("invalid --nodes %s: name one node, or two different ones", strings.Join(p.nodes, ","))
	}
	return nil
}

// chooseNodes returns up to two nodes. It prefers those whose agent runs, and then those without a taint, so that it
// spares the control plane and avoids nodes that are down.
func (p *perf) chooseNodes(ctx context.Context) []string {
	tainted := map[string]bool{}
	if all, err := p.core.Nodes().List(ctx, metav1.ListOptions{}); err == nil { // the user may lack this right
		for _, n := range all.Items {
			tainted[n.Name] = len(n.Spec.Taints) > 0
		}
	}
	var best, reserved, stopped []string
	for _, a := range p.agents {
		switch {
		case a.problem != "":
			stopped = append(stopped, a.node)
		case tainted[a.node]:
			reserved = append(reserved, a.node)
		default:
			best = append(best, a.node)
		}
	}
	return slices.Concat(best, reserved, stopped)[:min(2, len(p.agents))]
}

// startPairs starts the pods. It fails if an agent reports a fault, or if a pod does not become ready.
func (p *perf) startPairs(ctx context.Context) (err error) {
	if len(p.nodes) == 0 {
		p.nodes = p.chooseNodes(ctx)
	}
	p.cluster, err = p.only(p.nodes)
	if err != nil {
		return fmt.Errorf("--nodes: %w: kubectl picot status lists the nodes", err)
	}
	if faults, _ := p.knownFaults(ctx, p.cluster); len(faults) > 0 {
		// The first cause is enough: the connectivity test lists all.
		cause := cmp.Or(append(faults[0].causes, model.Fault{Cause: faults[0].problem})...)
		cause.Remedy = cmp.Or(cause.Remedy, "fix that") + ", or choose other nodes with --nodes"
		return cause
	}
	if err := p.prepare(ctx); err != nil {
		return err
	}
	p.senders = p.addPods(p.nodes[0])
	for _, node := range p.nodes {
		p.receivers = append(p.receivers, p.addPods(node))
	}
	if err := p.createPods(ctx); err != nil {
		return err
	}
	for _, pod := range p.pods {
		if pod.problem != "" {
			f := model.Fault{Cause: pod.problem, Remedy: "check that the node has room for the pods, or raise --timeout"}
			if known := p.onNode(ctx, pod.node); len(known) > 0 {
				f.Cause += "; " + known[0].Cause
				f.Remedy = cmp.Or(known[0].Remedy, f.Remedy)
			}
			return f.In(fmt.Sprintf("start %s on %s", pod.name, pod.node))
		}
	}
	return nil
}

// addPods plans one pod for each pair on a node.
func (p *perf) addPods(node string) (pods []*testPod) {
	for range p.pairs {
		pods = append(pods, p.addPod(node))
	}
	return pods
}

// measureAll returns the measurements that it has made, also with an error. It stops early only if it is interrupted,
// or if an agent does not answer.
func (p *perf) measureAll(ctx context.Context) (result status.Perf, failed error) {
	result = status.Perf{Pairs: p.pairs, Streams: p.streams, Seconds: p.duration.Seconds(), Notes: p.notes(), Measurements: []status.Measurement{}}
	var plan []status.Measurement
	for _, node := range p.nodes {
		for _, test := range []string{status.PerfTCP, status.PerfPackets, status.PerfRoundTrips} {
			for _, network := range []string{status.PerfPicot, status.PerfPrimary} {
				plan = append(plan, status.Measurement{Test: test, Network: network, From: p.nodes[0], To: node})
			}
		}
	}
	for i, m := range plan {
		p.progress("[%d/%d] measuring %s for %v ...", i+1, len(plan), measurementTitle(&m), p.duration)
		err := p.measure(ctx, &m)
		if ctx.Err() != nil {
			return result, ctx.Err()
		}
		if err != nil {
			m.Error = err.Error()
		}
		p.progress("  %s", cmp.Or(m.Error, resultText(&m)))
		result.Measurements = append(result.Measurements, m)
		if err != nil && m.Network == status.PerfPicot {
			failed = ErrReported
		}
		if errors.Is(err, errReadAgent) {
			break
		}
	}
	return result, failed
}

func (p *perf) notes() (notes []string) {
	if len(p.nodes) == 1 {
		notes = append(notes, "only one node takes part, so nothing was measured between nodes")
	}
	for _, pod := range p.pods {
		if pod.cpuLimit != "" {
			notes = appendUnique(notes, "the cluster gave the pods a CPU limit of "+pod.cpuLimit+", so the results may show that limit and not the networks'")
		}
	}
	return notes
}
