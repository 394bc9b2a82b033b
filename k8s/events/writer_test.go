// SPDX-License-Identifier: Apache-2.0

package events

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"picot.dev/picot/k8s/client"
)

const unreachable = 0

// scripted is a fake API server that answers requests with the given status codes, and then with 200.
type scripted struct {
	codes   []int
	methods string
}

func (s *scripted) RoundTrip(r *http.Request) (*http.Response, error) {
	s.methods += r.Method + " "
	code := http.StatusOK
	if len(s.codes) > 0 {
		code = s.codes[0]
		s.codes = s.codes[1:]
	}
	if code == unreachable {
		return nil, syscall.ECONNREFUSED
	}
	return &http.Response{StatusCode: code, Body: io.NopCloser(strings.NewReader("{}"))}, nil
}

// This test checks which requests the writer sends for one Event. TestEvents in test/integration checks the stored
// Events on a real API server.
func TestRequestsForOneEvent(t *testing.T) {
	for _, c := range []struct {
		name        string
		occurrences int
		codes       []int
		want        string
	}{
		{"repetitions are counted up to the limit", 100, nil, "POST " + strings.Repeat("PATCH ", 24)},
		{"an expired Event is created again", 2, []int{200, 404}, "POST PATCH POST "},
		{"a refusal is final", 1, []int{403}, "POST "},
		{"a short outage delays the Event", 1, []int{unreachable, unreachable}, "POST POST POST "},
		{"a long outage drops it", 1, slices.Repeat([]int{unreachable}, 100), strings.Repeat("POST ", 12)},
	} {
		synctest.Test(t, func(t *testing.T) {
			server := &scripted{codes: c.codes}
			api, err := client.New(&rest.Config{Host: "http://api", Transport: server})
			if err != nil {
				t.Fatal(err)
			}
			w := newWriter(api.Core(), corev1.EventSource{Component: "picot-agent"})
			for range c.occurrences {
				_ = w.write(t.Context(), occurrence{at: metav1.Now()})
			}
			if server.methods != c.want {
				t.Errorf("%s: sent %q, want %q", c.name, server.methods, c.want)
			}
		})
	}
}
