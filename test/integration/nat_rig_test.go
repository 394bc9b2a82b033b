// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller/addon"
	"picot.dev/picot/k8s/controller/nat"
)

const (
	natCore       = "/api/v1/namespaces/picot-nat/"
	natSets       = "/apis/apps/v1/namespaces/picot-nat/replicasets/"
	natBudgetPath = "/apis/policy/v1/namespaces/picot-nat/poddisruptionbudgets/"
	natNetworks   = "/apis/picot.dev/v1alpha1/networks/"
)

// natRig runs picot-nat with its own account and policies. The test plays the kubelet and the controller manager.
type natRig struct {
	*apitest.Server
	t     *testing.T
	admin *client.Client
	api   *client.Client // that of picot-nat
	term  addon.Term
	stop  func()

	writes  atomic.Int64           // the writes of picot-nat, except those of its ConfigMap
	failing atomic.Pointer[string] // its requests for this resource fail
}

// startNAT starts picot-nat. When the test ends, it stops picot-nat and deletes the test's objects.
func startNAT(t *testing.T, s *apitest.Server) *natRig {
	r := &natRig{Server: s, t: t, admin: s.Client(t)}
	r.start()
	t.Cleanup(func() {
		r.stop()
		now, all := metav1.DeleteOptions{GracePeriodSeconds: new(int64(0))}, listOptions()
		testkit.Must(t, r.admin.Networks().DeleteCollection(ctx(), now, all), r.admin.Core().Nodes().DeleteCollection(ctx(), now, all),
			r.admin.ReplicaSets(wellknown.NATNamespace).DeleteCollection(ctx(), now, all),
			r.admin.DisruptionBudgets(wellknown.NATNamespace).DeleteCollection(ctx(), now, all),
			r.admin.Core().Pods(wellknown.NATNamespace).DeleteCollection(ctx(), now, all))
	})
	return r
}

type natTransport struct {
	next http.RoundTripper
	rig  *natRig
}

func (x natTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	if resource := x.rig.failing.Load(); resource != nil && strings.HasSuffix(request.URL.Path, *resource) {
		return &http.Response{StatusCode: http.StatusInternalServerError, Body: http.NoBody, Request: request}, nil
	}
	if request.Method != http.MethodGet && !strings.Contains(request.URL.Path, "/configmaps/") {
		x.rig.writes.Add(1)
	}
	return x.next.RoundTrip(request)
}

func (r *natRig) start() {
	config := r.TokenConfig(r.t, nat.Name, "")
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return natTransport{next, r} })
	api, err := client.New(config)
	testkit.Must(r.t, err)
	r.api = api
	r.term = nat.Controller("198.51.100.1").NewTerm(addon.Options{Client: api, Namespace: v1alpha1.SystemNamespace, Log: slog.New(slog.DiscardHandler)})
	running, cancel := context.WithCancel(ctx())
	var group sync.WaitGroup
	group.Go(func() { r.term.Run(running) })
	r.stop = func() {
		cancel()
		group.Wait()
	}
}

// addresses returns the list of the cluster's addresses on one line, or "missing".
func (r *natRig) addresses() string {
	m, err := r.admin.Core().ConfigMaps(wellknown.NATNamespace).Get(ctx(), "cluster-addresses", metav1.GetOptions{})
	testkit.Must(r.t, err)
	if text, ok := m.Data["cluster"]; ok {
		return strings.Join(strings.Fields(text), " ")
	}
	return "missing"
}

func (r *natRig) removeAddresses() {
	r.Patch(r.t, natCore+"configmaps/cluster-addresses", `{"data": null}`)
}

// awaitPass returns after a whole pass of picot-nat. Each pass begins by restoring the list of addresses.
func (r *natRig) awaitPass() {
	r.t.Helper()
	for range 2 {
		r.removeAddresses()
		testkit.Until(r.t, "the list of addresses to be restored", func() bool { return r.addresses() != "missing" })
	}
}

func (r *natRig) addNetwork(name string) {
	r.t.Helper()
	r.Apply(r.t, fmt.Sprintf(`{apiVersion: picot.dev/v1alpha1, kind: Network, metadata: {name: %s}, spec: {namespaceSelector: {},
  prefixes: [10.0.0.0/24], gateway: {addresses: [10.0.0.1]}, nat: {addresses: [10.0.0.2, 10.0.0.3]}}}`, name))
}

func (r *natRig) network(name string) *v1alpha1.Network {
	n, err := r.admin.Networks().Get(ctx(), name, metav1.GetOptions{})
	testkit.Must(r.t, err)
	return n
}

// awaitReason waits until the condition NATReady has a reason for the current generation, and returns its message.
func (r *natRig) awaitReason(name, reason string) (message string) {
	r.t.Helper()
	testkit.Eventually(r.t, name+" to have the reason "+reason, func() error {
		n := r.network(name)
		c := meta.FindStatusCondition(n.Status.Conditions, v1alpha1.ConditionNATReady)
		if c == nil || c.Reason != reason || c.ObservedGeneration != n.Generation || (c.Status == metav1.ConditionTrue) != (reason == "RouterReady") {
			return fmt.Errorf("the condition is %+v, with the findings %v and %v", c, r.term.Findings(), r.api.WatchError())
		}
		message = c.Message
		return nil
	})
	return message
}

// set returns a ReplicaSet, or nil.
func (r *natRig) set(name string) *appsv1.ReplicaSet {
	set, err := r.admin.ReplicaSets(wellknown.NATNamespace).Get(ctx(), name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	testkit.Must(r.t, err)
	return set
}

// awaitSet waits until a Network owns a ReplicaSet with a number of replicas.
func (r *natRig) awaitSet(name string, replicas int32) (set *appsv1.ReplicaSet) {
	r.t.Helper()
	testkit.Eventually(r.t, fmt.Sprint(name, " to have ", replicas, " replicas"), func() error {
		set = r.set(name)
		if set == nil || *set.Spec.Replicas != replicas || !metav1.IsControlledBy(set, r.network(name)) {
			return fmt.Errorf("it has %v, with the findings %v and %v", set, r.term.Findings(), r.api.WatchError())
		}
		return nil
	})
	return set
}

// awaitBudget waits until a PodDisruptionBudget has a value of maxUnavailable. Zero stands for a missing budget.
func (r *natRig) awaitBudget(name string, maxUnavailable int) {
	r.t.Helper()
	testkit.Until(r.t, fmt.Sprint("a budget of ", maxUnavailable), func() bool {
		b, err := r.admin.DisruptionBudgets(wellknown.NATNamespace).Get(ctx(), name, metav1.GetOptions{})
		if err != nil {
			return apierrors.IsNotFound(err) && maxUnavailable == 0
		}
		return b.Spec.MaxUnavailable.IntValue() == maxUnavailable
	})
}

// addPod creates a pod of a Network's ReplicaSet on a node, and returns its path. When it is deleted, it stays
// terminating until endPod is called.
func (r *natRig) addPod(network, node string) (path string) {
	r.t.Helper()
	set := r.awaitSet(network, 2)
	p := &corev1.Pod{ObjectMeta: set.Spec.Template.ObjectMeta, Spec: set.Spec.Template.Spec}
	p.Name = unique(network)
	p.Spec.NodeName = node
	p.OwnerReferences = []metav1.OwnerReference{*metav1.NewControllerRef(set, appsv1.SchemeGroupVersion.WithKind("ReplicaSet"))}
	_, err := r.admin.Core().Pods(wellknown.NATNamespace).Create(ctx(), p, metav1.CreateOptions{})
	testkit.Must(r.t, err)
	return natCore + "pods/" + p.Name
}

func (r *natRig) addReadyPod(network, node string) (path string) {
	r.t.Helper()
	path = r.addPod(network, node)
	r.Patch(r.t, path+"/status", `{"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}`)
	r.awaitReason(network, "RouterReady")
	return path
}

func (r *natRig) endPod(path string) {
	testkit.Must(r.t, r.admin.Core().RESTClient().Delete().AbsPath(path).Param("gracePeriodSeconds", "0").Do(ctx()).Error())
}

func (r *natRig) addNode(name, spec, status string) {
	r.Apply(r.t, fmt.Sprintf(`{apiVersion: v1, kind: Node, metadata: {name: %s}, spec: {%s}, status: {%s}}`, name, spec, status))
}

// setLimit sets nat.maxNetworks until the test ends.
func (r *natRig) setLimit(limit int) {
	const patch = `{"spec": {"hard": {"count/replicasets.apps": "%d"}}}`
	r.Patch(r.t, natCore+"resourcequotas/routers", fmt.Sprintf(patch, limit))
	r.t.Cleanup(func() { r.Patch(r.t, natCore+"resourcequotas/routers", fmt.Sprintf(patch, 100)) })
}

func (r *natRig) wantNoProblem() {
	r.t.Helper()
	testkit.Eventually(r.t, "picot-nat to have no finding", func() error {
		if found := r.term.Findings(); len(found) > 0 {
			return found[0]
		}
		return r.api.WatchError()
	})
}
