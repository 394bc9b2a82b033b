// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/lease"
)

// largeCluster is an API server with 100 agents. Its clock is an hour behind the user's, and the nodes' clocks
// show 1970.
type largeCluster struct {
	dead func(node int) bool
	lost func(from, to int) bool // whether a living node gets no answer from another
	// renews is true if the agents renew their Leases after the first list of them.
	renews bool
	// requests counts all requests, and leaseLists those for the nodes' Leases.
	requests, leaseLists atomic.Int32
}

const largeClusterSize = 100

func (c *largeCluster) lease(node int, now time.Time) coordinationv1.Lease {
	s := status.Status{Node: fmt.Sprint("node", node), Ready: true, Transport: "udp"}
	for i := range largeClusterSize {
		name := fmt.Sprint("node", i)
		switch {
		case i == node:
		case c.dead(i):
			s.Findings = append(s.Findings, finding.Finding{Code: finding.NodeDown, Object: finding.Node(name), Severity: finding.Problem, Cause: "it is down"})
		case c.lost(node, i):
			s.Findings = append(s.Findings, finding.Unreachable(name, finding.NodeSilent, "it is silent", "check the route from "+s.Node))
		}
	}
	summary, _ := json.Marshal(s.Summary()) // it has no type that can fail
	written := metav1.NewTime(now.Add(-9 * time.Second))
	if c.renews && c.leaseLists.Load() > 1 {
		written = metav1.NewTime(now)
	}
	if c.dead(node) {
		written = metav1.NewTime(now.Add(-time.Minute))
	}
	return coordinationv1.Lease{
		Name: s.Node, Annotations: map[string]string{lease.SummaryAnnotation: string(summary)},
		ManagedFields: []metav1.ManagedFieldsEntry{{Time: &written, FieldsV1: metav1.NewFieldsV1(`{"f:spec":{"f:renewTime":{}}}`)}},
		Spec:          coordinationv1.LeaseSpec{LeaseDurationSeconds: new(int32(40)), RenewTime: new(metav1.NewMicroTime(time.Unix(1, 0)))},
	}
}

func (c *largeCluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.requests.Add(1)
	now := time.Now().Add(-time.Hour)
	w.Header().Set("Date", now.UTC().Format(http.TimeFormat))
	var leases coordinationv1.LeaseList
	var pods corev1.PodList
	switch {
	case path.Base(r.URL.Path) == "leases":
		c.leaseLists.Add(1)
		for i := range largeClusterSize {
			leases.Items = append(leases.Items, c.lease(i, now))
		}
		answerWith(w, leases)
	case r.URL.Query().Get("labelSelector") == agentLabel:
		for i := range largeClusterSize {
			pods.Items = append(pods.Items, readyAgent(fmt.Sprint("agent", i), fmt.Sprint("node", i)))
		}
		answerWith(w, pods)
	case path.Base(r.URL.Path) == controllerName:
		answerWith(w, coordinationv1.Lease{Spec: coordinationv1.LeaseSpec{HolderIdentity: new("node0/x"), RenewTime: new(metav1.NowMicro())}})
	default:
		answerWith(w, struct{}{})
	}
}

// status runs "kubectl picot status" against the cluster.
func (c *largeCluster) status(t *testing.T, args ...string) (string, error) {
	server := httptest.NewServer(c)
	defer server.Close()
	kubeconfig := filepath.Join(t.TempDir(), "empty")
	testkit.Must(t, os.WriteFile(kubeconfig, nil, 0o600))
	var out bytes.Buffer
	cmd := Command()
	cmd.SetArgs(append([]string{"status", "--kubeconfig", kubeconfig, "--server", server.URL}, args...))
	cmd.SetOut(&out)
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

// An agent may have died since it wrote a summary that is older than the command.
func TestWaitEndsOnlyWithNewSummaries(t *testing.T) {
	c := &largeCluster{dead: func(int) bool { return false }, lost: func(int, int) bool { return false }, renews: true}
	_, err := c.status(t, "--wait", "5m")
	if lists := c.leaseLists.Load(); err != nil || lists != 2 {
		t.Errorf("got the error %v after %d lists of Leases, want none after 2", err, lists)
	}
}

// The command waits for no renewal, and neither its requests nor its lines grow with the healthy nodes.
func TestStatusOfALargeClusterIsOneReadAndOneScreen(t *testing.T) {
	none := func(int) bool { return false }
	noLoss := func(int, int) bool { return false }
	for name, x := range map[string]struct {
		dead     func(int) bool
		lost     func(int, int) bool
		requests int32
		want     string
	}{
		"healthy":   {none, noLoss, 15, `\nnode0 and 99 more +true .*\n\nController.*\n.*\n.*ready\n$`},
		"dead node": {func(i int) bool { return i == 7 }, noLoss, 17, `node7 +unknown(?s:.*)problems:\n  node0 and 98 more: Node node7: it is down \[NodeDown\]\n$`},
		"half dead": {func(i int) bool { return i%2 == 1 }, noLoss, 70, `problems:\n  Node node1 and 49 more: it is down \[NodeDown\]\n$`},
		"a node is cut off": {none, func(a, b int) bool { return a == 7 || b == 7 }, 15,
			`problems:\n.*\[FindingsOmitted\].*\n  node0 and 98 more: Node node7: .*\[NodeSilent\].*\n$`},
		"partition": {none, func(a, b int) bool { return a%2 != b%2 }, 15, `problems:\n(.*\[FindingsOmitted\].*\n)*.*fail too.*\[NodeSilent\].*\n(.*\[FindingsOmitted\].*\n)*$`},
	} {
		t.Run(name, func(t *testing.T) {
			c := &largeCluster{dead: x.dead, lost: x.lost}
			out, err := c.status(t)
			if (err == nil) != (name == "healthy") {
				t.Errorf("the command returned %v", err)
			}
			if c.leaseLists.Load() != 1 || c.requests.Load() > x.requests {
				t.Errorf("%d lists of Leases and %d requests, want 1 and at most %d", c.leaseLists.Load(), c.requests.Load(), x.requests)
			}
			if got := strings.Count(out, "\n"); got > 24 {
				t.Errorf("the output has %d lines", got)
			}
			wantMatch(t, testkit.Unwrap(out), x.want)
		})
	}
}
