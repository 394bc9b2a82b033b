// SPDX-License-Identifier: Apache-2.0

package events

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"

	"golang.org/x/time/rate"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
)

// Recorder writes Kubernetes Events. Create one with New.
type Recorder struct {
	api       client.Core
	component string
	node      string
	log       *slog.Logger
	queues    atomic.Pointer[queues] // nil while Run is not running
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
	out := sink{ctx: ctx, api: r.api, limit: rate.NewLimiter(maxRate, maxBurst)}
	source := corev1.EventSource{Component: r.component, Host: r.node}
	r.queues.Store(&queues{ordinary: newPool(out, source), traffic: newPool(out, source)})
	<-ctx.Done()
	r.queues.Store(nil)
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

// Node records a warning Event about a Node. Like the kubelet it uses the name as the UID, which
// "kubectl describe node" looks for.
func (r *Recorder) Node(name, reason, message string) {
	r.record(&corev1.ObjectReference{APIVersion: "v1", Kind: "Node", Name: name, UID: types.UID(name)}, true, reason, message)
}

// VM records a warning Event about a VirtualMachine or VirtualMachineInstance of KubeVirt.
func (r *Recorder) VM(namespace string, vm metav1.OwnerReference, reason, message string) {
	r.record(&corev1.ObjectReference{APIVersion: vm.APIVersion, Kind: vm.Kind, Namespace: namespace, Name: vm.Name, UID: vm.UID}, true, reason, message)
}

// Traffic records an Event about the frames of a workload. Other hosts can cause such Events, so they do not count
// towards the limit of the object's other Events. The caller must limit their rate.
func (r *Recorder) Traffic(namespace string, o metav1.OwnerReference, warning bool, reason, message string) {
	ref := corev1.ObjectReference{APIVersion: o.APIVersion, Kind: o.Kind, Namespace: namespace, Name: o.Name, UID: o.UID}
	r.enqueue(true, &ref, warning, reason, message)
}

func (r *Recorder) record(ref *corev1.ObjectReference, warning bool, reason, message string) {
	r.enqueue(false, ref, warning, reason, message)
}

func (r *Recorder) enqueue(traffic bool, ref *corev1.ObjectReference, warning bool, reason, message string) {
	running := r.queues.Load()
	if running == nil || ref.Name == "" {
		return
	}
	eventType := corev1.EventTypeNormal
	if warning {
		eventType = corev1.EventTypeWarning
	}
	message = strings.ToValidUTF8(message[:min(len(message), maxMessage)], "")
	p := running.ordinary
	if traffic {
		p = running.traffic
	}
	p.forEvent(ref.Namespace).Event(ref, eventType, reason, message)
}
