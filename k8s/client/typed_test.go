// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
)

func errorOf[T any](_ T, err error) error { return err }

// Each method sends the request that the Kubernetes API conventions require, and returns the API server's error. Lists,
// watches and logs have no default timeout.
func TestTypedRequests(t *testing.T) {
	requests := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests <- fmt.Sprintf("%s %s %s", r.Method, r.URL, body)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, `{"kind":"Status","apiVersion":"v1","status":"Failure","reason":"NotFound","code":404}`)
	}))
	defer server.Close()
	c, err := New(&rest.Config{Host: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	ctx, core := t.Context(), c.Core()
	for want, send := range map[string]func() error{
		"GET /api/v1/nodes/a?resourceVersion=0&timeout=30s ": func() error {
			return errorOf(core.Nodes().Get(ctx, "a", metav1.GetOptions{ResourceVersion: "0"}))
		},
		"GET /apis/networking.k8s.io/v1/servicecidrs?limit=5 ": func() error {
			return errorOf(c.ServiceCIDRs().List(ctx, metav1.ListOptions{Limit: 5}))
		},
		"GET /api/v1/pods?timeout=7s&timeoutSeconds=7&watch=true ": func() error {
			return errorOf(core.Pods("").Watch(ctx, metav1.ListOptions{TimeoutSeconds: new(int64(7))}))
		},
		`POST /api/v1/namespaces/n/events?timeout=30s {"kind":"Event","apiVersion":"v1"`: func() error {
			return errorOf(core.Events("n").Create(ctx, &corev1.Event{}, metav1.CreateOptions{}))
		},
		`PUT /apis/coordination.k8s.io/v1/namespaces/n/leases/a?timeout=30s {"kind":"Lease"`: func() error {
			return errorOf(c.Leases("n").Update(ctx, &coordinationv1.Lease{Name: "a"}, metav1.UpdateOptions{}))
		},
		"PATCH /apis/picot.dev/v1alpha1/networks/a/status?timeout=30s {}": func() error {
			return errorOf(c.Networks().Patch(ctx, "a", types.MergePatchType, []byte("{}"), metav1.PatchOptions{}, "status"))
		},
		`DELETE /api/v1/namespaces/a?timeout=30s {"kind":"DeleteOptions","apiVersion":"v1","preconditions":{"uid":"u"}}`: func() error {
			return core.Namespaces().Delete(ctx, "a", Preconditions("u", ""))
		},
		"DELETE /api/v1/namespaces/n/pods?labelSelector=x ": func() error {
			return core.Pods("n").DeleteCollection(ctx, metav1.DeleteOptions{}, metav1.ListOptions{LabelSelector: "x"})
		},
		"GET /api/v1/namespaces/n/pods/a/log?container=c&tailLines=1 ": func() error {
			return errorOf(core.PodLog(ctx, "n", "a", &corev1.PodLogOptions{Container: "c", TailLines: new(int64(1))}))
		},
	} {
		if err := send(); !apierrors.IsNotFound(err) {
			t.Fatalf("%s: %v, want the API server's error", want, err)
		}
		if got := <-requests; !strings.HasPrefix(got, want) {
			t.Errorf("sent %q, want %q", got, want)
		}
	}
	const want = "/api/v1/namespaces/n/pods/a/exec?command=ls&command=-l&stdout=true"
	if got := core.PodExecURL("n", "a", &corev1.PodExecOptions{Command: []string{"ls", "-l"}, Stdout: true}).RequestURI(); got != want {
		t.Errorf("the URL for exec is %s, want %s", got, want)
	}
}
