// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
)

// said waits until node1's log contains the text after the byte offset from.
func (s *site) said(from int, text string) {
	s.t.Helper()
	testkit.Eventually(s.t, "the log contains "+text, func() error {
		if !strings.Contains(s.n1.Log()[from:], text) {
			return errNone
		}
		return nil
	})
}

// answered waits until pod a1 gets IPv4 and IPv6 ping replies from a pod on its own node and from one on the other
// node.
func (s *site) answered(when string) {
	s.t.Helper()
	for _, to := range []fmt.Stringer{s.a2.IP4(), s.a2.IP6(), s.b1.IP4(), s.b1.IP6()} {
		testkit.Eventually(s.t, fmt.Sprintf("%s: %s answers", when, to), func() error {
			_, err := s.a1.Run(s.ctx, "ping", "-q", "-c1", "-W1", to.String())
			return err
		})
	}
}

// After each race or failure during an upgrade, one agent forwards traffic, and no operator has to intervene. A running
// agent never exits unless a new agent is there to replace it.
func TestUpgradeRaces(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	s.answered("at first")
	before := ids(s.pins(s.n1))
	_, no := s.greet(greeting{Format: format, Node: s.n1.Name, Always: true})
	m := geometryPattern.FindStringSubmatch(no)
	if m == nil {
		t.Fatalf("the refusal %q does not contain the agent's geometry", no)
	}
	hello := greeting{Format: format, Node: s.n1.Name, Geometry: m[1], Always: true}

	// A client that begins a takeover and then stays idle does not block a real upgrade. The idle client's connection
	// is closed when the new agent has taken over.
	idle, no := s.greet(hello)
	if no != "" {
		t.Fatalf("the agent refused the takeover: %s", no)
	}
	idle.skip()
	from := len(s.n1.Log())
	s.must(s.n1.TakeOver(s.ctx))
	s.ready()
	s.must(idle.conn.SetDeadline(time.Now().Add(patience)))
	if _, err := idle.conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the idle client's read returned %v, want EOF", err)
	}
	if log := s.n1.Log()[from:]; strings.Contains(log, "cold start") || !strings.Contains(log, "took over") {
		t.Errorf("want a takeover without a cold start despite the idle client, got the log:\n%s", log)
	}
	s.answered("after a takeover with an idle client")

	// A client asks the paused agent to exit, and disconnects. When the agent resumes, the agent must ignore that
	// request.
	from = len(s.n1.Log())
	resume := testkit.Pause(t, s.n1.PID())
	conn := s.dialTakeover()
	(&pretender{t, conn}).say(struct {
		Leave bool
		Node  string
	}{true, s.n1.Name})
	s.must(conn.Close())
	resume()
	s.said(from, "the new agent is gone")
	if !s.n1.Running() {
		t.Fatal("the agent exited although the client that requested it had disconnected")
	}
	s.answered("after a request from a disconnected client")
	s.books()

	// The old agent is killed while the new agent prepares to take over.
	from = len(s.n1.Log())
	old, tookOver := s.n1.PID(), make(chan error, 1)
	go func() { tookOver <- s.n1.TakeOver(s.ctx) }()
	s.said(from, "a new agent prepares")
	_ = syscall.Kill(old, syscall.SIGKILL)
	<-tookOver // ignore the result: the takeover may finish before or after the kill
	s.ready()
	s.answered("after the old agent was killed")

	// An agent starts even if another program listens on the takeover socket.
	s.must(s.n1.Kill())
	path := filepath.Join(s.n1.RunDir(), "takeover.sock")
	s.must(os.Remove(path))
	l, err := net.Listen("unix", path)
	s.must(err)
	defer l.Close()
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			_, _ = io.WriteString(conn, "\x00\x00\x00\x02no agent")
			_ = conn.Close()
		}
	}()
	s.must(s.n1.Start(s.ctx))
	s.ready()
	s.answered("with another program on the takeover socket")

	// If the run directory is read-only, the new agent fails before the old agent exits.
	dir := s.n1.RunDir()
	s.must(syscall.Mount(dir, dir, "", syscall.MS_BIND, ""))
	defer func() { s.must(syscall.Unmount(dir, syscall.MNT_DETACH)) }()
	s.must(syscall.Mount("", dir, "", syscall.MS_REMOUNT|syscall.MS_BIND|syscall.MS_RDONLY, ""))
	out, err := s.n1.Command(s.ctx, picot, append(s.n1.Args(), "--takeover")...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "--run-dir: ") || !s.n1.Running() {
		t.Errorf("with a read-only run directory, the new agent ended with %v; want a --run-dir error and the old agent running: %s", err, out)
	}
	s.answered("after a new agent failed to start")

	if after := ids(s.pins(s.n1)); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("link and program IDs: %v, want %v as before", after, before)
	}
}
