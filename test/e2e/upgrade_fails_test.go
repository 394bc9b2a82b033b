// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"encoding/binary"
	"encoding/gob"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// If a new agent's settings do not fit the old agent's sockets, the new agent asks the old agent to exit, and opens new
// sockets (a cold start). The pinned XDP programs stay attached throughout.
func TestUpgradeThatDoesNotFitIsAColdStart(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	s.reachAll()
	before := ids(s.pins(s.n1))
	args := s.n1.Args()
	args[slices.Index(args, "--workers")+1] = s.otherWorkers()
	var log bytes.Buffer
	next := s.n1.Command(s.ctx, picot, append(args, "--takeover")...)
	next.Stdout = &log
	next.Stderr = &log
	s.must(next.Start())
	ended := make(chan error, 1)
	go func() { ended <- next.Wait() }()
	testkit.Eventually(t, "the old agent exits", func() error {
		if s.n1.Running() {
			return errNone
		}
		return nil
	})
	for _, to := range []*lab.Pod{s.a2, s.b1} {
		testkit.Eventually(t, "the new agent forwards to "+to.Name, func() error {
			return pingBoth(s.ctx, s.a1, to, "-c1", "-W1")
		})
	}
	if after := ids(s.pins(s.n1)); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("link and program IDs: %v, want %v as before", after, before)
	}
	s.must(next.Process.Signal(syscall.SIGTERM))
	if err := <-ended; err != nil || !strings.Contains(log.String(), "no takeover: cold start") || !strings.Contains(log.String(), "geometry") {
		t.Errorf("the new agent ended with %v, want success and a log line about a cold start because of the geometry:\n%s", err, log.String())
	}
	s.must(s.n1.Start(s.ctx))
	s.ready()
	s.reachAll()
}

// pretender pretends to be a new agent on the takeover socket, so that a test can abort an upgrade at any step.
type pretender struct {
	t    *testing.T
	conn *net.UnixConn
}

func (p *pretender) say(v any) {
	p.t.Helper()
	var b bytes.Buffer
	b.Write(make([]byte, 4))
	testkit.Must(p.t, gob.NewEncoder(&b).Encode(v))
	binary.BigEndian.PutUint32(b.Bytes(), uint32(b.Len()-4))
	_, err := p.conn.Write(b.Bytes())
	testkit.Must(p.t, err)
}

func (p *pretender) hear(v any) {
	p.t.Helper()
	var head [4]byte
	_, err := io.ReadFull(p.conn, head[:])
	testkit.Must(p.t, err)
	body := make([]byte, binary.BigEndian.Uint32(head[:]))
	_, err = io.ReadFull(p.conn, body)
	testkit.Must(p.t, err)
	testkit.Must(p.t, gob.NewDecoder(bytes.NewReader(body)).Decode(v))
}

// skip reads the one-byte message that passes file descriptors, but does not accept the descriptors. The kernel then
// closes the descriptors.
func (p *pretender) skip() {
	p.t.Helper()
	_, err := io.ReadFull(p.conn, make([]byte, 1))
	testkit.Must(p.t, err)
}

// descriptors reads the one-byte message that passes file descriptors, and returns the descriptors. They stay open
// until the test ends.
func (p *pretender) descriptors() (fds []int) {
	p.t.Helper()
	oob := make([]byte, unix.CmsgSpace(4*250))
	n, oobn, _, _, err := p.conn.ReadMsgUnix(make([]byte, 1), oob)
	testkit.Must(p.t, err)
	messages, err := unix.ParseSocketControlMessage(oob[:oobn])
	testkit.Must(p.t, err)
	if n != 1 || len(messages) != 1 {
		p.t.Fatalf("read %d bytes and %d control messages, want one of each", n, len(messages))
	}
	fds, err = unix.ParseUnixRights(&messages[0])
	testkit.Must(p.t, err)
	p.t.Cleanup(func() {
		for _, fd := range fds {
			_ = unix.Close(fd)
		}
	})
	return fds
}

// format is the version of the takeover protocol. It must equal the agent's version.
const format = 10

type greeting struct {
	Format         int
	Node, Geometry string
	Always         bool
}

// greet sends the first message of a takeover to node1's agent. It returns the client, and the agent's reason if the
// agent refuses.
func (s *site) greet(g greeting) (*pretender, string) {
	s.t.Helper()
	conn := s.dialTakeover()
	s.t.Cleanup(func() { _ = conn.Close() })
	s.must(conn.SetDeadline(time.Now().Add(patience)))
	p := &pretender{s.t, conn}
	p.say(g)
	var o struct{ Refused string }
	p.hear(&o)
	return p, o.Refused
}

// dialTakeover connects to the takeover socket of node1's agent. It dials from node1's network namespace, because the
// agent refuses clients from other namespaces.
func (s *site) dialTakeover() (conn *net.UnixConn) {
	s.t.Helper()
	s.must(s.n1.Do(func() (err error) {
		conn, err = net.DialUnix("unix", nil, &net.UnixAddr{Name: filepath.Join(s.n1.RunDir(), "takeover.sock"), Net: "unix"})
		return err
	}))
	return conn
}

var geometryPattern = regexp.MustCompile(`this agent has (.*)$`)

// oldSockets holds the fields that the tests need from the old agent's list of sockets.
type oldSockets struct {
	Ports    []struct{ Device string }
	Sessions []struct{ In, Out esp.Direction }
}

// breakOff begins a takeover of node1's agent, and then closes the connection. The argument "steps" selects the moment:
// 0 is after the first message, 1 is after the sockets were received, and 2 is after the old agent's workers have
// paused.
func (s *site) breakOff(steps int) (ready oldSockets) {
	s.t.Helper()
	_, no := s.greet(greeting{Format: format, Node: s.n1.Name, Always: true})
	m := geometryPattern.FindStringSubmatch(no)
	if m == nil {
		s.t.Fatalf("the refusal %q does not contain the agent's geometry", no)
	}
	p, no := s.greet(greeting{Format: format, Node: s.n1.Name, Geometry: m[1], Always: true})
	if no != "" {
		s.t.Fatalf("the agent refused the takeover: %s", no)
	}
	p.skip()
	var fds []int
	if steps > 0 {
		p.say("prepare")
		p.hear(&ready)
		fds = p.descriptors()
	}
	if steps > 1 {
		p.say("go")
		written := []unix.PollFd{{Fd: int32(fds[len(fds)-1]), Events: unix.POLLIN}}
		testkit.Eventually(s.t, "the old agent's workers have paused", func() error {
			if n, err := unix.Poll(written, 1000); n != 1 {
				return fmt.Errorf("%d ready: %w", n, err)
			}
			return nil
		})
	}
	s.must(p.conn.Close())
	return ready
}

// The old agent keeps forwarding when an upgrade is aborted at any step: because of another protocol version, before
// the sockets are passed, after they are passed, or after the old workers have paused.
func TestUpgradeThatBreaksOffChangesNothing(t *testing.T) {
	testUpgradeThatBreaksOffChangesNothing(t, defaults)
}

func testUpgradeThatBreaksOffChangesNothing(t *testing.T, options lab.Options) {
	t.Parallel()
	s := newSite(t, options)
	s.reachAll()
	before := ids(s.pins(s.n1))
	if _, no := s.greet(greeting{Format: format + 1, Node: s.n1.Name}); !strings.Contains(no, "takeover format") {
		t.Errorf("the refusal of another protocol version is %q, want it to name the takeover format", no)
	}
	for _, steps := range []int{0, 1, 2} {
		if ready := s.breakOff(steps); steps > 0 && len(ready.Ports) != 2 {
			t.Errorf("the old agent passed the ports %+v, want 2", ready.Ports)
		}
		s.reachAll()
	}
	if after := ids(s.pins(s.n1)); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("link and program IDs: %v, want %v as before", after, before)
	}
	s.must(s.n1.TakeOver(s.ctx)) // a real upgrade still works after the aborted ones
	s.ready()
	s.reachAll()
	s.books()
}
