// SPDX-License-Identifier: Apache-2.0

package events

import (
	"context"
	"errors"

	"golang.org/x/time/rate"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/k8s/client"
)

// A node writes at most maxRate Events per second, after a burst of maxBurst.
const maxRate, maxBurst = 5, 50

// sink writes the Events of all queues to the API server. Each queue sends one request at a time, and the limiter
// serves the requests in order, so the queues take turns.
type sink struct {
	ctx   context.Context // the methods of record.EventSink take no context
	api   client.Core
	limit *rate.Limiter
}

// Create implements record.EventSink.
func (s sink) Create(e *corev1.Event) (*corev1.Event, error) {
	if err := s.limit.Wait(s.ctx); err != nil {
		return nil, err
	}
	return s.api.Events(e.Namespace).Create(s.ctx, e, metav1.CreateOptions{})
}

// Patch implements record.EventSink.
func (s sink) Patch(e *corev1.Event, patch []byte) (*corev1.Event, error) {
	if err := s.limit.Wait(s.ctx); err != nil {
		return nil, err
	}
	return s.api.Events(e.Namespace).Patch(s.ctx, e.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{})
}

// Update implements record.EventSink. client-go never calls it, and picot's accounts may not update Events.
func (sink) Update(*corev1.Event) (*corev1.Event, error) { return nil, errors.ErrUnsupported }
