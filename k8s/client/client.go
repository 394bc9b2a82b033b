// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"reflect"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"picot.dev/picot/k8s/api/v1alpha1"
)

// UserAgent names picot's programs in their requests, and so in the managedFields of the objects that they write.
const UserAgent = "picot"

// timeout is the time limit of each request other than a list or a watch, unless the configuration has one.
const timeout = 30 * time.Second

// Client is a connection to one API server.
type Client struct {
	rest         rest.Interface // rest sends the requests for picot's API group.
	core         Core
	apps         rest.Interface
	coordination rest.Interface
	networking   rest.Interface
	discovery    rest.Interface
	policy       rest.Interface
	definitions  rest.Interface
	restores     *restores
	refusals     *refusals
	watches      *watches
}

// maxKubeconfig is the maximum size of a kubeconfig file. One cluster with its certificates takes about 6 KiB.
const maxKubeconfig = 4 << 20

// Config reads a kubeconfig file. With an empty path it returns the configuration for the service account of
// the pod in which the process runs.
func Config(kubeconfig string) (*rest.Config, error) {
	if kubeconfig == "" {
		c, err := rest.InClusterConfig()
		if err != nil {
			return nil, fmt.Errorf("in-cluster configuration: %w: give --kubeconfig outside of a cluster", err)
		}
		return c, nil
	}
	if info, err := os.Stat(kubeconfig); err == nil && info.Size() > maxKubeconfig {
		return nil, fmt.Errorf("kubeconfig %s: larger than the limit of %d MiB: give the output of kubectl config view --minify --raw", kubeconfig, maxKubeconfig>>20)
	}
	c, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return nil, fmt.Errorf("kubeconfig %s: %w", kubeconfig, err)
	}
	return c, nil
}

// New returns a Client for a configuration, which it does not modify. It disables client-go's rate limit,
// because k8s/writer limits the node's writes.
func New(config *rest.Config) (*Client, error) {
	scheme := runtime.NewScheme()
	groups := runtime.NewSchemeBuilder(metav1.AddMetaToScheme, v1alpha1.AddToScheme, corev1.AddToScheme, coordinationv1.AddToScheme,
		networkingv1.AddToScheme, discoveryv1.AddToScheme, appsv1.AddToScheme, policyv1.AddToScheme, addDefinitionsToScheme)
	if err := groups.AddToScheme(scheme); err != nil {
		return nil, fmt.Errorf("API client: %w", err)
	}
	codecs := serializer.NewCodecFactory(scheme)
	c := rest.CopyConfig(config)
	c.QPS = -1
	c.ContentType = runtime.ContentTypeJSON
	c.AcceptContentTypes = runtime.ContentTypeJSON
	c.UserAgent = cmp.Or(c.UserAgent, UserAgent)
	restored := &restores{next: make(chan struct{})}
	refused := &refusals{byRequest: map[string]*refusal{}}
	running := &watches{}
	c.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return &observing{next: guarded{next}, refusals: refused, repeats: config.Transport == nil}
	})
	connection, err := HTTPClient(c)
	if err != nil {
		return nil, fmt.Errorf("API client: %w", err)
	}
	group := func(path string, version schema.GroupVersion) rest.Interface {
		c.APIPath = path
		c.GroupVersion = &version
		c.NegotiatedSerializer = codecs.WithoutConversion()
		r, failed := rest.RESTClientForConfigAndClient(c, connection)
		err = cmp.Or(err, failed)
		return withTimeout{r, cmp.Or(c.Timeout, timeout), restored, running}
	}
	api := &Client{
		rest:         group("/apis", v1alpha1.SchemeGroupVersion()),
		core:         Core{group("/api", corev1.SchemeGroupVersion), runtime.NewParameterCodec(scheme)},
		apps:         group("/apis", appsv1.SchemeGroupVersion),
		coordination: group("/apis", coordinationv1.SchemeGroupVersion),
		networking:   group("/apis", networkingv1.SchemeGroupVersion),
		discovery:    group("/apis", discoveryv1.SchemeGroupVersion),
		policy:       group("/apis", policyv1.SchemeGroupVersion),
		definitions:  group("/apis", definitionsVersion()),
		restores:     restored,
		refusals:     refused,
		watches:      running,
	}
	if err != nil {
		return nil, fmt.Errorf("API client: %w", err)
	}
	return api, nil
}

// withTimeout wraps a REST client and gives each request a timeout. Lists and watches replace that
// timeout with the one in their options. Setting the timeout in rest.Config instead would also cut off
// long-running watches.
type withTimeout struct {
	rest.Interface
	limit time.Duration
	// Through these, an Informer reaches the Client of its collection.
	restores *restores
	watches  *watches
}

// Get implements rest.Interface.
func (w withTimeout) Get() *rest.Request { return w.Interface.Get().Timeout(w.limit) }

// Post implements rest.Interface.
func (w withTimeout) Post() *rest.Request { return w.Interface.Post().Timeout(w.limit) }

// Put implements rest.Interface.
func (w withTimeout) Put() *rest.Request { return w.Interface.Put().Timeout(w.limit) }

// Delete implements rest.Interface.
func (w withTimeout) Delete() *rest.Request { return w.Interface.Delete().Timeout(w.limit) }

// Patch implements rest.Interface.
func (w withTimeout) Patch(t types.PatchType) *rest.Request {
	return w.Interface.Patch(t).Timeout(w.limit)
}

// Server returns the API server's address.
func (c *Client) Server() string {
	if c.rest == nil {
		return ""
	}
	return c.rest.Get().URL().Host
}

// Resource identifies the objects of one kind, optionally within one namespace.
type Resource struct {
	Name      string // Name is the plural of the kind as used in API paths, such as "networks".
	Namespace string // Namespace is empty to select all namespaces, and for a cluster-scoped kind.
}

// address directs a request at the resource.
func (r Resource) address(req *rest.Request) *rest.Request {
	return req.NamespaceIfScoped(r.Namespace, r.Namespace != "").Resource(r.Name)
}

// selection directs a request at the objects that opts selects. The request has the timeout of opts, or none.
func (r Resource) selection(req *rest.Request, opts *metav1.ListOptions) *rest.Request {
	var limit time.Duration
	if opts.TimeoutSeconds != nil {
		limit = time.Duration(*opts.TimeoutSeconds) * time.Second
	}
	return r.address(req).Timeout(limit).VersionedParams(opts, metav1.ParameterCodec)
}

// These are the resources outside picot's API group that [Client.List] and [Client.Stream] support.
const (
	ResourceNamespaces  = "namespaces"
	ResourcePolicies    = "multi-networkpolicies"
	ResourceDefinitions = "network-attachment-definitions"
	ResourceFelix       = "felixconfigurations"
)

// CNIGroup is the API group of ResourcePolicies and ResourceDefinitions.
const CNIGroup = "k8s.cni.cncf.io"

// CalicoGroup is the API group of ResourceFelix.
const CalicoGroup = "crd.projectcalico.org"

// FullName returns the name of a resource with its API group, which is also the name of its CRD.
func FullName(resource string) string {
	switch resource {
	case ResourceNamespaces:
		return resource
	case ResourcePolicies, ResourceDefinitions:
		return resource + "." + CNIGroup
	case ResourceFelix:
		return resource + "." + CalicoGroup
	}
	return resource + "." + v1alpha1.Group
}

// read begins a list or watch request for a collection.
func (c *Client) read(r Resource, opts *metav1.ListOptions) *rest.Request {
	req := c.rest.Get()
	switch r.Name {
	case ResourceNamespaces:
		req = c.core.rest.Get()
	case ResourcePolicies:
		req.AbsPath("/apis", CNIGroup, "v1beta1")
	case ResourceDefinitions:
		req = c.definitions.Get()
	case ResourceFelix:
		req.AbsPath("/apis", CalicoGroup, "v1")
	}
	return r.selection(req, opts)
}

// List reads the objects of a resource into out, which must be the kind's list type.
func (c *Client) List(ctx context.Context, r Resource, opts metav1.ListOptions, out runtime.Object) error {
	return c.read(r, &opts).Do(ctx).Into(out)
}

// Watch opens a watch of a resource.
func (c *Client) Watch(ctx context.Context, r Resource, opts metav1.ListOptions) (watch.Interface, error) {
	opts.Watch = true
	return c.read(r, &opts).Watch(ctx)
}

// Get reads one object into out.
func (c *Client) Get(ctx context.Context, r Resource, name string, out runtime.Object) error {
	return r.address(c.rest.Get()).Name(name).Do(ctx).Into(out)
}

// Create creates obj, and overwrites obj with the object that the API server stored.
func (c *Client) Create(ctx context.Context, r Resource, obj runtime.Object) error {
	group := c.rest
	if r.Name == ResourceDefinitions {
		group = c.definitions
	}
	res := r.address(group.Post()).Body(obj).Do(ctx)
	if res.Error() != nil {
		return res.Error()
	}
	// Clear the caller's object before decoding the response into it. Otherwise the object would keep fields
	// that the API server dropped.
	reflect.ValueOf(obj).Elem().SetZero()
	return res.Into(obj)
}

// Patch applies a JSON merge patch (RFC 7386) to an object, or to its subresource if one is named, and reads
// the result into out. If the patch contains an outdated metadata.resourceVersion, the API server refuses it
// with a conflict.
func (c *Client) Patch(ctx context.Context, r Resource, name, subresource string, patch []byte, out runtime.Object) error {
	req := r.address(c.rest.Patch(types.MergePatchType)).Name(name)
	if subresource != "" {
		req = req.SubResource(subresource)
	}
	return req.Body(patch).Do(ctx).Into(out)
}

// Delete deletes an object. If uid or resourceVersion is not empty and differs from the stored object's, the
// API server refuses with a conflict.
func (c *Client) Delete(ctx context.Context, r Resource, name, uid, resourceVersion string) error {
	opts := Preconditions(uid, resourceVersion)
	return r.address(deletion(c.rest, opts)).Name(name).Do(ctx).Error()
}
