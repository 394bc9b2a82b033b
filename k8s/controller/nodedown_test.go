// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"net/http"
	"testing"
	"time"

	"golang.org/x/time/rate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller/reclaim"
	"picot.dev/picot/k8s/resolve"
)

// Two nodes have stale Leases, but one of them still answers probes.
func TestEndpointsOfANodeThatIsDownAreNotReady(t *testing.T) {
	for _, c := range []struct{ node, before, want string }{
		{"silent", "Programmed", "NodeDown"},
		{"silent", "FramesDropped", "NodeDown"},
		{"silent", "Standby", "Standby"},
		{"silent", "NamespaceNotSelected", "NamespaceNotSelected"},
		{"answering", "Programmed", "Programmed"},
	} {
		apisim.Test(t, func(t *testing.T) {
			ready := metav1.Condition{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, Reason: c.before}
			if c.before == "Programmed" {
				ready.Status = metav1.ConditionTrue
			}
			before := &v1alpha1.NetworkEndpoint{Namespace: "shop", Name: "db"}
			before.Spec.NodeName = c.node
			before.Status.Conditions = []metav1.Condition{ready}
			server := apisim.New()
			server.Put(before)
			api, err := client.New(server.Link().Config())
			testkit.Must(t, err)
			n, err := newNodes(testOptions(), api)
			testkit.Must(t, err)
			for _, name := range []string{"silent", "answering"} {
				n.stored[name] = srv6Node{parsed: &model.Node{Dead: true}}
				n.verdicts[name] = reclaim.Verdict{Node: name}
			}
			go n.clearAll(t.Context())
			time.Sleep(3 * time.Second)
			n.mu.Lock()
			n.down = map[string]bool{"silent": true}
			n.mu.Unlock()
			time.Sleep(2500 * time.Millisecond)

			after := apisim.All[*v1alpha1.NetworkEndpoint](server)[0]
			got := meta.FindStatusCondition(after.Status.Conditions, v1alpha1.ConditionReady)
			if got.Reason != c.want || (got.Status == metav1.ConditionTrue) != (c.want == "Programmed") {
				t.Errorf("%+v: got the condition %+v", c, got)
			}
			if resolve.Joined(after) != resolve.Joined(before) {
				t.Errorf("%+v: the endpoint's membership of its Network has changed", c)
			}
		})
	}
}

func TestEndpointOfADeadNodeStaysUntilItsBindingsAreGone(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		server := apisim.New()
		e := webEndpoint("shop", "own")
		e.Finalizers = []string{v1alpha1.EndpointFinalizer}
		server.Put(e, neighborOf(e))
		server.Delete(e)
		n := nodesWithRefusals(t, server, func(r *http.Request) bool { return r.Method == http.MethodDelete })
		n.verdicts["n1"] = reclaim.Verdict{Node: "n1"}
		c := &cleaner{nodes: n, limit: rate.NewLimiter(rate.Inf, 1)}
		_, err := c.clear(t.Context(), n.verdicts["n1"])
		if left := len(apisim.All[*v1alpha1.NetworkEndpoint](server)); err == nil || left != 1 {
			t.Errorf("got the error %v and %d endpoints, want an error and the endpoint", err, left)
		}
	})
}

// nodesWithRefusals returns nodes whose API server forbids the selected requests.
func nodesWithRefusals(t *testing.T, server *apisim.Server, refused func(*http.Request) bool) *nodes {
	t.Helper()
	link := server.Link()
	config := link.Config()
	config.Transport = roundTripper(func(r *http.Request) (*http.Response, error) {
		if refused(r) {
			return jsonAnswer(http.StatusForbidden, ""), nil
		}
		return link.RoundTrip(r)
	})
	api, err := client.New(config)
	testkit.Must(t, err)
	n, err := newNodes(testOptions(), api)
	testkit.Must(t, err)
	return n
}
