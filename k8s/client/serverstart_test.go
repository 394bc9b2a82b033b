// SPDX-License-Identifier: Apache-2.0

package client

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/testkit"
)

// answer is an API server's answer to one request.
type answer struct {
	code int
	text string
}

func (a answer) write(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(a.code)
	if a.code != http.StatusForbidden {
		_, _ = io.WriteString(w, a.text)
		return
	}
	_ = json.NewEncoder(w).Encode(metav1.Status{
		APIVersion: "v1", Kind: "Status", Status: metav1.StatusFailure,
		Code: http.StatusForbidden, Reason: metav1.StatusReasonForbidden, Message: a.text,
	})
}

// serveBehindProxy returns a client of a server whose paths have a prefix, and which requires a token.
func serveBehindProxy(t *testing.T, readyz, nodes http.HandlerFunc) *Client {
	mux := http.NewServeMux()
	mux.Handle("GET /prefix/readyz", readyz)
	mux.Handle("/prefix/api/v1/nodes", nodes)
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer secret" {
			t.Errorf("the request for %s lacks the token", r.URL.Path)
		}
		mux.ServeHTTP(w, r)
	})
	w := &wires{ctx: t.Context(), accepted: make(chan net.Conn, 100)}
	server := &httptest.Server{Listener: w, EnableHTTP2: true, Config: &http.Server{Handler: handler}}
	server.StartTLS()
	t.Cleanup(func() {
		_ = server.Config.Close()
		time.Sleep(time.Minute) // client-go's retries must end before the test ends
	})
	config := &rest.Config{Host: server.URL + "/prefix", BearerToken: "secret", Dial: w.dial}
	config.Insecure = true
	c, err := New(config)
	testkit.Must(t, err)
	return c
}

const noRole = `nodes is forbidden: User "u" cannot create resource "nodes" in API group "" at the cluster scope`

func TestOnlyAStartedServerCanRefuseARight(t *testing.T) {
	const forbidden, failed = http.StatusForbidden, http.StatusInternalServerError
	ready := answer{http.StatusOK, "ok"}
	for _, x := range []struct {
		name, refusal string
		readyz        answer
		starting      bool
	}{
		{"no role is read", noRole, answer{forbidden, `forbidden: User "u" cannot get path "/readyz"`}, true},
		{"some roles are read", noRole, answer{failed, "[+]etcd ok\n[-]informer-sync failed: reason withheld\n"}, true},
		{"admission starts", `nodes "n" is forbidden: not yet ready to handle request`, ready, true},
		{"the right is missing", noRole, ready, false},
		{"a webhook quotes a starting server", `admission webhook "a" denied the request: pods is forbidden: not yet ready to handle request`, ready, false},
		{"another check fails", noRole, answer{failed, "[-]etcd failed: reason withheld\n[+]informer-sync ok\n"}, false},
		{"a proxy hides the path", noRole, answer{forbidden, "access denied"}, false},
	} {
		t.Run(x.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := serveBehindProxy(t,
					func(w http.ResponseWriter, _ *http.Request) { x.readyz.write(w) },
					func(w http.ResponseWriter, _ *http.Request) { answer{forbidden, x.refusal}.write(w) })
				nodes := NewInformer(c.Core().Nodes(), InformerOptions[*corev1.Node]{})
				go nodes.Run(t.Context())
				for range 20 {
					written := write(t.Context(), c)
					time.Sleep(refusedAfter)
					for _, err := range []error{written, nodes.Err()} {
						if errors.Is(err, errServerStarting) != x.starting || apierrors.IsForbidden(err) == x.starting {
							t.Fatalf("got the error %v; the server starts: %t", err, x.starting)
						}
					}
				}
				if refusals := c.Refusals(); (len(refusals) == 0) != x.starting {
					t.Errorf("got the refusals %v; the server starts: %t", refusals, x.starting)
				}
			})
		})
	}
}

func TestRequestSucceedsIfTheServerStartsJustAfterItsRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var started atomic.Bool
		readyz := func(w http.ResponseWriter, _ *http.Request) { answer{http.StatusOK, "ok"}.write(w) }
		c := serveBehindProxy(t, readyz, func(w http.ResponseWriter, r *http.Request) {
			if !started.Swap(true) {
				answer{http.StatusForbidden, noRole}.write(w)
				return
			}
			object, _ := io.ReadAll(r.Body)
			answer{http.StatusCreated, string(object)}.write(w)
		})

		node, err := c.Core().Nodes().Create(t.Context(), &corev1.Node{Name: "n"}, metav1.CreateOptions{})

		testkit.Must(t, err)
		if node.Name != "n" {
			t.Errorf("the server got the Node %q, want n", node.Name)
		}
	})
}
