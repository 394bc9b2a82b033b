// SPDX-License-Identifier: Apache-2.0

package client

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
	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
)

// refusing answers each request with its message, or with success if that is empty.
type refusing struct{ message string }

func (r *refusing) RoundTrip(*http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	status := metav1.Status{APIVersion: "v1", Kind: "Status", Status: metav1.StatusSuccess}
	if r.message != "" {
		w.WriteHeader(http.StatusForbidden)
		status.Status = metav1.StatusFailure
		status.Message = r.message
	}
	err := json.NewEncoder(w).Encode(status)
	return w.Result(), err
}

func TestLastingRefusalIsReportedWithItsRemedy(t *testing.T) {
	for _, x := range []struct {
		message, remedy string
		severity        finding.Severity
	}{
		{`Internal error occurred: failed calling webhook "a.example.com": connection refused`, "repair the admission webhook a.example.com,", finding.Problem},
		{`admission webhook "a.example.com" denied the request: no`, "rule of the admission webhook a.example.com", finding.Workload},
		{`admission webhook "a.example.com" denied the request: failed calling webhook "b"`, "rule of the admission webhook a.example.com", finding.Workload},
		{`ValidatingAdmissionPolicy 'labels' with binding 'b' denied request`, "ValidatingAdmissionPolicy labels", finding.Workload},
		{`events "e" is forbidden: exceeded quota: small, requested: count/events=1`, "ResourceQuota small", finding.Workload},
		{`events is forbidden: User "u" cannot create resource "events"`, "chart or manifests", finding.Problem},
		{`etcdserver: mvcc: database space exceeded`, "NOSPACE", finding.Problem},
		{`unable to create new content in namespace shop because it is being terminated`, "", ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			server := &refusing{x.message}
			c, err := New(&rest.Config{Host: "http://api", Transport: server})
			testkit.Must(t, err)
			findings := func() finding.List { return RefusalFindings(c.Refusals(), finding.Node("n"), "picot-system") }
			write := func() finding.List {
				_, err := c.Core().Events("shop").Create(t.Context(), &corev1.Event{}, metav1.CreateOptions{})
				if server.message != "" && (err == nil || err.Error() != server.message) {
					t.Errorf("the caller got the error %v, want %q", err, server.message)
				}
				return findings()
			}
			if list := write(); len(list) > 0 {
				t.Errorf("a single refusal is reported: %v", list)
			}
			time.Sleep(refusedAfter)
			list := write()
			if x.remedy == "" {
				if len(list) > 0 {
					t.Errorf("%q is reported: %v", x.message, list)
				}
				return
			}
			if len(list) != 1 || list[0].Severity != x.severity || !strings.Contains(list[0].Remedy, x.remedy) || !strings.Contains(list[0].Cause, x.message) {
				t.Errorf("%q: got %+v, want a %s with the remedy %q", x.message, list, x.severity, x.remedy)
			}
			server.message = ""
			if list := write(); len(list) > 0 {
				t.Errorf("a success leaves %v", list)
			}
			server.message = x.message
			write()
			time.Sleep(refusedAfter)
			write()
			time.Sleep(refusedUntil + time.Second)
			if list := findings(); len(list) > 0 {
				t.Errorf("a write that is no longer tried leaves %v", list)
			}
		})
	}
}

func TestSuccessInOneNamespaceHidesNoRefusalInAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &refusing{`admission webhook "a.example.com" denied the request: no`}
		c, err := New(&rest.Config{Host: "http://api", Transport: server})
		testkit.Must(t, err)
		write := func(namespace string) {
			_, _ = c.Core().Events(namespace).Create(t.Context(), &corev1.Event{}, metav1.CreateOptions{})
		}
		for range 2 {
			write("shop")
			write("bank")
			time.Sleep(refusedAfter)
		}
		server.message = ""
		write("shop")
		if left := c.Refusals(); len(left) != 1 || left[0].Namespace != "bank" {
			t.Errorf("got the refusals %+v, want only that of bank", left)
		}
	})
}
