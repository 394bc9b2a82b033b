// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control/status"
)

var errReadAgent = errors.New("read the agent's counters")

// measure runs the test that m names, and writes the results into m.
func (p *perf) measure(ctx context.Context, m *status.Measurement) error {
	var commands [][]string
	for _, pod := range p.receivers[slices.Index(p.nodes, m.To)] {
		to := pod.address(m.Network)
		if !to.IsValid() {
			return fmt.Errorf("%s has no address in this network", pod.name)
		}
		m.Family = familyName(to)
		commands = append(commands, []string{"measure", m.Test, to.String(), fmt.Sprint("--streams=", p.streams), fmt.Sprint("--duration=", p.duration)})
	}
	var before []status.Status
	limit := p.duration + 2*p.cluster.timeout // the pods and the agents each get --node-timeout
	total, failed := sendTogether(ctx, len(commands), limit,
		func(ctx context.Context, i int, in io.Reader, out io.Writer) error {
			return p.streamWith(ctx, agent{node: m.From, namespace: p.name, pod: p.senders[i].name}, in, out, io.Discard, commands[i]...)
		},
		func() (err error) {
			before, err = p.readAgents(ctx, m)
			return err
		})
	if errors.Is(failed, errReadAgent) {
		return failed
	}
	seconds := p.duration.Seconds()
	if failed == nil {
		seconds = time.Duration(total.End - total.Start).Seconds()
		setRates(m, total, seconds)
	}
	after, err := p.readAgents(ctx, m)
	if err != nil {
		return err
	}
	for i := range before {
		if err := p.addLoad(m, &before[i], &after[i], seconds); err != nil {
			return err
		}
	}
	return failed
}

// address returns the pod's address in the primary network or in picot's. Both are of one family if possible.
func (p *testPod) address(network string) (found netip.Addr) {
	if network == status.PerfPrimary {
		return p.primary
	}
	for _, text := range p.endpoint.Spec.Addresses {
		found, _ = netip.ParseAddr(string(text)) // the API server has validated it
		if found.Is6() == p.primary.Is6() {
			break
		}
	}
	return found
}

// sender runs "picot measure" for the pair i, with the given standard input and output.
type sender func(ctx context.Context, i int, in io.Reader, out io.Writer) error

// sendTogether runs n senders for at most the time limit, and adds up their results. When all have connected or
// failed, it calls beforeStart and then starts them. One failure ends all senders.
func sendTogether(ctx context.Context, n int, limit time.Duration, send sender, beforeStart func() error) (total status.Transfer, err error) {
	limited, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("the pods gave no result within %v", limit))
	defer cancel()
	g, ctx := errgroup.WithContext(limited)
	start := make(chan struct{})
	results := make([]status.Transfer, n)
	var connecting sync.WaitGroup
	for i := range n {
		connecting.Add(1)
		g.Go(func() error {
			out := &senderOutput{connected: sync.OnceFunc(connecting.Done)}
			defer out.connected()
			if err := send(ctx, i, io.MultiReader(startSignal{start, ctx.Done()}, heartbeats{ctx}), out); err != nil {
				return err
			}
			if err := json.Unmarshal(out.text.Bytes(), &results[i]); err != nil {
				return fmt.Errorf("read the pod's result: %w", err)
			}
			return nil
		})
	}
	connecting.Wait()
	unready := beforeStart()
	if unready == nil {
		close(start)
	} else {
		cancel()
	}
	if err := g.Wait(); err != nil {
		return total, cmp.Or(unready, context.Cause(limited), err)
	}
	for _, r := range results {
		total.Add(r)
	}
	return total, nil
}

// senderOutput collects a sender's standard output, whose first byte means that the sender has connected.
type senderOutput struct {
	text      bytes.Buffer
	connected func()
}

func (o *senderOutput) Write(b []byte) (int, error) {
	o.connected()
	return o.text.Write(b)
}

// startSignal is a reader that has one heartbeat as soon as start is closed.
type startSignal struct{ start, cancelled <-chan struct{} }

func (s startSignal) Read(b []byte) (int, error) {
	select {
	case <-s.start:
		return copy(b, "\n"), io.EOF
	case <-s.cancelled:
		return 0, io.EOF
	}
}

func setRates(m *status.Measurement, total status.Transfer, seconds float64) {
	m.Seconds = seconds
	rate := float64(total.Received) / seconds
	switch m.Test {
	case status.PerfTCP:
		m.BitsPerSecond = 8 * rate
	case status.PerfPackets:
		m.PacketsPerSecond = rate
		m.SentPacketsPerSecond = float64(total.Sent) / seconds
	case status.PerfRoundTrips:
		m.RoundTripsPerSecond = rate
		m.MedianSeconds = percentile(total, 50)
		m.P99Seconds = percentile(total, 99)
	}
}

// percentile returns the seconds within which the given percentage of the round trips ended.
func percentile(t status.Transfer, percent uint64) float64 {
	var seen uint64
	for _, micros := range slices.Sorted(maps.Keys(t.Micros)) {
		seen += t.Micros[micros]
		if 100*seen >= percent*t.Received {
			return float64(micros) / 1e6
		}
	}
	return 0
}

// readAgents returns the status of each agent that carries the measurement's traffic.
func (p *perf) readAgents(ctx context.Context, m *status.Measurement) ([]status.Status, error) {
	if m.Network != status.PerfPicot {
		return nil, nil
	}
	carriers, err := p.only([]string{m.From, m.To})
	if err != nil {
		return nil, err
	}
	all := make([]status.Status, len(carriers.agents))
	for i, a := range carriers.everywhere(ctx, "show", "status", "-o", "json") {
		if err := a.decode(&all[i]); err != nil {
			return nil, cli.ErrorIn(err, "%w on %s", errReadAgent, a.node)
		}
	}
	return all, nil
}

// addLoad adds one agent's drops and busiest worker to m, given its status before and after the traffic.
func (p *perf) addLoad(m *status.Measurement, before, after *status.Status, seconds float64) error {
	continued := func(a, b status.Worker) bool { return a.BusySeconds <= b.BusySeconds && a.Rounds <= b.Rounds }
	if !slices.EqualFunc(before.Workers, after.Workers, continued) {
		return fmt.Errorf("the agent on %s restarted during the measurement", after.Node)
	}
	for i, w := range after.Workers {
		// The two readings are a little more than the given seconds apart.
		share := min(1, (w.BusySeconds-before.Workers[i].BusySeconds)/seconds)
		if m.BusiestWorker == nil || share > m.BusiestWorker.BusyShare {
			m.BusiestWorker = &status.BusyWorker{Node: after.Node, Worker: w.Worker, BusyShare: share}
		}
	}
	if m.Drops == nil {
		m.Drops = map[string]uint64{}
	}
	earlier := p.losses(m, before)
	for reason, n := range p.losses(m, after) {
		if n > earlier[reason] {
			m.Drops[reason] += n - earlier[reason]
		}
	}
	return nil
}

// losses returns a node's drops by reason: at the ports of the test's pods, and at the uplinks if m uses them.
func (p *perf) losses(m *status.Measurement, s *status.Status) map[string]uint64 {
	sum := map[string]uint64{}
	add := func(reason string, frames uint64) { sum[reason] += frames }
	for _, port := range s.Ports {
		if slices.ContainsFunc(p.pods, func(pod *testPod) bool { return port.Endpoint == p.name+"/"+pod.endpoint.Name }) {
			port.EachLoss(add)
		}
	}
	if m.From != m.To {
		for _, u := range s.AllUplinks() {
			u.EachLoss(add)
		}
	}
	return sum
}
