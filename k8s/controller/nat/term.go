// SPDX-License-Identifier: Apache-2.0

package nat

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller/addon"
	"picot.dev/picot/k8s/controller/ranges"
)

// Name is the name of the Deployment, of its service account and of its Lease.
const Name = "picot-nat"

const (
	// batchDelay is the shortest time between two passes. It limits the writes that one Network can cause.
	batchDelay = 200 * time.Millisecond
	// Without a change, the next pass follows after idleDelay, or after retryDelay if a request has failed.
	idleDelay, retryDelay = 15 * time.Second, time.Second
)

// Controller returns the description of picot-nat. serviceHost is the value of KUBERNETES_SERVICE_HOST, which may
// be empty.
func Controller(serviceHost string) addon.Controller {
	return addon.Controller{
		Name: Name, WithoutAPI: finding.NATWithoutAPI,
		NewTerm: func(o addon.Options) addon.Term { return newTerm(o, serviceHost) },
	}
}

// informer is a client.Informer of any kind.
type informer interface {
	Run(context.Context)
	Watching() bool
}

// term holds the caches while a replica is active.
type term struct {
	api         *client.Client
	deployment  model.Ref
	serviceHost string
	changed     chan struct{}
	ranges      *ranges.Cluster

	networks   *client.Informer[*v1alpha1.Network]
	endpoints  *client.Informer[*v1alpha1.NetworkEndpoint] // indexed by network
	nodes      *client.Informer[*corev1.Node]
	sets       *client.Informer[*appsv1.ReplicaSet]
	budgets    *client.Informer[*policyv1.PodDisruptionBudget]
	pods       *client.Informer[*corev1.Pod]
	quotas     *client.Informer[*corev1.ResourceQuota]
	templates  *client.Informer[*corev1.PodTemplate]
	configMaps *client.Informer[*corev1.ConfigMap]
	informers  []informer // all of the above

	// Only the goroutine of Run uses these fields.
	parsed       map[types.UID]network
	servicesRead time.Time
	apiServers   []string
	closed       bool // see state
	attempts     attempts

	mu    sync.Mutex
	found finding.List
}

// watch returns a new informer, whose changes cause a pass unless o has its own handler.
func watch[T client.Object, L runtime.Object](t *term, from client.Collection[L], a addon.Options, o client.InformerOptions[T]) *client.Informer[T] {
	o.Log = a.Log
	o.Synced = t.wake
	if o.Changed == nil {
		o.Changed = func(T, bool) { t.wake() }
	}
	i := client.NewInformer(from, o)
	t.informers = append(t.informers, i)
	return i
}

func newTerm(o addon.Options, serviceHost string) *term {
	const namespace, label = wellknown.NATNamespace, wellknown.NATNetworkLabel
	api := o.Client
	t := &term{
		api: api, deployment: addon.Deployment(o.Namespace, Name), serviceHost: serviceHost, changed: make(chan struct{}, 1),
		ranges: ranges.New(func([]netip.Prefix) {}),
	}
	t.networks = watch(t, api.Networks(), o, client.InformerOptions[*v1alpha1.Network]{Trim: trimNetwork})
	t.endpoints = watch(t, api.Endpoints(""), o, client.InformerOptions[*v1alpha1.NetworkEndpoint]{
		Trim: trimEndpoint, Changed: t.endpointChanged, Index: func(e *v1alpha1.NetworkEndpoint) string { return string(e.Spec.Network) },
	})
	t.nodes = watch(t, api.Core().Nodes(), o, client.InformerOptions[*corev1.Node]{Trim: trimNode, Changed: t.nodeChanged})
	t.sets = watch(t, api.ReplicaSets(namespace), o, client.InformerOptions[*appsv1.ReplicaSet]{LabelSelector: label})
	t.budgets = watch(t, api.DisruptionBudgets(namespace), o, client.InformerOptions[*policyv1.PodDisruptionBudget]{LabelSelector: label})
	t.pods = watch(t, api.Core().Pods(namespace), o, client.InformerOptions[*corev1.Pod]{LabelSelector: label})
	t.quotas = watch(t, api.Core().ResourceQuotas(namespace), o, client.InformerOptions[*corev1.ResourceQuota]{})
	t.templates = watch(t, api.Core().PodTemplates(namespace), o, client.InformerOptions[*corev1.PodTemplate]{FieldSelector: "metadata.name=" + TemplateName})
	t.configMaps = watch(t, api.Core().ConfigMaps(namespace), o, client.InformerOptions[*corev1.ConfigMap]{FieldSelector: "metadata.name=" + addressesName})
	return t
}

func (t *term) wake() {
	select {
	case t.changed <- struct{}{}:
	default:
	}
}

func (t *term) endpointChanged(e *v1alpha1.NetworkEndpoint, _ bool) {
	if n, ok := t.networks.Get(string(e.Spec.Network)); ok && n.Spec.NAT != nil {
		t.wake()
	}
}

func (t *term) nodeChanged(o *corev1.Node, deleted bool) {
	if deleted {
		t.ranges.SetNode(o.Name, nil)
	} else {
		t.ranges.SetNode(o.Name, o)
	}
	t.wake()
}

// Run implements addon.Term.
func (t *term) Run(ctx context.Context) {
	var group sync.WaitGroup
	defer group.Wait()
	for _, i := range t.informers {
		group.Go(func() { i.Run(ctx) })
	}
	for retry.Sleep(ctx, batchDelay) {
		// With an incomplete cache, a pass would delete routers, or unblock the addresses of nodes.
		if slices.ContainsFunc(t.informers, func(i informer) bool { return !i.Watching() }) {
			continue
		}
		found := t.pass(ctx)
		t.mu.Lock()
		t.found = found
		t.mu.Unlock()
		delay := idleDelay
		if t.attempts.endPass() {
			delay = retryDelay
		}
		select {
		case <-t.changed:
		case <-time.After(delay):
		case <-ctx.Done():
		}
	}
}

// Findings implements addon.Term.
func (t *term) Findings() finding.List {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.found)
}

// UID implements addon.Term.
func (t *term) UID(object model.Ref) string {
	if n, ok := t.networks.Get(object.Name); ok && object.Kind == v1alpha1.KindNetwork {
		return string(n.UID)
	}
	return ""
}
