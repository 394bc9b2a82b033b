// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// This file connects the two nodes of a podPair by a long and lossy link. VDE's wirefilter makes that link between two
// taps, because not every kernel has netem.

// fault is what the link between two nodes does to packets. Its value is its name in the report.
type fault string

const (
	reordering fault = "delay, loss and reordering"
	// narrow has a bandwidth. Without one, BBR sends until wirefilter runs out of CPU time.
	narrow fault = "delay, loss and 100 Mbit/s"
)

// lossyRuns is how many times longer a run is on a lossy link, where TCP needs seconds to find its rate.
const lossyRuns = 10

// lossyComparisons returns the rows of the benchmark "lossy".
//
// In each direction the link delays packets by 20 ± 5 ms, and drops 1 % of them. It also reorders packets for one row,
// and is limited to 100 Mbit/s for the other.
func lossyComparisons() []comparison {
	over := func(f fault) connection { return connection{driver: afXDP, transport: byUDP, fault: f} }
	return []comparison{against(cubicStreams, over(reordering)), against(bbrStreams, over(narrow))}
}

// slowStreams runs four TCP streams with the given congestion control. The result's value is in Mbit/s.
func (p *podPair) slowStreams(ctx context.Context, d time.Duration, control string) (result, error) {
	r, err := p.iperf(ctx, d, "--parallel", "4", "--congestion", control)
	r.value *= 1e3
	r.cpu = 0 // Most of it is wirefilter's.
	return r, err
}

// startWirefilter creates the uplinks of both nodes as taps, and starts the wirefilter between them.
func (p *podPair) startWirefilter(ctx context.Context, s *session) error {
	s.setup("lossy: wirefilter between two taps delays each packet by 20 ± 5 ms and drops 1 %%, in each direction; "+
		"a run lasts %d times as long as others", lossyRuns)
	first, last := p.nodes[0], p.nodes[1]
	// wirefilter splits its argument at the first colon, so it has to read each tap's URL from a file.
	left := filepath.Join(first.dir, "left")
	right := filepath.Join(first.dir, "right")
	err := errors.Join(os.WriteFile(left, []byte("tap://up0\n"), 0o600), os.WriteFile(right, []byte("tap://far\n"), 0o600))
	if err != nil {
		return err
	}
	args := []string{"--vde-plug", left + ":" + right, "--delay", "20+5", "--loss", "1"}
	switch p.fault {
	case reordering:
		args = append(args, "--nofifo")
	case narrow:
		args = append(args, "--band", "12500000") // bytes per second
	}
	cmd := first.host.Command(ctx, "wirefilter", args...)
	// wirefilter exits when its input ends.
	_, err = cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return fmt.Errorf("start wirefilter: %w", err)
	}
	p.helpers = append(p.helpers, cmd)
	err = waitFor(patience, func() bool {
		far, err := first.host.Netlink().LinkByName("far")
		return ctx.Err() != nil || (err == nil && first.host.Netlink().LinkSetNsFd(far, last.host.FD()) == nil)
	})
	if err != nil {
		return fmt.Errorf("wait for the taps of wirefilter: %w", err)
	}
	return errors.Join(first.host.SetUp("up0"), script(last.host, "ip link set far name up0 up"))
}
