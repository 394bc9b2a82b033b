// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// This file checks that the pods of a site reach each other, and explains a failure.

// reach waits until the pod "to" answers ten pings in a row from the pod "from". It then sends ten more pings, and
// fails the test if any is lost. reach does this for IPv4 and for IPv6.
func (s *site) reach(from, to *lab.Pod) {
	s.t.Helper()
	s.reachEach([2]*lab.Pod{from, to})
}

// reachEach is reach for several pairs of pods at once.
func (s *site) reachEach(pairs ...[2]*lab.Pod) {
	s.t.Helper()
	var nodes []*lab.Node
	for _, n := range s.Nodes() {
		if slices.ContainsFunc(pairs, func(p [2]*lab.Pod) bool { return p[0].Node == n || p[1].Node == n }) {
			nodes = append(nodes, n)
		}
	}
	errs := make([]error, len(pairs))
	pingAll := func(deadline string) error {
		var pings sync.WaitGroup
		for i, p := range pairs {
			pings.Go(func() {
				errs[i] = inBoth(func(f family) error {
					if _, err := testnet.Echoes(s.ctx, p[0], 10, "-i", "0.01", "-w", deadline, f.of(p[1]).String()); err != nil {
						return fmt.Errorf("%s to %s: %w", p[0].Name, p[1].Name, err)
					}
					return nil
				})
			})
		}
		pings.Wait()
		return errors.Join(errs...)
	}
	ended := false
	defer func() {
		if i := slices.IndexFunc(errs, func(err error) bool { return err != nil }); !ended && i >= 0 {
			s.explain(pairs[i][0], pairs[i][1])
		}
	}()
	testkit.Eventually(s.t, "the pods reach each other", func() error { return pingAll("2") })
	before := s.samples(nodes...)
	if err := pingAll(pingPatience); err != nil {
		s.t.Errorf("pings failed after they had worked: %v\nthese counters changed:", err)
		s.counted(before)
	}
	ended = true
}

// explain logs the counters and the state of the pods and nodes, to show why one pod does not reach another.
func (s *site) explain(from, to *lab.Pod) {
	s.t.Helper()
	before := s.samples(s.Nodes()...)
	err := inBoth(func(f family) error {
		_, err := testnet.Echoes(s.ctx, from, 10, "-i", "0.01", f.of(to).String())
		return err
	})
	s.t.Logf("%s to %s: %v; meanwhile:", from.Name, to.Name, err)
	s.counted(before)
	for _, p := range []*lab.Pod{from, to} {
		for _, what := range []string{"-s address show", "neighbour show", "route show table all"} {
			s.t.Logf("%s, ip %s:\n%s", p.Name, what, s.ip(p.Netns(), what))
		}
	}
	for _, n := range s.Nodes() {
		for _, what := range []string{"status", "fdb", "neigh", "ports"} {
			out, err := n.Run(s.ctx, picot, "show", what, "-o", "wide", "--run-dir", n.RunDir())
			s.t.Logf("%s, picot show %s: %v\n%s", n.Name, what, err, out)
		}
		s.t.Logf("%s, ip link:\n%s", n.Name, s.ip(n.Netns(), "-d link show"))
	}
}

// reachAll checks that pings work within the first node, and from each node to the other.
func (s *site) reachAll() {
	s.t.Helper()
	s.reachEach([2]*lab.Pod{s.a1, s.a2}, [2]*lab.Pod{s.a1, s.b1}, [2]*lab.Pod{s.b1, s.a2})
}
