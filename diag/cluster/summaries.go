// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/lease"
)

// summaries returns each agent's status.Summary, sorted by node name.
//
// It waits for the next renewal of each node's Lease. So no answer is older than the call, an agent that has just
// died is noticed, and no clocks are compared.
func (c *cluster) summaries(ctx context.Context) ([]answer, error) {
	began := time.Now()
	first, err := c.nodeLeases(ctx)
	if err != nil {
		return nil, err
	}
	answers := make([]answer, len(c.agents))
	for i, a := range c.agents {
		answers[i].agent = a
		if a.problem != "" {
			answers[i].err = errors.New(a.problem)
		}
	}
	for waiting := true; waiting; {
		if err := sleep(ctx, pollEvery/2); err != nil {
			return nil, err
		}
		now, err := c.nodeLeases(ctx)
		if err != nil {
			return nil, err
		}
		waiting = false
		for i := range answers {
			a := &answers[i]
			if a.out != nil || a.err != nil {
				continue
			}
			l := now[a.node]
			summary, limit := l.Annotations[lease.SummaryAnnotation], c.renewalWithin(&l)
			switch {
			case summary != "" && !l.Spec.RenewTime.Equal(first[a.node].Spec.RenewTime):
				a.out = []byte(summary)
			case time.Since(began) > limit:
				a.err = fmt.Errorf("the agent has not written its status to its Lease within %v", limit)
			default:
				waiting = true
			}
		}
	}
	return answers, nil
}

// renewalWithin returns how long to wait for a renewal. An agent renews at least three times in its Lease's duration.
// A hostile one could set any duration, so that counts only up to a limit.
func (c *cluster) renewalWithin(l *coordinationv1.Lease) time.Duration {
	if l.Spec.LeaseDurationSeconds == nil {
		return c.timeout
	}
	return max(c.timeout, min(time.Duration(*l.Spec.LeaseDurationSeconds)*time.Second/2, 2*time.Minute))
}

// nodeLeases returns the nodes' Leases by name.
func (c *cluster) nodeLeases(ctx context.Context) (map[string]coordinationv1.Lease, error) {
	list, err := c.api.Leases(v1alpha1.NodesNamespace).List(ctx, metav1.ListOptions{})
	if apierrors.IsForbidden(err) {
		return nil, fmt.Errorf("list the nodes' Leases: %w: ask for the ClusterRole picot-status", err)
	}
	if err != nil {
		return nil, fmt.Errorf("list the nodes' Leases: %w", err)
	}
	byName := map[string]coordinationv1.Lease{}
	for _, l := range list.Items {
		byName[l.Name] = l
	}
	return byName, nil
}
