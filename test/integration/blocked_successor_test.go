// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"net/http"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/successor"
)

// noteResponses signals a channel, which has room for all signals, after each response.
type noteResponses struct {
	next     http.RoundTripper
	answered chan struct{}
}

func (n noteResponses) RoundTrip(request *http.Request) (*http.Response, error) {
	defer func() { n.answered <- struct{}{} }()
	return n.next.RoundTrip(request)
}

// askForSuccessor asks with the account of the agent on the node "node". It returns when the API server has answered the
// first request. The returned function waits for the result.
func (r *rolloutRig) askForSuccessor() (result func() (string, error)) {
	config := r.AgentConfig(r.t, "node")
	answered := make(chan struct{}, 100)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return noteResponses{next, answered} })
	api, err := client.New(config)
	testkit.Must(r.t, err)
	var pod string
	failure := make(chan error, 1)
	asking := testkit.Context(r.t)
	go func() {
		var err error
		pod, err = successor.AwaitBlocked(asking, api, v1alpha1.SystemNamespace, "node")
		failure <- err
	}()
	<-answered
	return func() (string, error) {
		err := <-failure
		return pod, err
	}
}

func wantBlocked(t *testing.T, result func() (string, error), want string) {
	t.Helper()
	if got, err := result(); got != want || err != nil {
		t.Errorf("got the blocked successor %q and the error %v, want %q", got, err, want)
	}
}

func TestDeletedAgentFindsOnlyASuccessorThatNeedsItsRoom(t *testing.T) {
	t.Parallel()
	r, _ := newNodeRig(t)
	r.runDaemon("picot-gateway", "old-gateway", "100m")
	r.terminate("old")
	first := r.askForSuccessor()

	t.Log("a successor fits, and the scheduler nominates it while it binds it")
	r.addDaemon("picot-agent", "fits", "400m")
	r.untilReleased("fits")
	r.Patch(t, systemPods+"fits/status", `{"status": {"nominatedNodeName": "node"}}`)
	second := r.askForSuccessor()
	r.remove(v1alpha1.SystemNamespace, "fits")

	t.Log("only the gateway's successor lacks room")
	r.addWorkload("filler", "node", "500m", "")
	r.terminate("old-gateway")
	r.addDaemon("picot-gateway", "new-gateway", "100m")
	r.untilNominated("new-gateway", "node")

	t.Log("the agent's successor lacks room")
	r.addDaemon("picot-agent", "blocked", "400m")
	wantBlocked(t, first, "blocked")
	wantBlocked(t, second, "blocked")
	wantBlocked(t, r.askForSuccessor(), "blocked")

	t.Log("the agent has lost its rights, as in an uninstall")
	r.Delete(t, "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/picot-cni")
	testkit.Until(t, "a refusal", func() bool {
		pod, err := r.askForSuccessor()()
		return pod == "" && apierrors.IsForbidden(err)
	})
}

// The node has room for two agents, but not for three. The third can take over from the first when the second has ended.
func TestDeletedAgentWaitsIfAnotherAgentMakesRoom(t *testing.T) {
	t.Parallel()
	r, _ := newNodeRig(t)
	r.terminate("old")
	early := r.askForSuccessor()
	r.runDaemon("picot-agent", "second", "400m")
	r.terminate("second")
	r.addDaemon("picot-agent", "third", "400m")
	r.untilNominated("third", "node")
	wantBlocked(t, early, "")
	wantBlocked(t, r.askForSuccessor(), "")
}
