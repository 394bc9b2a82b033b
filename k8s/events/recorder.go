// SPDX-License-Identifier: Apache-2.0

package events

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"

	"golang.org/x/time/rate"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/record"
	"k8s.io/klog/v2"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
)

// A node writes at most maxRate Events per second, after a burst of maxBurst.
const maxRate, maxBurst = 5, 50

// Recorder writes Kubernetes Events. Create one with New.
type Recorder struct {
	api       client.Core
	component string
	node      string
	log       *slog.Logger
	// to is the client-go recorder to which Events are passed. It is nil while Recorder.Run is not running.
	to atomic.Pointer[record.EventRecorderLogger]
}

// maxMessage is the maximum length of an Event's message in events.k8s.io/v1, in bytes.
const maxMessage = 1024

// New returns the Recorder of a program, such as picot-agent, on a node. It drops all Events until Run is called.
func New(api *client.Client, component, node string, log *slog.Logger) *Recorder {
	return &Recorder{api: api.Core(), component: component, node: node, log: log}
}

// Run sends the recorded Events to the API server until ctx ends.
func (r *Recorder) Run(ctx context.Context) {
	ctx = klog.NewContext(ctx, client.Quiet(r.log))
	b := record.NewBroadcaster(record.WithContext(ctx))
	b.StartRecordingToSink(&sink{ctx: ctx, api: r.api, limit: rate.NewLimiter(maxRate, maxBurst)})
	to := b.NewRecorder(runtime.NewScheme(), corev1.EventSource{Component: r.component, Host: r.node})
	r.to.Store(&to)
	<-ctx.Done()
	r.to.Store(nil)
	b.Shutdown()
}

// Endpoint records an Event about a NetworkEndpoint. Set warning if the user should act. reason is one word
// in UpperCamelCase.
func (r *Recorder) Endpoint(e model.EndpointRef, warning bool, reason, format string, args ...any) {
	r.Object(model.Ref{Kind: v1alpha1.KindNetworkEndpoint, Namespace: e.Namespace, Name: e.Name}, e.UID, warning, reason, format, args...)
}

// Object records an Event about a picot object of any kind. "kubectl describe" shows the Event only if uid is
// the object's UID.
func (r *Recorder) Object(ref model.Ref, uid string, warning bool, reason, format string, args ...any) {
	r.record(&corev1.ObjectReference{
		APIVersion: v1alpha1.APIVersion, Kind: ref.Kind, Namespace: ref.Namespace, Name: ref.Name, UID: types.UID(uid),
	}, warning, reason, fmt.Sprintf(format, args...))
}

// Pod records an Event about a Pod.
func (r *Recorder) Pod(pod *corev1.Pod, warning bool, reason, message string) {
	r.record(&corev1.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID}, warning, reason, message)
}

func (r *Recorder) record(ref *corev1.ObjectReference, warning bool, reason, message string) {
	to := r.to.Load()
	if to == nil || ref.Name == "" {
		return
	}
	kind := corev1.EventTypeNormal
	if warning {
		kind = corev1.EventTypeWarning
	}
	(*to).Event(ref, kind, reason, strings.ToValidUTF8(message[:min(len(message), maxMessage)], ""))
}

// sink implements record.EventSink: it writes Events to the API server at a limited rate. client-go calls it
// from one goroutine.
type sink struct {
	ctx   context.Context
	api   client.Core
	limit *rate.Limiter
}

func (s *sink) Create(e *corev1.Event) (*corev1.Event, error) {
	if err := s.limit.Wait(s.ctx); err != nil {
		return nil, err
	}
	return s.api.Events(e.Namespace).Create(s.ctx, e, metav1.CreateOptions{})
}

// Update implements record.EventSink. client-go's recorder never calls it, because it patches existing
// Events.
func (s *sink) Update(*corev1.Event) (*corev1.Event, error) { return nil, errors.ErrUnsupported }

func (s *sink) Patch(e *corev1.Event, data []byte) (*corev1.Event, error) {
	if err := s.limit.Wait(s.ctx); err != nil {
		return nil, err
	}
	return s.api.Events(e.Namespace).Patch(s.ctx, e.Name, types.StrategicMergePatchType, data, metav1.PatchOptions{})
}
