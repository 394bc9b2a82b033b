// SPDX-License-Identifier: Apache-2.0

package demo

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"time"

	"picot.dev/picot/diag/ping"
	"picot.dev/picot/test/lab"
)

type pair struct{ from, to *lab.Pod }

// pairs returns ordered pairs of pods. If cross is true, it returns all pairs whose pods are on different
// nodes; otherwise it returns all pairs whose pods share a node.
func pairs(pods []*lab.Pod, cross bool) []pair {
	var all []pair
	for _, a := range pods {
		for _, b := range pods {
			if a != b && (a.Node != b.Node) == cross {
				all = append(all, pair{a, b})
			}
		}
	}
	return all
}

func address(p *lab.Pod, family int) netip.Addr {
	if family == 4 {
		return p.IP4()
	}
	return p.IP6()
}

const (
	pingCount = 10
	pingSize  = 100 // in bytes
)

// pings sends echo requests between all pairs of pods, and checks that each request gets exactly one reply.
func pings(ctx context.Context, all []pair, family int) (string, error) {
	err := inParallel(all, func(p pair) error {
		to := address(p.to, family)
		if _, err := echoes(ctx, p.from, to, pingCount, pingWait, nil); err != nil {
			return fmt.Errorf("%s to %s: %w", p.from.Name, p.to.Name, err)
		}
		return nil
	})
	return fmt.Sprintf("%d pairs of pods, %d of %d answered", len(all), len(all)*pingCount, len(all)*pingCount), err
}

// pingWait is how long the demo waits for a reply that must arrive, even on a busy machine.
const pingWait = time.Minute

// echoes sends count echo requests whose data consists of the bytes in marker, and returns the number of
// replies. It returns an error unless each request got exactly one reply within the duration "wait".
func echoes(ctx context.Context, from *lab.Pod, to netip.Addr, count int, wait time.Duration, marker []byte) (answered int, err error) {
	o := ping.Options{Count: count, Interval: 20 * time.Millisecond, Wait: wait, Pattern: marker}
	var r ping.Result
	err = from.Do(func() error {
		results, err := ping.Run(ctx, o, ping.Target{Addr: to, Size: pingSize})
		r = results[0]
		return cmp.Or(err, r.SendErr)
	})
	if err == nil && (r.Answered < count || r.Duplicates > 0) {
		err = fmt.Errorf("ping %s: %d of %d requests answered, %d duplicate replies", to, r.Answered, count, r.Duplicates)
	}
	return r.Answered, err
}

func (c *Cluster) pingBlue(ctx context.Context) (string, error) {
	all := append(pairs(c.Blue, false), pairs(c.Blue, true)...)
	err := inParallel([]int{4, 6}, func(family int) error {
		_, err := pings(ctx, all, family)
		return err
	})
	return fmt.Sprintf("the blue pods reach each other at the same addresses: %d pairs, v4 and v6, %d of %d answered",
		len(all), 2*len(all)*pingCount, 2*len(all)*pingCount), err
}
