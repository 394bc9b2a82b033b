// SPDX-License-Identifier: Apache-2.0

package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/xsk"
)

// Check runs the checks of the default transport until one fails. It calls report with each result, unless report is nil.
func (c *Cluster) Check(ctx context.Context, report func(Check)) Result {
	return runStory(ctx, []section{
		{"Two nodes connect eight pods. The networks red and blue have the same MACs and addresses.", []step{
			{"agents", c.ready},
			{"ping", c.pingAll},
			{"tcp", c.tcp},
			{"encryption", c.encrypted},
			{"isolation", c.isolated},
		}},
		{"Nothing is flooded, and each frame has a verdict.", []step{
			{"no-flooding", c.notDelivered},
			{"capture", c.verdicts},
			{"accounting", c.account},
		}},
		{"The agent fails closed, repairs its node, and is replaced under traffic.", []step{
			{"kill", c.kill},
			{"restart", c.restart},
			{"repair", c.repair},
			{"upgrade", c.upgrade},
		}},
		{"The speed of one flow on this machine, whose CPUs the pods and agents share. Any rate passes.", []step{
			{"tcp-rate", c.tcpRate},
			{"packet-rate", c.packetRate},
		}},
	}, report)
}

const nativeHeading = "A second cluster uses native SRv6, which is for a trusted fabric."

// skipNative reports why this machine cannot run the cluster with native SRv6.
func skipNative(ctx context.Context, cause error, report func(Check)) Result {
	explain := func(context.Context) (string, error) {
		return "skipped, because " + cause.Error(), nil
	}
	return runStory(ctx, []section{{nativeHeading, []step{{"srv6", explain}}}}, report)
}

// checkNative is like Check, for a cluster with native SRv6.
func (c *Cluster) checkNative(ctx context.Context, report func(Check)) Result {
	return runStory(ctx, []section{
		{nativeHeading, []step{
			{"srv6", c.nativeSRv6},
			{"same-checks", c.sameChecks},
		}},
	}, report)
}

// sameChecks repeats the checks of the first cluster that depend on the transport.
func (c *Cluster) sameChecks(ctx context.Context) (string, error) {
	if err := bothWays(ctx, c.Red[0], c.Red[2], 6); err != nil {
		return "", err
	}
	if _, err := c.notDelivered(ctx); err != nil {
		return "", err
	}
	_, err := c.account(ctx)
	return "TCP arrives unchanged, nothing is flooded, and each frame is counted", err
}

// target returns the index of a pod to which a network's first pod can send. The chosen pod is on the other
// node if cross is true, and otherwise on the same node as the first pod.
func target(cross bool) int {
	if cross {
		return 2
	}
	return 1
}

func (c *Cluster) ready(ctx context.Context) (string, error) {
	var errs []error
	for _, n := range c.Nodes {
		bounded, cancel := context.WithTimeout(ctx, patience)
		errs = append(errs, n.WaitReady(bounded, portsPerNode))
		cancel()
	}
	if err := errors.Join(errs...); err != nil {
		return "", err
	}
	drivers, err := c.drivers(ctx)
	return fmt.Sprintf("%d are ready, each with %d ports: %s", len(c.Nodes), portsPerNode, drivers), err
}

// drivers describes how the agents read their ports.
func (c *Cluster) drivers(ctx context.Context) (string, error) {
	var all []string
	for _, n := range c.Nodes {
		st, err := n.Status(ctx)
		if err != nil {
			return "", err
		}
		for _, p := range st.Ports {
			driver := p.Driver
			switch noXDP := (device.Netlink{}).CheckXDP(); {
			case noXDP != nil:
				driver += ", because " + noXDP.Error()
			case !xsk.CanHandOver():
				driver += ", because this kernel cannot hand over AF_XDP sockets"
			case p.WholeOverXDP():
				driver += " with whole packets"
			case p.WhyNotWhole != "":
				driver += " with single segments, because " + p.WhyNotWhole
			}
			all = append(all, driver)
		}
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), "; "), nil
}

// account checks the frame counters of both agents against those of the devices. Every frame since an agent's start
// must be counted as delivered, answered, consumed or dropped.
func (c *Cluster) account(ctx context.Context) (string, error) {
	var sum status.Traffic
	for _, n := range c.Nodes {
		sample, err := n.Account(ctx, lab.Sample{})
		if err != nil {
			return "", err
		}
		for _, p := range sample.Status.Ports {
			sum.RX += p.RX
			sum.Local += p.Local
			sum.Remote += p.Remote
			sum.Answered += p.Answered
			sum.Consumed += p.Consumed
			sum.Dropped += p.Dropped
		}
	}
	return fmt.Sprintf("%d frames = %d delivered + %d answered + %d consumed + %d dropped",
		sum.RX, sum.Local+sum.Remote, sum.Answered, sum.Consumed, sum.Dropped), nil
}

// tcp sends streams within a node and between the nodes, over IPv4 and IPv6.
func (c *Cluster) tcp(ctx context.Context) (string, error) {
	streams := 0
	for _, family := range []int{4, 6} {
		for _, cross := range []bool{false, true} {
			if err := bothWays(ctx, c.Red[0], c.Red[target(cross)], family); err != nil {
				return "", err
			}
			streams += 2
		}
	}
	return fmt.Sprintf("%d streams of %d MiB arrived unchanged, and no pod saw a bad checksum", streams, streamMiB), c.checksums()
}

// checksums returns an error if the kernel has counted a bad checksum in any pod.
func (c *Cluster) checksums() error {
	var errs []error
	seen := uint64(0)
	for _, p := range slices.Concat(c.Red, c.Blue) {
		err := p.Do(func() error {
			for _, file := range []string{"snmp", "snmp6"} {
				b, err := os.ReadFile("/proc/thread-self/net/" + file)
				if err != nil {
					return err
				}
				bad, segments := csumErrors(string(b))
				seen += segments
				if bad > 0 {
					return fmt.Errorf("pod %s: %d bad checksums in /proc/net/%s", p.Name, bad, file)
				}
			}
			return nil
		})
		errs = append(errs, err)
	}
	if seen == 0 {
		errs = append(errs, errors.New("no pod received a TCP segment"))
	}
	return errors.Join(errs...)
}

// csumErrors returns the number of checksum errors and of received TCP segments in the text of /proc/net/snmp
// or /proc/net/snmp6. The first file has pairs of lines with names and values; the second has a name and a
// value on each line.
func csumErrors(text string) (bad, segments uint64) {
	count := func(name, value string) {
		var n uint64
		if _, err := fmt.Sscan(value, &n); err != nil {
			return
		}
		if strings.HasSuffix(name, "InCsumErrors") {
			bad += n
		}
		if name == "InSegs" {
			segments += n
		}
	}
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		fields := strings.Fields(line)
		switch {
		case len(fields) == 2 && !strings.HasSuffix(fields[0], ":"):
			count(fields[0], fields[1])
		case len(fields) > 0 && i+1 < len(lines):
			if values := strings.Fields(lines[i+1]); len(values) == len(fields) && values[0] == fields[0] {
				for j := range fields {
					count(fields[j], values[j])
				}
			}
		}
	}
	return bad, segments
}

// maxParallel limits how many functions inParallel runs at the same time.
const maxParallel = 12

func inParallel[T any](all []T, f func(T) error) error {
	errs := make([]error, len(all))
	slots := make(chan struct{}, maxParallel)
	var wg sync.WaitGroup
	for i, x := range all {
		wg.Go(func() {
			slots <- struct{}{}
			errs[i] = f(x)
			<-slots
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// missingTools returns an error that names the commands which the demo needs and the machine lacks, or nil.
func missingTools() error {
	var missing []string
	for tool, pkg := range map[string]string{"ip": "iproute2", "nsenter": "util-linux", "ethtool": "ethtool"} {
		if _, err := exec.LookPath(tool); err != nil {
			missing = append(missing, fmt.Sprintf("%s (package %s)", tool, pkg))
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("missing commands: %s", strings.Join(missing, ", "))
	}
	return nil
}

const streamMiB = 8

// bothWays sends a TCP stream from a to b and one from b to a, with the pods' default offload settings.
func bothWays(ctx context.Context, a, b *lab.Pod, family int) error {
	for _, p := range []pair{{a, b}, {b, a}} {
		connecting, cancel := context.WithTimeout(ctx, patience)
		client, server, err := lab.Connect(connecting, p.from, p.to, address(p.to, family))
		cancel()
		if err == nil {
			err = lab.Transfer(ctx, client, server, streamMiB<<20)
		}
		if err != nil {
			return fmt.Errorf("%s to %s: %w", p.from.Name, p.to.Name, err)
		}
	}
	return nil
}
