// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/client"
)

func pod(name, node string, phase corev1.PodPhase, waits string) corev1.Pod {
	p := corev1.Pod{
		Name: name, Namespace: "picot-system",
		Spec:   corev1.PodSpec{NodeName: node, Containers: []corev1.Container{{Name: "agent", Image: "registry.example.com:5000/picot:v1"}}},
		Status: corev1.PodStatus{Phase: phase},
	}
	if waits != "" {
		p.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "agent", State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: waits}}}}
	}
	return p
}

// If a node has two agent pods, agentsOf chooses the running pod. The order in which the API server lists the pods does
// not matter.
func TestNodeIsServedByItsRunningAgent(t *testing.T) {
	running := pod("old", "node1", corev1.PodRunning, "")
	crashing := pod("new", "node1", corev1.PodRunning, "CrashLoopBackOff")
	for name, pods := range map[string][]corev1.Pod{
		"old first": {running, crashing, pod("unscheduled", "", corev1.PodPending, "")},
		"new first": {crashing, running},
	} {
		t.Run(name, func(t *testing.T) {
			got := agentsOf(pods)
			if len(got) != 1 || got[0].pod != "old" || got[0].problem != "" || got[0].image != "picot:v1" {
				t.Errorf("want only the running pod, got %+v", got)
			}
		})
	}
	if got := agentsOf([]corev1.Pod{crashing}); len(got) != 1 || !strings.Contains(got[0].problem, "CrashLoopBackOff") {
		t.Errorf("node with only a crashing pod: got %+v, want a problem with CrashLoopBackOff", got)
	}
}

func TestTraceOfASilentNodeEndsWithOneError(t *testing.T) {
	silent := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-t.Context().Done() }))
	t.Cleanup(silent.Close)
	config := &rest.Config{Host: silent.URL}
	api, err := client.New(config)
	testkit.Must(t, err)
	c := &cluster{config: config, core: api.Core(), agents: agentsOf([]corev1.Pod{readyAgent("a", "node1")}), timeout: 50 * time.Millisecond}
	cmd := &cobra.Command{}
	cmd.SetContext(t.Context())
	const want = "node node1: no answer within 50ms: check the node with kubectl picot status"
	err = c.trace(cmd, &traceEndpoints{from: webEndpoint("node1"), to: "10.0.0.1"}, nil, cli.Table, false)
	if err == nil || err.Error() != want {
		t.Fatalf("got %v, want %q", err, want)
	}
	if cli.AsFault(err).Remedy == "" {
		t.Error("a terminal would not get the remedy on its own line")
	}
}

// lateAnswer answers a request when the test releases it, and is also the body of that answer.
type lateAnswer struct {
	io.Reader
	release, closed chan struct{}
}

func (a lateAnswer) RoundTrip(*http.Request) (*http.Response, error) {
	<-a.release
	return &http.Response{Body: a}, nil
}

func (a lateAnswer) Close() error {
	close(a.closed)
	return nil
}

func TestALateResponseIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		late := lateAnswer{release: make(chan struct{}), closed: make(chan struct{})}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := cancelable{late}.RoundTrip(httptest.NewRequestWithContext(ctx, http.MethodPost, "/", nil)) //nolint:bodyclose // there is none
		if err == nil {
			t.Error("the request outlived its context")
		}
		close(late.release)
		<-late.closed // synctest fails the test if this blocks
	})
}

func TestTheMessageOfAConditionIsPrintedWhole(t *testing.T) {
	want := model.Fault{Cause: "spec.mac: it has none", Remedy: "give it portSecurity: None in spec.grants"}
	e := webEndpoint("node1")
	e.Status.Conditions = []metav1.Condition{{Type: "Ready", Status: metav1.ConditionFalse, Message: want.Error()}}
	f := &facts{}
	f.endpoints = append(f.endpoints, e)
	var all collected
	f.countObjects(&report{}, &all)
	found := all.sorted()
	if len(found) != 1 || found[0].Cause != want.Error() {
		t.Fatalf("want the whole message, got %+v", found)
	}
	if got := problemsOf(found)[0]; !strings.Contains(got.Cause, want.Error()) || got.Remedy != "" {
		t.Errorf("the table has %#v", got)
	}
}
