// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/lease"
)

// period is the time in which the agents wrote the summaries of a report, by the API server's clock.
type period struct{ oldest, read time.Time }

// summaries returns each agent's status.Summary from its last renewal of its Lease, sorted by node name.
func (c *cluster) summaries(ctx context.Context) ([]answer, period, error) {
	leases, err := c.nodeLeases(ctx)
	if err != nil {
		return nil, period{}, err
	}
	now := c.clock.now()
	written := period{oldest: now, read: now}
	answers := make([]answer, len(c.agents))
	for i, a := range c.agents {
		answers[i].agent = a
		l := leases[a.node]
		summary := l.Annotations[lease.SummaryAnnotation]
		switch age := now.Sub(lastWrite(&l)); {
		case a.problem != "":
			answers[i].err = errors.New(a.problem)
		case summary == "":
			answers[i].err = errors.New("the agent has not written its status to its Lease")
		case age > maxAge(&l):
			answers[i].err = fmt.Errorf("the agent has not written its status to its Lease for more than %v", maxAge(&l))
		default:
			answers[i].out = []byte(summary)
			if at := lastWrite(&l); at.Before(written.oldest) {
				written.oldest = at
			}
		}
	}
	return answers, written, nil
}

// lastWrite returns when a Lease was last renewed. It prefers the API server's record to the node's clock.
func lastWrite(l *coordinationv1.Lease) time.Time {
	for _, f := range l.ManagedFields {
		var owned struct {
			Spec struct {
				RenewTime *struct{} `json:"f:renewTime"`
			} `json:"f:spec"`
		}
		if f.Time != nil && f.FieldsV1 != nil && json.Unmarshal(f.FieldsV1.GetRawBytes(), &owned) == nil && owned.Spec.RenewTime != nil {
			return f.Time.Time
		}
	}
	if l.Spec.RenewTime == nil {
		return time.Time{}
	}
	return l.Spec.RenewTime.Time
}

// maxAge returns the age at which a summary no longer counts. An agent renews at least three times in its Lease's
// duration. A hostile one could set any duration, so that counts only up to a limit.
func maxAge(l *coordinationv1.Lease) time.Duration {
	const shortest = 3 * time.Second // the API server's times have whole seconds
	if l.Spec.LeaseDurationSeconds == nil {
		return shortest
	}
	return max(shortest, min(time.Duration(*l.Spec.LeaseDurationSeconds)*time.Second/2, 2*time.Minute))
}

// serverClock tells the API server's time, because the clocks of the user and of the nodes may be wrong.
type serverClock struct{ ahead atomic.Int64 }

func (c *serverClock) now() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }

// wrap returns a transport that sets the clock from each response.
func (c *serverClock) wrap(next http.RoundTripper) http.RoundTripper { return clockReader{next, c} }

type clockReader struct {
	next  http.RoundTripper
	clock *serverClock
}

// RoundTrip implements http.RoundTripper.
func (r clockReader) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := r.next.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	if date, err := http.ParseTime(response.Header.Get("Date")); err == nil {
		r.clock.ahead.Store(int64(time.Until(date)))
	}
	return response, nil
}

// WrappedRoundTripper lets client-go find the transport below.
func (r clockReader) WrappedRoundTripper() http.RoundTripper { return r.next }

// nodeLeases returns the nodes' Leases by name.
func (c *cluster) nodeLeases(ctx context.Context) (map[string]coordinationv1.Lease, error) {
	list, err := c.api.Leases(v1alpha1.NodesNamespace).List(ctx, metav1.ListOptions{})
	if apierrors.IsForbidden(err) {
		return nil, model.Fault{
			Cause:  fmt.Sprintf("list the nodes' Leases: %v", err),
			Remedy: "ask for the ClusterRole picot-status",
		}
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
