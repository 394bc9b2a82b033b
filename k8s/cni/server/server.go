// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/events"
	"picot.dev/picot/k8s/ipam"
	"picot.dev/picot/k8s/source"
)

// Options configures a Server.
type Options struct {
	Client *client.Client
	Source *source.Source
	Node   string
	// Exists reports whether the node has a device with the given name.
	Exists func(device string) (bool, error)
	// Alias returns the interface alias of a device of the node, or "" if there is no such device.
	Alias func(device string) (string, error)
	// Usable returns an error if a device of the node must not become a port.
	Usable      func(device string) error
	DeviceLocks cniapi.DeviceLocks
	Allocator   *ipam.Allocator
	// MaxPorts is the maximum number of workload ports on the node; 0 means no limit.
	MaxPorts int
	// Findings, if set, returns the agent's findings, some of which keep a pod from starting.
	Findings func() finding.List
	Records  *records.Store
	Reporter Reporter
	Events   *events.Recorder
	Log      *slog.Logger
}

// Reporter tells the owner of a VM what happens in an ADD. podcheck.Checker implements it, and describes the methods.
type Reporter interface {
	WarnVM(pod cniapi.Pod, reason, message string)
	WarnOfRelabel(pod cniapi.Pod, target *metav1.ObjectMeta, key model.EndpointKey)
	AddFailed(r *cniapi.Request, pod *corev1.Pod) (advice string)
}

// Server serves the requests of the CNI plugin.
type Server struct {
	o     Options
	slots chan struct{} // slots is a semaphore that limits how many pods are attached at the same time.

	// passed caches a Pod and its Namespace between the requests of one CNI ADD, so that they are
	// read only once. Its keys have the type nextRequest, and its values the type *podObjects.
	passed sync.Map

	clusterID atomic.Value // clusterID holds a string after the first successful readClusterID.

	// endpointChange holds a channel on which requests wait for the next change of any endpoint of this node.
	// Each change closes the channel and replaces it with a new one.
	endpointChange atomic.Pointer[chan struct{}]

	taint finding.Latest

	// rehearsal is nil unless the Server predicts the ADD of a pod that does not exist yet.
	rehearsal *rehearsal
}

// New returns a Server. Call New before starting the Source in o, because New registers a callback with that
// Source.
func New(o Options) *Server {
	s := &Server{o: o, slots: make(chan struct{}, maxConcurrentAdds)}
	s.endpointChange.Store(new(make(chan struct{})))
	o.Source.OnChange(func(changed source.Object) {
		if changed.Kind == v1alpha1.KindNetworkEndpoint {
			close(*s.endpointChange.Swap(new(make(chan struct{}))))
		}
	})
	return s
}

// Handle registers the handlers for the CNI plugin's requests in mux.
func (s *Server) Handle(mux *http.ServeMux) {
	handle(mux, cniapi.PathStatus, func(context.Context, *cniapi.Request) (any, error) { return nil, s.available() })
	handle(mux, cniapi.PathAsks, func(ctx context.Context, r *cniapi.Request) (any, error) { return s.asks(ctx, r) })
	handle(mux, cniapi.PathPlan, func(ctx context.Context, r *cniapi.Request) (any, error) { return s.plan(ctx, r) })
	handle(mux, cniapi.PathAttach, func(ctx context.Context, r *cniapi.Request) (any, error) { return s.attach(ctx, r) })
	handle(mux, cniapi.PathPlanDHCP, func(ctx context.Context, r *cniapi.Request) (any, error) { return s.planDHCP(ctx, r) })
	handle(mux, cniapi.PathAttachDHCP, func(ctx context.Context, r *cniapi.Request) (any, error) { return s.attachDHCP(ctx, r) })
	handle(mux, cniapi.PathDetach, func(ctx context.Context, r *cniapi.Request) (any, error) { return nil, s.detach(ctx, r) })
	handle(mux, cniapi.PathGC, func(ctx context.Context, r *cniapi.Request) (any, error) { return nil, s.collect(ctx, r) })
	handle(mux, cniapi.PathFailed, func(ctx context.Context, r *cniapi.Request) (any, error) { return s.addFailed(ctx, r), nil })
	handle(mux, cniapi.PathNotBlocked, func(ctx context.Context, r *cniapi.Request) (any, error) { return nil, s.warnOfPodDHCP(ctx, r) })
}

// HandleNone registers handlers that refuse each request of the CNI plugin, with the given text as the
// reason. An agent that runs no Server uses it.
func HandleNone(mux *http.ServeMux, why string) {
	handle(mux, "/cni/", func(context.Context, *cniapi.Request) (any, error) { return nil, request.RetryLater("%s", why) })
}

// maxRequest is the maximum size of a request's body, in bytes.
const maxRequest = 1 << 20

func handle(mux *http.ServeMux, path string, f func(context.Context, *cniapi.Request) (any, error)) {
	mux.HandleFunc("POST "+path, func(w http.ResponseWriter, r *http.Request) {
		var call cniapi.Request
		err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequest)).Decode(&call)
		if err != nil {
			err = request.Refuse("decode the request: %v", err).Advise("install agent and plugin of the same version")
		}
		var answer any
		if err == nil {
			answer, err = f(r.Context(), &call)
		}
		w.Header().Set("Content-Type", "application/json")
		if err != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
			answer = asCNI(err)
		}
		_ = json.NewEncoder(w).Encode(answer)
	})
}

// available returns an error if the agent cannot attach pods now.
func (s *Server) available() error {
	if !s.o.Source.Ready() {
		return request.RetryLater("agent of node %s has not read all objects from the API server yet", s.o.Node)
	}
	if failing := s.o.Source.WatchFindings(true).Only(finding.Unready); len(failing) > 0 {
		return request.RetryLater("agent of node %s cannot read picot's objects (%s)", s.o.Node, failing[0].Code).Advise("%s", failing[0].Remedy)
	}
	return nil
}

// cniError is an error in the form of the CNI specification ("Error"), which the plugin passes on.
type cniError struct {
	Code uint   `json:"code"`
	Msg  string `json:"msg"`
}

const (
	codeInvalidConfig = 7
	codeTryAgainLater = 11
)

// asCNI converts err to a CNI error. If the API server refused a request as invalid or forbidden, the result
// reports an invalid configuration. Otherwise it asks the runtime to try again later.
func asCNI(err error) *cniError {
	if refusal, ok := errors.AsType[*request.Refusal](err); ok {
		if refusal.Temporary {
			return &cniError{codeTryAgainLater, refusal.Error()}
		}
		return &cniError{codeInvalidConfig, refusal.Error()}
	}
	if apierrors.IsInvalid(err) || apierrors.IsForbidden(err) {
		return &cniError{codeInvalidConfig, err.Error()}
	}
	return &cniError{codeTryAgainLater, err.Error()}
}

// requestTimeout is the timeout of a request that serves no CNI call.
const requestTimeout = 10 * time.Second

// cleanupTimeout is the time limit for deleting the endpoints of a failed ADD.
const cleanupTimeout = 10 * time.Second

// Load reads the files that record the pods' interfaces. It tells Options.Source to keep using the endpoints
// of those interfaces, even if their NetworkEndpoints are deleted. Call Load before running the Source.
//
// During an upgrade, call Load again before the new agent starts writing to the API server. The old agent may
// have attached more pods since the first call.
func (s *Server) Load() { s.o.Records.Load(s.HasDevice) }

// Run deletes the endpoints of ended pods until ctx ends. Only one agent of a node may run it at a time.
func (s *Server) Run(ctx context.Context) {
	s.o.Records.RemoveIncomplete()
	defer s.o.Records.Flush()
	s.sweepAll(ctx)
}
