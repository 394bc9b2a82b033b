// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
)

// reuseTime is how long the requests of one CNI ADD may reuse the Pod and Namespace that an earlier request
// of that ADD read. After that time both are read again, because they may have changed.
const reuseTime = 2 * time.Second

// podObjects is the metadata of a Pod and its Namespace. An ADD reads both from the API server and
// not from a cache, because a stale cache could admit or refuse the pod wrongly.
type podObjects struct {
	pod *metav1.ObjectMeta
	// complete is true once a request has read the Namespace and the VM.
	complete        bool
	namespaceLabels map[string]string
	vm              *request.VM // vm is nil for an ordinary pod.
	tap             cniapi.Tap  // tap holds the settings for the pod's tap devices.
	ports           []v1alpha1.NamedPort
	// idle is the reservation of the pod's only attachment, if the plan has found it stored and unused.
	idle   *request.Reservation
	readAt time.Time // readAt is when the agent began to read the Pod from the API server.
}

// nextRequest is the key of a cached Pod and Namespace. During one CNI ADD the plugin sends several requests
// to the agent, and each saves these objects for the next. The key identifies the request that may use them.
type nextRequest struct {
	path, id string
	pod      cniapi.Pod
}

// passOn saves the Pod and Namespace that the request r has read from the API server. One CNI ADD makes
// several requests to the agent, and the next one can then reuse these objects. The argument path is the URL
// path of that next request.
func (s *Server) passOn(r *cniapi.Request, path string, o *podObjects) {
	key := nextRequest{path, r.ID, r.Pod}
	s.passed.Store(key, o)
	time.AfterFunc(reuseTime, func() { s.passed.CompareAndDelete(key, o) })
}

// objects returns the Pod of the request r, with its VM and its Namespace.
func (s *Server) objects(ctx context.Context, r *cniapi.Request, path string) (*podObjects, error) {
	o, err := s.podObjects(ctx, r, path)
	if err != nil || o.complete {
		return o, err
	}
	o.vm, err = s.ReadVM(ctx, o.pod)
	if err != nil {
		return nil, err
	}
	namespace, err := s.o.Client.Core().Namespaces().Get(ctx, o.pod.Namespace, metav1.GetOptions{})
	if err != nil {
		return nil, request.RetryLater("read Namespace %s: %v", o.pod.Namespace, err)
	}
	o.namespaceLabels = namespace.Labels
	o.complete = true
	return o, s.readClusterID(ctx)
}

// podObjects returns the objects that an earlier request of the same CNI ADD has saved for this URL path. If there
// are no recent ones, it reads only the Pod from the API server.
func (s *Server) podObjects(ctx context.Context, r *cniapi.Request, path string) (*podObjects, error) {
	if s.rehearsal != nil {
		return s.rehearsal.read, nil
	}
	if passed, ok := s.passed.LoadAndDelete(nextRequest{path, r.ID, r.Pod}); ok {
		if o := *passed.(*podObjects); time.Since(o.readAt) < reuseTime && !s.replacesEndpoint(r) {
			return &o, nil
		}
	}
	began := time.Now()
	pod, err := s.pod(ctx, r.Pod)
	if err != nil {
		return nil, err
	}
	return newPodObjects(pod, began), nil
}

func newPodObjects(pod *corev1.Pod, readAt time.Time) *podObjects {
	return &podObjects{pod: &pod.ObjectMeta, tap: request.TapOf(pod), ports: request.NamedPorts(pod), readAt: readAt}
}

// replacesEndpoint reports whether an attach request would create an endpoint whose name is already taken on
// this node. The existing endpoint may belong to a newer Pod with the same name. So before the caller deletes
// that endpoint, it must read the Pod again and check the Pod's UID.
func (s *Server) replacesEndpoint(r *cniapi.Request) bool {
	return slices.ContainsFunc(r.Attachments, func(a cniapi.Attachment) bool {
		_, exists := s.o.Source.Endpoint(model.EndpointKey{Namespace: r.Pod.Namespace, Name: a.Endpoint})
		return exists
	})
}

// pod reads a Pod from the API server. It fails if the Pod's UID is not the one that the container
// runtime passed, which means that another pod with the same name has replaced it.
func (s *Server) pod(ctx context.Context, p cniapi.Pod) (*corev1.Pod, error) {
	if p.Namespace == "" || p.Name == "" {
		return nil, request.Refuse("CNI_ARGS has no K8S_POD_NAMESPACE and K8S_POD_NAME: picot attaches pods of Kubernetes only")
	}
	o, err := s.o.Client.Core().Pods(p.Namespace).Get(ctx, p.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, request.RetryLater("Pod %s/%s does not exist", p.Namespace, p.Name)
	}
	if err != nil {
		return nil, request.RetryLater("read Pod %s/%s: %v", p.Namespace, p.Name, err)
	}
	if p.UID != "" && p.UID != string(o.UID) && p.UID != o.Annotations[corev1.MirrorPodAnnotationKey] {
		return nil, request.RetryLater("Pod %s/%s was replaced by another of the same name", p.Namespace, p.Name)
	}
	return o, nil
}
