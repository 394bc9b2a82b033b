// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"fmt"
	"time"

	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/table"
)

// maxChanges limits the number of FDB changes in one measurement.
const maxChanges = 5000

// benchChange measures the time from changing one entry of a large FDB until the new snapshot is published.
func benchChange(ctx context.Context, s *session) error {
	b, err := bigTables(s.memory)
	if err != nil {
		return err
	}
	return s.measureChange(ctx, "change", b, s.memory)
}

// benchScale measures the cost of a frame and of an FDB change, for FDB sizes that grow by factors of ten.
func benchScale(ctx context.Context, s *session) error {
	clock := clockCost()
	for entries := 100; entries <= s.memory; entries *= 10 {
		b, err := bigTables(entries)
		if err != nil {
			return err
		}
		times, allocs, err := s.walkSlices(ctx, b.Snapshot(), toRandomMAC(entries))
		if err != nil {
			return err
		}
		r := slicesRow(fmt.Sprintf("decision + encapsulation, %d FDB entries", entries), times, allocs, clock)
		r.Benchmark = "scale"
		s.add(r)
		if err := s.measureChange(ctx, "scale", b, entries); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) measureChange(ctx context.Context, benchmark string, b *table.Builder, entries int) (err error) {
	config := fastpath.DefaultConfig()
	config.CPUs, config.MaxPorts = []int{forwardCPU}, 16
	e, err := fastpath.New(config)
	if err != nil {
		return err
	}
	if err := e.Start(); err != nil {
		return err
	}
	defer func() {
		if serr := e.Stop(); err == nil {
			err = serr
		}
	}()
	e.Publish(b.Snapshot())
	var took []float64
	for end := time.Now().Add(2 * s.Duration); time.Now().Before(end) && len(took) < maxChanges && ctx.Err() == nil; {
		i := len(took)
		entry := table.FDBEntry{MAC: bigMAC(i * 7919 % entries), Node: otherNode, Segment: table.Segment(1 + i%4093), Static: true}
		start := time.Now()
		if err := b.SetFDB(benchNetwork, entry); err != nil {
			return err
		}
		e.Publish(b.Snapshot())
		took = append(took, float64(time.Since(start).Nanoseconds())/1e6)
	}
	r := single(benchmark, fmt.Sprintf("one change in a network of %d entries", entries), "ms",
		Spread{Median: quantile(took, 0.5), Min: quantile(took, 0), Max: quantile(took, 0.99), N: len(took)}, atMost(1))
	r.Note = fmt.Sprintf("median [fastest..p99] of %d changes, each published", len(took))
	s.add(r)
	return ctx.Err()
}
