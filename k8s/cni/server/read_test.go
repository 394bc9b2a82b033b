// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/events"
	"picot.dev/picot/k8s/ipam"
	"picot.dev/picot/k8s/source"
)

const testCluster = cnitest.ClusterID

func systemNamespace(uid types.UID) *corev1.Namespace {
	return &corev1.Namespace{Name: metav1.NamespaceSystem, UID: uid}
}

func podWithUID(uid types.UID) *corev1.Pod {
	return &corev1.Pod{Namespace: "default", Name: "pod", UID: uid, Annotations: map[string]string{wellknown.NetworksAnnotation: "red"}}
}

func namespaceOfTeam(team string) *corev1.Namespace {
	return &corev1.Namespace{Name: "default", Labels: map[string]string{"team": team}}
}

// readyAfter is how long the endpoints of serverOn take to become ready. It is not a multiple of any polling interval.
const readyAfter = time.Second + 123*time.Microsecond

// serverOn returns a Server and the Server's connection to the simulated API server. On that API server, the Network
// red allows the test's Pod to join.
func serverOn(t *testing.T, api *apisim.Server) (*Server, *apisim.Link) {
	api.Put(podWithUID("first"), namespaceOfTeam("a"), &v1alpha1.Network{Name: "red", Spec: v1alpha1.NetworkSpec{
		ID: 1, NamespaceSelector: &v1alpha1.LabelSelector{MatchLabels: map[string]string{"team": "a"}}}})
	link := api.Link()
	c, err := client.New(link.Config())
	testkit.Must(t, err)
	cached := source.New(source.Options{Client: c, Node: "node"})
	log := slog.New(slog.DiscardHandler)
	s := New(Options{Client: c, Source: cached, Node: "node", Allocator: ipam.New(c, "node"), Records: records.New(t.TempDir(), cached, log), DeviceLocks: cniapi.DeviceLocksIn(t.TempDir()),
		Events: events.New(c, "picot", "node", log), Log: log})
	s.clusterID.Store(testCluster)
	go cached.Run(t.Context())
	time.Sleep(time.Second)
	return s, link
}

func TestAddReadsPodAndNamespaceOnceUnlessTheyMayHaveChanged(t *testing.T) {
	for name, c := range map[string]struct {
		afterPlan        func(*apisim.Server, *Server, *cniapi.Request)
		pods, namespaces int
		refusal          string
	}{
		"no delay": {func(*apisim.Server, *Server, *cniapi.Request) {}, 1, 1, ""},
		"delayed":  {func(*apisim.Server, *Server, *cniapi.Request) { time.Sleep(reuseTime) }, 2, 2, ""},
		"delayed, and the Namespace lost its label": {func(api *apisim.Server, _ *Server, _ *cniapi.Request) {
			api.Put(namespaceOfTeam("b"))
			time.Sleep(reuseTime)
		}, 2, 2, "red"},
		"the runtime begins again": {func(_ *apisim.Server, s *Server, r *cniapi.Request) { _, _ = s.plan(context.Background(), r) }, 2, 2, ""},
		"a newer Pod has the endpoint": {func(api *apisim.Server, _ *Server, r *cniapi.Request) {
			newer := podWithUID("second")
			api.Put(newer, endpointOf(r, &r.Attachments[0], &newer.ObjectMeta, "node"))
			time.Sleep(time.Millisecond)
		}, 2, 1, "was replaced"},
	} {
		t.Run(name, func(t *testing.T) {
			apisim.Test(t, func(t *testing.T) {
				api := apisim.New()
				s, link := serverOn(t, api)
				r := &cniapi.Request{ID: "id", Pod: cniapi.Pod{Namespace: "default", Name: "pod", UID: "first"}}
				_, err := s.asks(t.Context(), r)
				testkit.Must(t, err)
				r.Attachments, err = s.plan(t.Context(), r)
				testkit.Must(t, err)
				c.afterPlan(api, s, r)
				began := time.Now()
				defer time.AfterFunc(readyAfter, func() {
					e := apisim.All[*v1alpha1.NetworkEndpoint](api)[0].DeepCopy()
					e.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue}}
					api.Put(e)
				}).Stop()
				_, err = s.attach(t.Context(), r)
				if (err == nil) != (c.refusal == "") || (err != nil && !strings.Contains(err.Error(), c.refusal)) {
					t.Errorf("got %v, want the refusal %q", err, c.refusal)
				}
				if took := time.Since(began); err == nil && took != readyAfter {
					t.Errorf("attach returned after %v, and the endpoint was ready after %v", took, readyAfter)
				}
				costs := link.TakeCosts()
				for resource, want := range map[string]int{"pods": c.pods, "namespaces": c.namespaces} {
					if got := costs[apisim.Cause{Verb: "get", Resource: resource}].Requests; got != want {
						t.Errorf("%d reads of %s, want %d", got, resource, want)
					}
				}
			})
		})
	}
}
