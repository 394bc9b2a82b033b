// SPDX-License-Identifier: Apache-2.0

package upgrade

import (
	"testing"

	"picot.dev/picot/agent/node"
	"picot.dev/picot/agent/node/keys"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/testkit"
)

func newServer(t *testing.T) *Server {
	t.Helper()
	c := testConfig(t)
	engine, err := fastpath.New(c.Engine)
	testkit.Must(t, err)
	return &Server{Owner: &Owner{config: *c}, Engine: engine, Node: node.New(manager.Config{}, keys.Identity{})}
}

func TestAgentOfAnotherNodeOrNamespaceGetsNoOffer(t *testing.T) {
	a := newServer(t)
	for name, c := range map[string]struct {
		hello                hello
		otherNode, elsewhere bool
	}{
		"the same node":     {hello: hello{Node: "node1"}},
		"another node":      {hello: hello{Node: "node2"}, otherNode: true},
		"another namespace": {hello: hello{Node: "node1", Home: environment{Netns: 1}}, elsewhere: true},
	} {
		if o := a.offer(c.hello); o.OtherNode != c.otherNode || o.Elsewhere != c.elsewhere {
			t.Errorf("%s: got %+v", name, o)
		}
	}
	testkit.Must(t, a.Engine.Stop())
}

func TestWorkersResumeIfTheNewAgentDiesDuringThePause(t *testing.T) {
	a := newServer(t)
	testkit.Must(t, a.Engine.Start())
	h, _ := a.Engine.Offer()
	page, err := newStatePage(h)
	testkit.Must(t, err)
	ours, theirs := pair(t)
	testkit.Must(t, theirs.Close())
	if err := a.freeze(ours, page, 0); err == nil || a.takenOver {
		t.Fatalf("a takeover by a dead agent succeeded: %v", err)
	}
	if page.take() {
		t.Error("a late agent could still take the sockets")
	}
	stopped := make(chan error, 1)
	go func() { stopped <- a.Engine.Stop() }()
	testkit.Until(t, "the workers to run a command", func() bool { return len(stopped) > 0 })
	testkit.Must(t, <-stopped, page.close())
}
