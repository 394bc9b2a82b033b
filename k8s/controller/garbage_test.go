// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"net/http"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/controller/reclaim"
)

// garbageCandidates returns objects that the controller may consider for deletion. Each name shows how the
// object differs from the others.
func garbageCandidates() []apisim.Object {
	const static, learned = v1alpha1.SourceStatic, v1alpha1.SourceLearned
	neighbor := func(name, network, node string, source v1alpha1.BindingSource, e v1alpha1.EndpointReference) *v1alpha1.Neighbor {
		return &v1alpha1.Neighbor{Name: name, Labels: map[string]string{wellknown.NetworkLabel: network},
			Spec:   v1alpha1.NeighborSpec{Network: v1alpha1.NetworkName(network), IP: "10.0.0.1", Source: source},
			Status: &v1alpha1.NeighborStatus{ManagingNode: node, Endpoint: &e}}
	}
	of := func(name string) v1alpha1.EndpointReference {
		return v1alpha1.EndpointReference{Namespace: "default", Name: name, UID: name}
	}
	reserved := func(name, network, namespace, endpoint, uid string) *v1alpha1.Neighbor {
		n := neighbor(name, network, "n2", static, v1alpha1.EndpointReference{Namespace: namespace, Name: endpoint, UID: uid})
		n.Labels[wellknown.ReservedLabel] = "true"
		return n
	}
	endpoint := func(name string, deleted *metav1.Time, pod types.UID) *v1alpha1.NetworkEndpoint {
		return &v1alpha1.NetworkEndpoint{
			Namespace: "default", Name: name, UID: types.UID(name), DeletionTimestamp: deleted,
			Finalizers: []string{v1alpha1.EndpointFinalizer}, Labels: map[string]string{cniapi.Label: name},
			OwnerReferences: []metav1.OwnerReference{{Kind: "Pod", Name: "pod", UID: pod}},
			Spec:            v1alpha1.NetworkEndpointSpec{Network: "red", NodeName: "n1", Addresses: []v1alpha1.IPAddress{"10.0.0.1"}}}
	}
	evicted := func(owner string) *corev1.Pod {
		return &corev1.Pod{Spec: corev1.PodSpec{NodeName: "n1"}, Namespace: "default", Name: owner, UID: types.UID(owner),
			DeletionTimestamp: new(metav1.Now()), Finalizers: []string{"kept"}, OwnerReferences: []metav1.OwnerReference{{Kind: owner, Controller: new(true)}}}
	}
	ofVM := neighbor("of-vm", "red", "n1", static, of("missing"))
	ofVM.Status.Reservation = "vm"
	return []apisim.Object{
		&corev1.Pod{Namespace: "default", Name: "pod", UID: "running"},
		evicted("ReplicaSet"), endpoint("replica", nil, "ReplicaSet"), neighbor("of-replica", "red", "n1", static, of("replica")),
		evicted("StatefulSet"), endpoint("member", nil, "StatefulSet"), neighbor("of-member", "red", "n1", static, of("member")),
		endpoint("live", nil, "running"), endpoint("in-use", new(metav1.Now()), "running"), endpoint("ended", new(metav1.Now()), "replaced"),
		neighbor("of-live", "red", "n1", static, of("live")), neighbor("of-in-use", "red", "n1", static, of("in-use")),
		neighbor("of-ended", "red", "n1", static, of("ended")), neighbor("of-missing", "red", "n1", static, of("missing")), ofVM,
		neighbor("learned", "red", "n1", learned, of("live")), neighbor("learned-elsewhere", "red", "n2", learned, of("missing")),
		neighbor("manual", "red", "n1", static, v1alpha1.EndpointReference{}),
		reserved("claimed", "red", "default", "live", ""), reserved("bound", "red", "default", "missing", "uid"),
		reserved("other-network", "blue", "default", "live", ""), reserved("other-namespace", "red", "other", "live", ""),
	}
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// Each cleanup runs twice. In the second run, another client changes every object just before each write of
// the cleanup, so no write may succeed.
func TestOnlyUnchangedGarbageIsCollected(t *testing.T) {
	type cleanup func(context.Context, *cleaner) error
	deadNode := func(node string, scope, latest reclaim.Scope) cleanup {
		return func(ctx context.Context, c *cleaner) error {
			c.verdicts[node] = reclaim.Verdict{Node: node, Delete: latest}
			c.node(ctx, reclaim.Verdict{Node: node, Delete: scope})
			return nil
		}
	}
	silentNode := func(ctx context.Context, c *cleaner) error {
		c.down = map[string]bool{"n1": true}
		c.stored["n1"] = srv6Node{parsed: &model.Node{Dead: true}}
		return deadNode("n1", reclaim.Nothing, reclaim.Nothing)(ctx, c)
	}
	// soonAfter runs a cleanup just after an endpoint was deleted on the given node, before the periodic cleanup is
	// due.
	soonAfter := func(deletedOn string) cleanup {
		return func(ctx context.Context, c *cleaner) error {
			c.nextCleanup["n1"] = time.Now().Add(time.Minute)
			c.endpointDeleted.Store(deletedOn, nil)
			return deadNode("n1", reclaim.Nothing, reclaim.Nothing)(ctx, c)
		}
	}
	unclaimed := func(after time.Duration) cleanup {
		return func(ctx context.Context, c *cleaner) error {
			r := &reservations{client: c.client, users: newUsers(c.client, c.log, func(string) {}, func() {}), after: after, log: c.log}
			return r.check(ctx)
		}
	}
	for name, x := range map[string]struct {
		run  cleanup
		want string
	}{
		"dead node":              {deadNode("n1", reclaim.Nothing, reclaim.Nothing), "DELETE of-ended, PATCH ended"},
		"dead and silent node":   {silentNode, "DELETE of-ended, DELETE of-replica, PATCH ended"},
		"deletion on the node":   {soonAfter("n1"), "DELETE of-ended, PATCH ended"},
		"deletion elsewhere":     {soonAfter("n2"), ""},
		"forgotten node":         {deadNode("n1", reclaim.Learned, reclaim.Learned), "DELETE learned, DELETE of-ended, PATCH ended"},
		"deleted node":           {deadNode("n1", reclaim.All, reclaim.All), "DELETE learned, DELETE of-ended, DELETE of-missing, PATCH ended, PATCH of-vm"},
		"node that is back":      {deadNode("n1", reclaim.All, reclaim.Nothing), ""},
		"forgotten empty node":   {deadNode("empty", reclaim.Learned, reclaim.Learned), ""},
		"deleted empty node":     {deadNode("empty", reclaim.All, reclaim.All), "DELETE empty, DELETE empty"},
		"user's SRv6Node":        {deadNode("unmanaged", reclaim.All, reclaim.All), "DELETE unmanaged"}, // only the Lease is deleted
		"new reservations":       {unclaimed(time.Hour), ""},
		"unclaimed reservations": {unclaimed(0), "DELETE other-namespace, DELETE other-network"},
	} {
		for changing, want := range map[bool]string{false: x.want, true: ""} {
			apisim.Test(t, func(t *testing.T) {
				if got := writesOf(t, x.run, changing); got != want {
					t.Errorf("%s, objects change meanwhile: %t: wrote %q, want %q", name, changing, got, want)
				}
			})
		}
	}
}

// writesOf runs a cleanup on the garbageCandidates, and returns its successful writes in sorted order.
func writesOf(t *testing.T, run func(context.Context, *cleaner) error, changing bool) string {
	server, objects := apisim.New(), garbageCandidates()
	link := server.Link()
	config := link.Config()
	var writes []string
	config.Transport = roundTripper(func(r *http.Request) (*http.Response, error) {
		if r.Method == http.MethodGet {
			return link.RoundTrip(r)
		}
		if changing {
			for _, o := range objects {
				server.Put(o.DeepCopyObject().(apisim.Object))
			}
		}
		response, err := link.RoundTrip(r)
		if err == nil && response.StatusCode < http.StatusBadRequest {
			writes = append(writes, r.Method+" "+path.Base(r.URL.Path))
		}
		return response, err
	})
	api, err := client.New(config)
	testkit.Must(t, err)
	n, err := newNodes(testOptions(), api)
	testkit.Must(t, err)
	server.Put(objects...)
	for _, name := range []string{"n1", "empty", "unmanaged"} {
		node := &v1alpha1.SRv6Node{Name: name}
		lease := &coordinationv1.Lease{Namespace: "picot-nodes", Name: name}
		server.Put(node, lease)
		objects = append(objects, node, lease)
		n.lease[name] = lease.ResourceVersion
		n.stored[name] = srv6Node{version: model.Version{UID: string(node.UID), ResourceVersion: node.ResourceVersion}, managed: name != "unmanaged"}
	}
	testkit.Must(t, run(t.Context(), newCleaner(n)))
	slices.Sort(writes)
	return strings.Join(writes, ", ")
}
