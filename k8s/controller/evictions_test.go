// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
)

// evictionServer stores one ConfigMap, and answers each list of pods with the same pods. Each Job accepts
// one failure.
type evictionServer struct {
	stored corev1.ConfigMap
	pods   corev1.PodList
}

func (s *evictionServer) RoundTrip(r *http.Request) (*http.Response, error) {
	var answer any = &s.stored
	if r.Method == http.MethodPut {
		s.stored = corev1.ConfigMap{}
		if err := json.NewDecoder(r.Body).Decode(&s.stored); err != nil {
			return nil, err
		}
	}
	if strings.HasSuffix(r.URL.Path, "/pods") {
		answer = &s.pods
	}
	if strings.Contains(r.URL.Path, "/jobs/") {
		answer = json.RawMessage(`{"spec": {"backoffLimit": 1}}`)
	}
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	err := json.NewEncoder(w).Encode(answer)
	return w.Result(), err
}

func withLabel(p *corev1.Pod) *corev1.Pod {
	p.UID = "uid"
	p.Labels = map[string]string{wellknown.ReplaceLabel: "uid"}
	return p
}

// With podReplacementPolicy Failed, a Job counts an evicted pod only when that has ended.
func TestTerminatingPodCountsAsFailureOfItsJob(t *testing.T) {
	api, err := client.New(&rest.Config{Host: "http://api", Transport: &evictionServer{}})
	testkit.Must(t, err)
	r := &replacer{client: api}
	p := withLabel(&corev1.Pod{Spec: corev1.PodSpec{NodeName: "n1", RestartPolicy: corev1.RestartPolicyNever}})
	p.OwnerReferences = []metav1.OwnerReference{{Kind: "Job", Name: "batch", Controller: new(true)}}
	if o := r.checkRerun(t.Context(), p, []*corev1.Pod{p}); o.Cause != "" {
		t.Errorf("the first eviction: %s", o.Cause)
	}
	evicted := p.DeepCopy()
	evicted.DeletionTimestamp = new(metav1.Now())
	if o := r.checkRerun(t.Context(), p, []*corev1.Pod{evicted, p}); !strings.Contains(o.Cause, "make Job batch fail") {
		t.Errorf("the second eviction has the obstacle %q", o.Cause)
	}
}

// A node's reboot can cost a replacement its interface much later. The controller then replaces it again, but only if
// the first replacement has worked.
func TestEvictionIsForgottenOnlyAfterItHasHelped(t *testing.T) {
	for name, x := range map[string]struct {
		node                          string // of the owner's later pod
		labelled, starting, forgotten bool
	}{
		"the replacement runs":               {node: "n1", forgotten: true},
		"the replacement lacks an interface": {node: "n1", labelled: true},
		"the replacement has not started":    {node: "n2", starting: true},
		"another pod fits on no node":        {starting: true, forgotten: true},
		"another pod waits for a free entry": {node: "n2", labelled: true, forgotten: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			server := &evictionServer{}
			server.stored.Name = evictionsName
			api, err := client.New(&rest.Config{Host: "http://api", Transport: server})
			testkit.Must(t, err)
			newPod := func() *corev1.Pod {
				return &corev1.Pod{Spec: corev1.PodSpec{NodeName: "n1"},
					Namespace: "shop", CreationTimestamp: metav1.Now(), OwnerReferences: []metav1.OwnerReference{{UID: "web", Controller: new(true)}}}
			}
			e := &evictions{client: api, namespace: "picot-system"}
			older := newPod()
			time.Sleep(time.Second)
			sibling := newPod()
			server.pods.Items = []corev1.Pod{*older, *sibling}
			for _, p := range []*corev1.Pod{older, sibling} {
				if o := e.admit(t.Context(), p); o.Cause != "" {
					t.Fatalf("%s: a pod that is no replacement: %s", name, o.Cause)
				}
			}
			server.pods.Items = nil
			time.Sleep(time.Second)
			later := newPod()
			later.Spec.NodeName = x.node
			if x.starting {
				server.pods.Items = []corev1.Pod{*later}
			}
			var labelled []*corev1.Pod
			if x.labelled {
				labelled = append(labelled, withLabel(later))
			}
			for range 2 * settledAfter / time.Second {
				time.Sleep(time.Second)
				testkit.Must(t, e.forgetSettled(t.Context(), labelled))
			}
			o := e.admit(t.Context(), newPod())
			if (o.Cause == "") != x.forgotten {
				t.Errorf("%s: the obstacle is %q", name, o.Cause)
			}
		})
	}
}

// Each step has its own evictions, as after a restart of the controller.
func TestNextEvictionWaitsForTheReplacement(t *testing.T) {
	// A pod has a node of its own, and its owner is the first part of its name.
	pod := func(name string, created int64, state string) corev1.Pod {
		owner, _, _ := strings.Cut(name, "-")
		var p corev1.Pod
		p.Namespace = "shop"
		p.UID = types.UID(name)
		p.Labels = map[string]string{wellknown.ReplaceLabel: name}
		p.CreationTimestamp = metav1.Unix(created, 0)
		p.OwnerReferences = []metav1.OwnerReference{{UID: types.UID(owner), Controller: new(true)}}
		p.Spec.NodeName = name
		p.Status.Phase = corev1.PodPhase(state)
		if state == "Ready" || state == "Terminating" {
			p.Status.Phase = corev1.PodRunning
			p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
		}
		if state == "Terminating" {
			p.DeletionTimestamp = new(metav1.Now())
		}
		return p
	}
	first := pod("db-0", 1, "Ready")
	second := pod("db-1", 1, "Ready")
	for name, x := range map[string]struct {
		next, other corev1.Pod
		want        bool
	}{
		"the eviction has failed":               {second, first, true},
		"the evicted pod terminates":            {second, pod("db-0", 1, "Terminating"), false},
		"only another owner has a new pod":      {second, pod("web-0", 2, "Ready"), false},
		"the replacement is not ready":          {second, pod("db-new", 2, "Running"), false},
		"the replacement is ready":              {second, pod("db-new", 2, "Ready"), true},
		"the replacement is of the same second": {second, pod("db-new", 1, "Ready"), true},
		"the replacement has completed":         {second, pod("db-new", 2, "Succeeded"), true},
		"an unready pod, a pending replacement": {pod("db-1", 1, "Running"), pod("db-new", 2, "Pending"), false},
		"an unready pod, a running replacement": {pod("db-1", 1, "Running"), pod("db-new", 2, "Running"), true},
		"the next pod terminates already":       {pod("db-1", 1, "Terminating"), pod("db-new", 2, "Ready"), false},
		"the next pod has another owner":        {pod("web-0", 1, "Ready"), second, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			server := &evictionServer{}
			server.stored.Name = evictionsName
			api, err := client.New(&rest.Config{Host: "http://api", Transport: server})
			testkit.Must(t, err)
			takeTurn := func(p, other corev1.Pod) bool {
				server.pods.Items = []corev1.Pod{p, other}
				e := &evictions{client: api, namespace: "picot-system"}
				due, err := e.takeTurn(t.Context(), &p)
				testkit.Must(t, err)
				return due
			}
			if !takeTurn(first, second) {
				t.Fatal("the owner's first pod must wait")
			}
			// Time alone does not end the wait.
			server.pods.Items = nil
			e := &evictions{client: api, namespace: "picot-system"}
			for range 2 * settledAfter / settleEvery {
				time.Sleep(settleEvery)
				testkit.Must(t, e.forgetSettled(t.Context(), []*corev1.Pod{&second}))
			}
			if got := takeTurn(x.next, x.other); got != x.want {
				t.Errorf("%s: the next pod is evicted: %t, want %t", name, got, x.want)
			}
		})
	}
}
