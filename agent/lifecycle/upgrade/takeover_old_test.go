// SPDX-License-Identifier: Apache-2.0

package upgrade

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"testing"
	"time"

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

// A new agent that has the token may already forward. So the old agent must not resume, even if no confirmation arrives.
func TestWorkersStayPausedOnceTheNewAgentHasTheToken(t *testing.T) {
	t.Parallel()
	for name, hangsUp := range map[string]bool{"the connection closes": true, "the confirmation is late": false} {
		t.Run(name, func(t *testing.T) {
			a := newServer(t)
			testkit.Must(t, a.Engine.Start())
			h, _ := a.Engine.Offer()
			page, err := newStatePage(h)
			testkit.Must(t, err)
			older, newer := unixPair(t)
			if !page.take() {
				t.Fatal("the new agent did not get the token")
			}
			if hangsUp {
				testkit.Must(t, newer.Close())
			}
			if err := a.freeze(older, page, 0); err != nil || !a.TakenOver() || !a.Replaced() {
				t.Fatalf("the old agent continues although the new one has the token: %v", err)
			}
			testkit.Must(t, a.Engine.Leave(), page.close())
		})
	}
}

// A stall of the whole node stops both agents, so neither may blame the other for it.
func TestStallOfTheNodeUsesUpNoTimeout(t *testing.T) {
	if os.Getenv("PICOT_STALL_PARENT") != "" {
		stallParent(t)
		return
	}
	t.Parallel()
	stall := prepareStall(t)
	a := newServer(t)
	testkit.Must(t, a.Engine.Start())
	h, _ := a.Engine.Offer()
	page, err := newStatePage(h)
	testkit.Must(t, err)
	unwritten, err := newStatePage(h)
	testkit.Must(t, err)
	held, err := lockPins(&a.config, 0)
	testkit.Must(t, err)
	older, newer := unixPair(t)

	waits := make(chan error, 3)
	go func() { waits <- a.freeze(older, page, 0) }()
	go func() { waits <- unwritten.await(newer, freezeTimeout) }()
	go func() {
		pins, err := lockPins(&a.config, freezeTimeout)
		if err == nil {
			err = pins.Close()
		}
		waits <- err
	}()
	testkit.Must(t, page.await(newer, testkit.Patience))
	stall()

	unwritten.signal()
	testkit.Must(t, sendMessage(newer, "done"), held.Close())
	for range cap(waits) {
		err = errors.Join(err, <-waits)
	}
	testkit.Must(t, err)
	testkit.Must(t, a.Engine.Leave(), page.close(), unwritten.close())
}

// prepareStall starts a child that runs stallParent, because a process cannot resume itself. The returned function
// stops this process for freezeTimeout.
func prepareStall(t *testing.T) (stall func()) {
	child := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), "PICOT_STALL_PARENT=1")
	in, err := child.StdinPipe()
	testkit.Must(t, err)
	out, err := child.StdoutPipe()
	testkit.Must(t, err, child.Start())
	t.Cleanup(func() { _ = child.Wait() }) // the end of the test kills the child
	expect := func(want string) {
		var got string
		if _, err := fmt.Fscanln(out, &got); got != want {
			t.Fatalf("the child printed %q, want %q: %v", got, want, err)
		}
	}
	expect("ready")
	return func() {
		testkit.Must(t, in.Close())
		expect("resumed")
	}
}

// stallParent stops the parent process once that has closed the standard input.
func stallParent(t *testing.T) {
	parent := os.Getppid()
	fmt.Println("ready")
	_, err := io.ReadAll(os.Stdin)
	testkit.Must(t, err)
	resume := testkit.Pause(t, parent)
	time.Sleep(freezeTimeout)
	resume()
	time.Sleep(PollInterval) // lets an expired timeout take effect
	fmt.Println("resumed")
}
