// SPDX-License-Identifier: Apache-2.0

// Package apisim simulates the Kubernetes API server for tests that use simulated time (testing/synctest),
// where the real server cannot run. Only tests import it.
//
// The simulation supports resource versions, preconditions, finalizers, selectors, pagination, watches and
// dry runs. It does not validate objects, set defaults or check permissions. TestAnswersAsTheRealServer compares it with
// the real server. All methods are safe for concurrent use.
package apisim

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path"
	"reflect"
	goruntime "runtime"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	appsv1 "k8s.io/api/apps/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"

	"picot.dev/picot/k8s/api/v1alpha1"
)

// Object is an API object of a kind that the simulated server stores.
type Object interface {
	runtime.Object
	metav1.Object
}

// stored is one immutable version of an object, with its JSON.
type stored struct {
	Object
	json []byte
}

// collection holds the objects of one resource. The Server's lock guards its fields.
type collection struct {
	server  *Server
	kind    metav1.TypeMeta
	empty   Object
	objects map[string]*stored // objects holds the current version of each object, by "namespace/name".
	history []change           // history lists all writes of this resource since the server last started.
	watches map[*watch]bool
}

// change records one write. before is nil for a creation, and after is nil for a deletion.
type change struct {
	revision      uint64
	before, after *stored
}

// Server simulates an API server and its database.
type Server struct {
	mu          sync.Mutex
	collections map[string]*collection
	revision    uint64
	// started is the database's revision when the server last started. A watch cannot resume from an earlier
	// revision.
	started uint64
	down    bool
	// pages holds, for each paginated list, the objects that were not sent yet. The continue token of a list
	// is an index into pages.
	pages [][]*stored
}

// Test runs a test with simulated time like [synctest.Test], and adapts client-go to the simulated clock. The
// test must not call t.Parallel.
func Test(t *testing.T, test func(*testing.T)) {
	// Disable client-go's error handlers, one of which sleeps until 1 ms after the time of the previous
	// error. That time may come from the real clock, which is decades ahead of the simulated clock, so the
	// handler would sleep for decades.
	defer func(old []utilruntime.ErrorHandler) { utilruntime.ErrorHandlers = old }(utilruntime.ErrorHandlers)
	utilruntime.ErrorHandlers = nil
	// Run the test on one thread. All timers of a synctest test share one context of the race detector, which
	// can crash if two threads run timers at once (Go 1.26, unlockAndRun in runtime/time.go).
	defer goruntime.GOMAXPROCS(goruntime.GOMAXPROCS(1))
	synctest.Test(t, test)
}

// New returns an empty server.
func New() *Server {
	s := &Server{collections: map[string]*collection{}, revision: 1}
	add := func(resource, version, kind string, empty Object) {
		s.collections[resource] = &collection{server: s, kind: metav1.TypeMeta{APIVersion: version, Kind: kind}, empty: empty,
			objects: map[string]*stored{}, watches: map[*watch]bool{}}
	}
	add(v1alpha1.ResourceNetworks, v1alpha1.APIVersion, v1alpha1.KindNetwork, &v1alpha1.Network{})
	add(v1alpha1.ResourceNetworkEndpoints, v1alpha1.APIVersion, v1alpha1.KindNetworkEndpoint, &v1alpha1.NetworkEndpoint{})
	add(v1alpha1.ResourceFDBEntries, v1alpha1.APIVersion, v1alpha1.KindFDBEntry, &v1alpha1.FDBEntry{})
	add(v1alpha1.ResourceNeighbors, v1alpha1.APIVersion, v1alpha1.KindNeighbor, &v1alpha1.Neighbor{})
	add(v1alpha1.ResourceSRv6Nodes, v1alpha1.APIVersion, v1alpha1.KindSRv6Node, &v1alpha1.SRv6Node{})
	add("leases", "coordination.k8s.io/v1", "Lease", &coordinationv1.Lease{})
	add("daemonsets", "apps/v1", "DaemonSet", &appsv1.DaemonSet{})
	add("nodes", "v1", "Node", &corev1.Node{})
	add("pods", "v1", "Pod", &corev1.Pod{})
	add("namespaces", "v1", "Namespace", &corev1.Namespace{})
	add("services", "v1", "Service", &corev1.Service{})
	add("endpointslices", "discovery.k8s.io/v1", "EndpointSlice", &discoveryv1.EndpointSlice{})
	add("events", "v1", "Event", &corev1.Event{})
	add("customresourcedefinitions", "meta.k8s.io/v1", "PartialObjectMetadata", &metav1.PartialObjectMetadata{})
	return s
}

func (s *Server) collectionOf(o Object) *collection {
	for _, c := range s.collections {
		if reflect.TypeOf(c.empty) == reflect.TypeOf(o) {
			return c
		}
	}
	panic(fmt.Sprintf("apisim does not have %T", o))
}

// Put creates or replaces objects, and sets their versions. The caller must not change them afterwards.
func (s *Server) Put(objects ...Object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range objects {
		s.collectionOf(o).put(o)
	}
}

// Delete deletes the stored object with o's kind and name, if it exists. An object with finalizers only gets
// a deletion timestamp.
func (s *Server) Delete(o Object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.collectionOf(o); c.objects[keyOf(o)] != nil {
		c.delete(c.objects[keyOf(o)])
	}
}

// All returns the objects of a kind in the order of their names. The caller must not change them.
func All[T Object](s *Server) (all []T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var kind T
	for _, o := range s.collectionOf(kind).list(func(*stored) bool { return true }) {
		all = append(all, o.Object.(T))
	}
	return all
}

// Stop ends all watches and refuses connections until the caller calls the returned function. After that,
// watches cannot resume from an earlier revision.
func (s *Server) Stop() (start func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.down = true
	s.endWatches(nil)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.down = false
		s.started = s.revision
		for _, c := range s.collections {
			c.history = nil
		}
	}
}

// Backup copies the database. The returned function restarts the server with that copy and a higher revision,
// as after "etcdutl snapshot restore --bump-revision --mark-compacted".
func (s *Server) Backup() (restore func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	copies := map[*collection]map[string]*stored{}
	for _, c := range s.collections {
		copies[c] = maps.Clone(c.objects)
	}
	return func() {
		defer s.Stop()()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.revision++
		for c, objects := range copies {
			c.objects = objects
		}
	}
}

// Lose removes an object without a watch event, and ends all watches. A client sees the same after a restore of etcd,
// if the server has passed the client's revision again.
func (s *Server) Lose(o Object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.collectionOf(o).objects, keyOf(o))
	s.endWatches(nil)
}

func keyOf(o Object) string { return path.Join(o.GetNamespace(), o.GetName()) }

func (s *Server) version() string { return strconv.FormatUint(s.revision, 10) }

func encode(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return text
}

func (c *collection) decode(text []byte) (Object, error) {
	o := c.empty.DeepCopyObject().(Object)
	return o, json.Unmarshal(text, o)
}

func (c *collection) list(selected func(*stored) bool) (list []*stored) {
	var keys []string
	for key, o := range c.objects {
		if selected(o) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	for _, key := range keys {
		list = append(list, c.objects[key])
	}
	return list
}

// put stores o with a new revision. It removes the object instead if o has a deletion timestamp and no
// finalizers.
func (c *collection) put(o Object) *stored {
	c.server.revision++
	o.GetObjectKind().SetGroupVersionKind(c.kind.GroupVersionKind())
	o.SetResourceVersion(c.server.version())
	if o.GetUID() == "" {
		o.SetUID(types.UID(fmt.Sprintf("%036d", c.server.revision)))
		o.SetCreationTimestamp(metav1.Now())
		o.SetGeneration(1)
	}
	key, result := keyOf(o), &stored{o, encode(o)}
	x := change{c.server.revision, c.objects[key], result}
	c.objects[key] = result
	if o.GetDeletionTimestamp() != nil && len(o.GetFinalizers()) == 0 {
		delete(c.objects, key)
		x.after = nil
	}
	c.history = append(c.history, x)
	for w := range c.watches {
		w.send(x)
	}
	return result
}

func (c *collection) delete(old *stored) *stored {
	if old.GetDeletionTimestamp() != nil {
		return old
	}
	o := old.DeepCopyObject().(Object)
	o.SetDeletionTimestamp(new(metav1.Now()))
	o.SetGeneration(o.GetGeneration() + 1)
	return c.put(o)
}

// request serves a get, create, update, JSON merge patch or delete of one object.
func (c *collection) request(method string, at target, body []byte, dryRun bool) (_ *stored, err error) {
	resource := schema.GroupResource{Resource: at.resource}
	conflict := apierrors.NewConflict(resource, at.name, errors.New("the object has been modified"))
	old := c.objects[path.Join(at.namespace, at.name)]
	switch {
	case method == http.MethodPost:
	case old == nil:
		return nil, apierrors.NewNotFound(resource, at.name)
	case method == http.MethodGet:
		return old, nil
	case method == http.MethodDelete:
		o := metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: new(old.GetUID()), ResourceVersion: new(old.GetResourceVersion())}}
		if json.Unmarshal(body, &o) != nil || *o.Preconditions.UID != old.GetUID() || *o.Preconditions.ResourceVersion != old.GetResourceVersion() {
			return nil, conflict
		}
		if len(o.DryRun) > 0 {
			return old, nil
		}
		return c.delete(old), nil
	case method == http.MethodPatch:
		body, err = jsonpatch.MergePatch(old.json, body)
		if err != nil {
			return nil, err
		}
	}
	o, err := c.decode(body)
	switch {
	case err != nil:
		return nil, err
	case method == http.MethodPost && c.objects[keyOf(o)] != nil:
		return nil, apierrors.NewAlreadyExists(resource, o.GetName())
	case method == http.MethodPost:
	case o.GetResourceVersion() != old.GetResourceVersion():
		return nil, conflict
	// A PUT request never increments metadata.generation here, because picot uses PUT only for Leases,
	// which have no generation.
	case method == http.MethodPut:
	case bytes.Equal(encode(o), old.json):
		return old, nil
	case at.subresource == "" && !bytes.Equal(content(encode(o)), content(old.json)):
		o.SetGeneration(old.GetGeneration() + 1)
	}
	if dryRun {
		o.GetObjectKind().SetGroupVersionKind(c.kind.GroupVersionKind())
		return &stored{o, encode(o)}, nil
	}
	return c.put(o), nil
}

// content returns the part of an object's JSON after the metadata: its spec and status.
func content(object []byte) []byte {
	_, rest, _ := bytes.Cut(object, []byte(`"spec":`))
	return rest
}
