// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
)

// testOn returns a connectivity test that talks to a fake API server. The handler "serve" answers the requests to that
// server.
func testOn(t *testing.T, serve http.HandlerFunc) *connectivity {
	t.Helper()
	server := httptest.NewServer(serve)
	t.Cleanup(server.Close)
	config := &rest.Config{Host: server.URL}
	api, err := client.New(config)
	if err != nil {
		t.Fatal(err)
	}
	agents := []agent{{node: "node1", namespace: "picot-system", pod: "agent", problem: "the agent is stopped"}}
	return &connectivity{cluster: &cluster{config: config, core: api.Core(), api: api, agents: agents, timeout: time.Hour}, log: io.Discard, timeout: time.Hour}
}

func answerWith(w http.ResponseWriter, object any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(object)
}

// If the pod in the second network does not start, isolation cannot be checked. The connectivity test must report that
// as a failure.
func TestMissingIsolationCheckIsAFailure(t *testing.T) {
	test := testOn(t, http.NotFound)
	test.pods = []*testPod{{name: "other", node: "node1", problem: "the pod is Pending"}}
	got := test.run(t.Context())
	if len(got) != 1 || !strings.Contains(got[0].problem, "the pod is Pending") || strings.Join(oneLineEach(got[0].causes), "") != "agent on node1: the agent is stopped" {
		t.Errorf("want one failure with the pod's problem and its cause, got %+v", got)
	}
}

// If the wait for the test's pods times out during an API request, each pod keeps its last known state. Ready pods stay
// ready, and the other pods keep their reported problem.
func TestEndOfTheWaitKeepsWhatWasSeen(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	passes := 0
	test := testOn(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/api/v1/namespaces/test/pods":
			passes++
			if passes > 1 {
				cancel()
				<-r.Context().Done()
				return
			}
			ready := pod("ready", "node1", corev1.PodRunning, "")
			stuck := pod("stuck", "node1", corev1.PodPending, "")
			answerWith(w, corev1.PodList{Items: []corev1.Pod{ready, stuck}})
		case "/api/v1/namespaces/test/events":
			answerWith(w, corev1.EventList{Items: []corev1.Event{{InvolvedObject: corev1.ObjectReference{Name: "stuck"}, Message: "no sandbox"}}})
		default:
			answerWith(w, v1alpha1.NetworkEndpointList{
				APIVersion: v1alpha1.APIVersion, Kind: "NetworkEndpointList",
				Items: []v1alpha1.NetworkEndpoint{{
					Name: "ready.net1", OwnerReferences: []metav1.OwnerReference{{Kind: "Pod", Name: "ready"}},
					Status: v1alpha1.NetworkEndpointStatus{Conditions: []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue}}},
				}}})
		}
	})
	test.name = "test"
	test.pods = []*testPod{{name: "ready"}, {name: "stuck"}}
	if err := test.wait(ctx); err == nil {
		t.Error("the wait ended without the error of its context")
	}
	if p := test.pods[0]; p.problem != "" || p.endpoint.Name != "ready.net1" {
		t.Errorf("ready pod: %+v", p)
	}
	if p := test.pods[1]; p.problem != "the pod is Pending: no sandbox" {
		t.Errorf("stuck pod: %q", p.problem)
	}
}

// If the request to create the namespace got no answer, the namespace may exist, so cleanUp deletes it. If the request
// was refused, cleanUp must not delete a namespace that may be someone else's.
func TestCleanUpAfterFailedCreation(t *testing.T) {
	for name, x := range map[string]struct {
		status  int // the HTTP status of the create request; 0 breaks the connection
		deleted bool
	}{
		"answer lost":    {0, true},
		"forbidden":      {http.StatusForbidden, false},
		"already exists": {http.StatusConflict, false},
	} {
		t.Run(name, func(t *testing.T) {
			var deleted []string
			test := testOn(t, func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.URL.Path == "/api/v1/namespaces/picot-system/pods/agent":
					answerWith(w, pod("agent", "node1", corev1.PodRunning, ""))
				case r.Method == http.MethodPost && x.status == 0:
					panic(http.ErrAbortHandler)
				case r.Method == http.MethodPost:
					w.WriteHeader(x.status)
				default:
					if r.Method == http.MethodDelete {
						deleted = append(deleted, r.URL.Path)
					}
					http.NotFound(w, r)
				}
			})
			test.nodes = []string{"node1"}
			if err := test.start(t.Context()); err == nil || !strings.Contains(err.Error(), "create namespace") {
				t.Fatalf("start: %v", err)
			}
			if err := test.cleanUp(); err != nil {
				t.Error(err)
			}
			if got := len(deleted) > 0 && strings.HasPrefix(deleted[0], "/api/v1/namespaces/picot-test-"); got != x.deleted {
				t.Errorf("deleted %q, want the namespace: %v", deleted, x.deleted)
			}
		})
	}
}

// The connectivity test stops waiting for a pod whose sandbox has failed three times. During the wait, the test prints
// the pod's state.
func TestWaitEndsForAPodThatKeepsFailing(t *testing.T) {
	var events []corev1.Event
	test := testOn(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/api/v1/namespaces/test/pods":
			answerWith(w, corev1.PodList{Items: []corev1.Pod{pod("stuck", "node1", corev1.PodPending, "")}})
		case "/api/v1/namespaces/test/events":
			stuck := corev1.ObjectReference{Name: "stuck"}
			events = append(events, corev1.Event{InvolvedObject: stuck, Reason: "FailedToRetrieveImagePullSecret"},
				corev1.Event{InvolvedObject: stuck, Reason: "FailedCreatePodSandBox", Message: "no sandbox"})
			answerWith(w, corev1.EventList{Items: events})
		default:
			answerWith(w, v1alpha1.NetworkEndpointList{APIVersion: v1alpha1.APIVersion, Kind: "NetworkEndpointList"})
		}
	})
	var log strings.Builder
	test.name = "test"
	test.pods = []*testPod{{name: "stuck", node: "node1"}}
	test.log = &log
	test.timeout = time.Minute
	if err := test.wait(t.Context()); err != nil || len(events) != 2*maxFailures || log.String() != "stuck on node1: the pod is Pending: no sandbox\n" {
		t.Errorf("%v after %d warnings; printed %q", err, len(events), &log)
	}
}

// The checks wait until a running pod's echo server listens. Before that the pod refuses connections, which would look
// like a network fault.
func TestChecksWaitForTheEchoServer(t *testing.T) {
	slow := &testPod{name: "slow"}
	running := slow.object("picot")
	// Until the first probe has run, the kubelet reports a container as started only if the container has no startup
	// probe.
	started := running.Spec.Containers[0].StartupProbe == nil
	running.Status = corev1.PodStatus{Phase: corev1.PodRunning, ContainerStatuses: []corev1.ContainerStatus{{Started: &started}}}
	test := testOn(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/pods") {
			answerWith(w, corev1.PodList{Items: []corev1.Pod{*running}})
		} else {
			answerWith(w, struct{}{})
		}
	})
	if err := test.inspect(t.Context(), []*testPod{slow}); err != nil || !strings.Contains(slow.problem, "does not listen") {
		t.Errorf("%v; the pod's problem is %q", err, slow.problem)
	}
}

func TestNetworksOfTheTestFitTheNativeLinks(t *testing.T) {
	for name, c := range map[string]struct {
		paths []status.Node
		want  int
	}{
		"UDP":                 {[]status.Node{{}, {PathMTU: 1280}}, 0},
		"jumbo links":         {[]status.Node{{MTU: 8946}}, 0},
		"the narrowest link":  {[]status.Node{{MTU: 1446}, {MTU: 1406}, {MTU: 1446}}, 1406},
		"a narrow switch":     {[]status.Node{{MTU: 1346, PathMTU: 1400}}, 0},
		"too narrow for IPv6": {[]status.Node{{MTU: 1226}}, 1280},
	} {
		var test connectivity
		test.fitMTU(c.paths)
		if test.mtu != c.want {
			t.Errorf("%s: spec.mtu is %d, want %d", name, test.mtu, c.want)
		}
	}
}

func TestPodsRunInTheChosenNamespace(t *testing.T) {
	test := testOn(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/networks/") {
			answerWith(w, v1alpha1.Network{Spec: v1alpha1.NetworkSpec{NamespaceSelector: &v1alpha1.LabelSelector{}}})
			return
		}
		answerWith(w, corev1.Namespace{Name: "shop"})
	})
	test.network = "open-to-all"
	test.namespace = "shop"
	test.chosenNamespace = true
	if err := test.useNamespace(t.Context(), "own"); err != nil || test.name != "shop" {
		t.Errorf("got the namespace %q and the error %v, want shop", test.name, err)
	}
}
