// SPDX-License-Identifier: Apache-2.0

package apisim

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/selection"
	"k8s.io/client-go/rest"

	"picot.dev/picot/k8s/api/v1alpha1"
)

// Faults describes the simulated failures of one client's connection.
type Faults struct {
	Cut      bool          // Cut, if true, ends the client's open watches and refuses its new requests.
	Delay    time.Duration // Delay is added to the usual 1 ms that each request takes.
	WatchLag time.Duration // WatchLag is how long each watch event is delayed.
	// Loss is the fraction of requests that fail. A third of them get status 429, a third get 500, and a
	// third take effect but lose their response.
	Loss float64
	// BrokenWatches names a resource whose new watches are accepted, and then end with an error.
	BrokenWatches string
	// OldEtcd, if true, makes the server act as Kubernetes 1.34 on etcd 3.4.16: streamed lists and watches without a
	// version end with an error.
	OldEtcd bool
}

// Cause classifies a request by verb and resource. Besides the Kubernetes verbs there is "refresh", for a
// patch that writes only a binding's lastObserved and VLAN. The resource of a Lease includes its namespace, as in
// "leases/picot-nodes".
type Cause struct{ Verb, Resource string }

// Cost counts the load that a client puts on the simulated API server: requests and watch events.
type Cost struct{ Requests, Events int }

// Link is one client's connection to the simulated API server. The Server's lock guards its fields.
type Link struct {
	server *Server
	faults Faults
	costs  map[Cause]Cost
}

// Link returns a new connection to the server, without faults.
func (s *Server) Link() *Link { return &Link{server: s, costs: map[Cause]Cost{}} }

// Config returns the configuration of a client that uses l.
func (l *Link) Config() *rest.Config {
	return &rest.Config{Host: "http://api.test", Transport: l, ContentType: "application/json"}
}

// Set replaces the simulated failures of the connection.
func (l *Link) Set(f Faults) {
	l.server.mu.Lock()
	defer l.server.mu.Unlock()
	l.faults = f
	if f.Cut {
		l.server.endWatches(l)
	}
}

// TakeCosts returns the connection's requests and events since the last call, and resets the counters.
func (l *Link) TakeCosts() map[Cause]Cost {
	l.server.mu.Lock()
	defer l.server.mu.Unlock()
	defer clear(l.costs)
	return maps.Clone(l.costs)
}

// Watches returns the number of open watches.
func (l *Link) Watches() int {
	l.server.mu.Lock()
	defer l.server.mu.Unlock()
	return len(l.server.watchesOf(l))
}

func (l *Link) count(cause Cause, c Cost) {
	before := l.costs[cause]
	l.costs[cause] = Cost{before.Requests + c.Requests, before.Events + c.Events}
}

// target holds the parts of a request's URL path.
type target struct{ namespace, resource, name, subresource string }

func targetOf(path string) (t target) {
	_, path, _ = strings.Cut(path, "/v1")
	parts := append(strings.Split(path, "/")[1:], "", "")
	if parts[0] == "namespaces" && parts[2] != "" {
		t.namespace = parts[1]
		parts = parts[2:]
	}
	t.resource = parts[0]
	t.name = parts[1]
	t.subresource = parts[2]
	return t
}

func (t target) cause(verb string) Cause {
	if t.resource == "leases" {
		return Cause{verb, "leases/" + t.namespace}
	}
	return Cause{verb, t.resource}
}

// RoundTrip implements http.RoundTripper.
func (l *Link) RoundTrip(r *http.Request) (*http.Response, error) {
	s := l.server
	s.mu.Lock()
	delay := time.Millisecond + l.faults.Delay
	s.mu.Unlock()
	select {
	case <-time.After(delay):
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var body io.ReadCloser
	var err error
	switch luck := rand.Float64(); {
	case s.down || l.faults.Cut:
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	case luck < l.faults.Loss/3:
		err = apierrors.NewTooManyRequests("simulated", 1)
	case luck < l.faults.Loss*2/3:
		err = errors.New("simulated")
	case luck < l.faults.Loss:
		if r.Method != http.MethodGet {
			_, _ = l.serve(r)
		}
		return nil, &net.OpError{Op: "read", Err: syscall.ECONNRESET}
	default:
		body, err = l.serve(r)
	}
	answer := &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/json"}}, Body: body, Request: r}
	if err != nil {
		status := statusOf(err)
		answer.StatusCode = int(status.Code)
		answer.Body = io.NopCloser(bytes.NewReader(encode(status)))
	}
	return answer, nil
}

func statusOf(err error) metav1.Status {
	known := apierrors.NewInternalError(err)
	errors.As(err, &known)
	known.ErrStatus.TypeMeta = metav1.TypeMeta{APIVersion: "v1", Kind: "Status"}
	return known.ErrStatus
}

var (
	verbs   = map[string]string{"GET": "get", "POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}
	refresh = regexp.MustCompile(`"status":{"lastObserved":"[^"]*","vlan":(null|"[^"]*")}`)
)

func (l *Link) serve(r *http.Request) (_ io.ReadCloser, err error) {
	at := targetOf(r.URL.Path)
	query := r.URL.Query()
	verb := verbs[r.Method]
	c := l.server.collections[at.resource]
	var in, out []byte
	defer func() { l.count(at.cause(verb), Cost{Requests: 1}) }()
	if r.Body != nil {
		in, _ = io.ReadAll(r.Body)
	}
	if verb == "patch" && refresh.Match(in) {
		verb = "refresh"
	}
	selected, err := selector(at.namespace, query)
	switch {
	case err != nil:
		return nil, err
	case at.resource == "customresourcedefinitions" && strings.HasSuffix(at.name, v1alpha1.Group): // picot's CRDs are never deleted
		out = encode(metav1.PartialObjectMetadata{APIVersion: "meta.k8s.io/v1", Kind: "PartialObjectMetadata"})
	case c == nil:
		return nil, apierrors.NewNotFound(schema.GroupResource{Resource: at.resource}, at.name)
	case query.Has("watch"):
		verb = "watch"
		return c.watch(r.Context(), l, at.cause(verb), selected, query), nil
	case verb == "get" && at.name == "":
		verb, out = "list", c.page(selected, query)
	default:
		o, err := c.request(r.Method, at, in, query.Has("dryRun"))
		if err != nil {
			return nil, err
		}
		out = o.json
	}
	return io.NopCloser(bytes.NewReader(out)), nil
}

// selector returns a function that reports whether an object matches the namespace and selectors of a
// request. All label selectors are supported, but only the fields that fieldOf knows.
func selector(namespace string, query url.Values) (func(*stored) bool, error) {
	byLabel, err := labels.Parse(query.Get("labelSelector"))
	if err != nil {
		return nil, err
	}
	byField, err := fields.ParseSelector(query.Get("fieldSelector"))
	if err != nil {
		return nil, err
	}
	terms := byField.Requirements()
	for _, term := range terms {
		if fieldOf(term.Field) == nil {
			return nil, apierrors.NewBadRequest("apisim cannot select by " + term.Field)
		}
	}
	return func(o *stored) bool {
		if o == nil {
			return false
		}
		for _, term := range terms {
			equal := fieldOf(term.Field)(o.Object) == term.Value
			if equal == (term.Operator == selection.NotEquals) {
				return false
			}
		}
		inNamespace := namespace == "" || o.GetNamespace() == namespace
		return inNamespace && byLabel.Matches(labels.Set(o.GetLabels()))
	}, nil
}

// fieldOf returns a function that reads a selectable field, or nil if the field is unknown.
func fieldOf(name string) func(Object) string {
	switch name {
	case "metadata.name":
		return Object.GetName
	case "spec.nodeName", "status.managingNode":
		return nodeOf
	case "reason":
		return func(o Object) string { return o.(*corev1.Event).Reason }
	case "status.phase":
		return func(o Object) string { return string(o.(*corev1.Pod).Status.Phase) }
	case "spec.network":
		return func(o Object) string { return string(o.(*v1alpha1.NetworkEndpoint).Spec.Network) }
	case "spec.reservation":
		return func(o Object) string { return o.(*v1alpha1.NetworkEndpoint).Spec.Reservation }
	case "spec.reservedFor":
		return func(o Object) string { return o.(*v1alpha1.NetworkEndpoint).Spec.ReservedFor }
	case "spec.instanceID":
		return func(o Object) string { return o.(*v1alpha1.NetworkEndpoint).Spec.InstanceID }
	}
	return nil
}

func nodeOf(o Object) string {
	switch o := o.(type) {
	case *corev1.Pod:
		return o.Spec.NodeName
	case *v1alpha1.NetworkEndpoint:
		return o.Spec.NodeName
	case *v1alpha1.FDBEntry:
		return cmp.Or(o.Status, &v1alpha1.FDBEntryStatus{}).ManagingNode
	case *v1alpha1.Neighbor:
		return cmp.Or(o.Status, &v1alpha1.NeighborStatus{}).ManagingNode
	}
	return ""
}

// page returns one page of a list, as JSON.
func (c *collection) page(selected func(*stored) bool, query url.Values) []byte {
	s := c.server
	var list []*stored
	if token, err := strconv.Atoi(query.Get("continue")); err == nil {
		list = s.pages[token]
	} else {
		list = c.list(selected)
	}
	meta := metav1.ListMeta{ResourceVersion: s.version()}
	if limit, _ := strconv.Atoi(query.Get("limit")); limit > 0 && limit < len(list) {
		meta.Continue = strconv.Itoa(len(s.pages))
		list, s.pages = list[:limit], append(s.pages, list[limit:])
	}
	var items [][]byte
	for _, o := range list {
		items = append(items, o.json)
	}
	return fmt.Appendf(nil, `{"apiVersion":%q,"kind":"%sList","metadata":%s,"items":[%s]}`, c.kind.APIVersion, c.kind.Kind, encode(meta), bytes.Join(items, []byte(",")))
}
