// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/lab/testnet"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/resolve"
	"picot.dev/picot/k8s/source"
)

// secretRig is a simulated API server and a Source that watches its Secret.
type secretRig struct {
	t      *testing.T
	server *apisim.Server
	api    *client.Client
	source *source.Source
	cache  *secretCache
}

func withSecretRig(t *testing.T, test func(*secretRig)) {
	apisim.Test(t, func(t *testing.T) {
		r := &secretRig{t: t, server: apisim.New()}
		var err error
		r.api, err = client.New(r.server.Link().Config())
		testnet.Must(t, err)
		r.source = source.New(source.Options{Client: r.api, Node: "a", SecretNamespace: "picot-system"})
		go r.source.Run(t.Context())
		r.cache = newSecretCache(r.api, "picot-system", nil)
		go r.cache.Run(t.Context())
		test(r)
	})
}

// put replaces the Secret.
func (r *secretRig) put(data map[string][]byte, rotation string) *corev1.Secret {
	o := &corev1.Secret{Data: data, ObjectMeta: metav1.ObjectMeta{Namespace: "picot-system", Name: resolve.SecretName,
		Annotations: map[string]string{v1alpha1.RotationAnnotation: rotation}}}
	r.server.Put(o)
	return o
}

// report writes the SRv6Node of the node with a name of one letter.
func (r *secretRig) report(name string, alive metav1.ConditionStatus, receives *v1alpha1.Receives) {
	r.server.Put(&v1alpha1.SRv6Node{ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec:   v1alpha1.SRv6NodeSpec{Locator: fmt.Sprintf("2001:db8:%s::/64", name)},
		Status: v1alpha1.SRv6NodeStatus{Receives: receives, Conditions: []metav1.Condition{{Type: v1alpha1.ConditionAlive, Status: alive}}}})
}

// lead lets two replicas act at once, for a minute. It returns the stored secrets and
// the progress. Of the nodes whose Lease is stale, only node c answers probes.
func (r *secretRig) lead() (model.Secrets, string) {
	term, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	n, err := newNodes(testOptions(), r.api)
	testnet.Must(r.t, err)
	n.watching[srv6Nodes], n.down = true, map[string]bool{"b": true}
	for _, o := range apisim.All[*v1alpha1.SRv6Node](r.server) {
		n.setSRv6Node(o, false)
	}
	for range 2 {
		go (&secretKeeper{cache: r.cache, behind: n.behind, client: r.api, log: slog.New(slog.DiscardHandler)}).run(term)
	}
	time.Sleep(time.Minute + time.Second)
	for _, stored := range apisim.All[*corev1.Secret](r.server) {
		s, _ := resolve.ParseSecret(stored)
		return s, stored.Annotations[v1alpha1.RotationAnnotation]
	}
	return model.Secrets{}, ""
}

func TestSecretIsFilledOnceAndSurvivesMistakes(t *testing.T) {
	withSecretRig(t, func(r *secretRig) {
		o := r.put(nil, "")
		first, _ := r.lead()
		if d, gates := r.source.Take(); first.Current == 0 || d.Secrets != first || !gates.Open() {
			r.t.Fatalf("the Source has not delivered a new secret; gates %+v", gates)
		}
		for _, c := range []struct {
			name, problem string
			do            func()
			stored        model.Secrets
		}{
			{"emptied", "", func() { r.put(nil, "") }, first},
			{"invalid", "remove all keys", func() { r.put(map[string][]byte{"secret": []byte("typo")}, "start") }, model.Secrets{}},
			{"deleted", "does not exist", func() { r.server.Delete(o) }, model.Secrets{}},
			{"installed again", "", func() { r.put(nil, "") }, first},
		} {
			c.do()
			if stored, _ := r.lead(); stored != c.stored {
				r.t.Errorf("%s: the Secret has the wrong value", c.name)
			}
			if d, _ := r.source.Take(); d.Len() > 0 {
				r.t.Errorf("%s: the agent's secret changed", c.name)
			}
			if got := strings.Join(r.source.SecretFindings().Strings(), ""); !strings.Contains(got, c.problem) || (got == "") != (c.problem == "") {
				r.t.Errorf("%s: problem %q, want %q", c.name, got, c.problem)
			}
		}
	})
}

func TestStandbyRestoresAnEmptiedSecret(t *testing.T) {
	withSecretRig(t, func(r *secretRig) {
		last := model.Secrets{Current: 7}
		r.put(resolve.SecretData(last), "")
		_, stopActive := startReplica(r.t, r.server.Link(), testOptions())
		time.Sleep(time.Second)
		_, stop := startReplica(r.t, r.server.Link(), testOptions())
		defer stop()
		time.Sleep(time.Second)
		stopActive()
		r.put(nil, "")
		time.Sleep(time.Minute)
		if stored, _ := resolve.ParseSecret(apisim.All[*corev1.Secret](r.server)[0]); stored != last {
			r.t.Error("the controller did not restore the secret that the nodes use")
		}
	})
}

func TestRotationWaitsForEveryNodeThatMayForward(t *testing.T) {
	withSecretRig(t, func(r *secretRig) {
		const old = 7
		r.report("a", metav1.ConditionTrue, &v1alpha1.Receives{})
		r.report("b", metav1.ConditionFalse, &v1alpha1.Receives{}) // down
		r.report("c", metav1.ConditionFalse, &v1alpha1.Receives{}) // cut off from the API server
		r.report("d", metav1.ConditionUnknown, nil)                // without an agent
		r.put(resolve.SecretData(model.Secrets{Current: old}), "start")
		s, progress := r.lead()
		next := s.Next
		if s.Current != old || next == 0 || next == old || progress != "step 1 of 3: waiting for a, c" {
			r.t.Fatalf("the rotation has not begun: %q", progress)
		}
		for _, c := range []struct {
			node     string
			step     int32
			want     model.Secrets
			progress string
		}{
			{"a", 1, model.Secrets{Current: old, Next: next}, "step 1 of 3: waiting for c"},
			{"c", 1, model.Secrets{Current: next, Previous: old}, "step 2 of 3: waiting for a, c"},
			{"c", 2, model.Secrets{Current: next, Previous: old}, "step 2 of 3: waiting for a"},
			{"a", 2, model.Secrets{Current: next}, "step 3 of 3: waiting for a, c"},
			{"a", 0, model.Secrets{Current: next}, "step 3 of 3: waiting for c"},
			{"c", 0, model.Secrets{Current: next}, "done"},
		} {
			alive := map[string]metav1.ConditionStatus{"a": metav1.ConditionTrue, "c": metav1.ConditionFalse}[c.node]
			r.report(c.node, alive, &v1alpha1.Receives{RotationStep: c.step})
			if s, progress := r.lead(); s != c.want || progress != c.progress {
				r.t.Fatalf("node %s at step %d: %q, want %q; the secrets are right: %t", c.node, c.step, progress, c.progress, s == c.want)
			}
		}
	})
}
