// SPDX-License-Identifier: Apache-2.0

package upgrade

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/node"
	"picot.dev/picot/agent/node/keys"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
)

// pair returns the two ends of a Unix socket connection.
func pair(t *testing.T) (ours, theirs *net.UnixConn) {
	t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	var ends [2]*net.UnixConn
	for i, fd := range fds {
		f := os.NewFile(uintptr(fd), "pair")
		c, err := net.FileConn(f)
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		ends[i] = c.(*net.UnixConn)
		t.Cleanup(func() { _ = c.Close() })
	}
	return ends[0], ends[1]
}

// A running agent exits on request only if the requester belongs to the same node and network namespace, and is still
// connected. The running agent also ignores an exit request that is addressed to another agent instance.
func TestWhoMayHaveAnAgentLeave(t *testing.T) {
	for name, c := range map[string]struct {
		hello   hello
		hangsUp bool
		leaves  bool
	}{
		"of another node":         {hello: hello{Node: "node2"}},
		"names another agent":     {hello: hello{Node: "node1", Instance: "another"}},
		"of another namespace":    {hello: hello{Node: "node1", Home: environment{Cookie: 1 << 60}}},
		"has disconnected":        {hello: hello{Node: "node1"}, hangsUp: true},
		"waits":                   {hello: hello{Node: "node1"}, leaves: true},
		"waits, names this agent": {hello: hello{Node: "node1", Instance: "this"}, leaves: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := &Server{Owner: &Owner{config: *testConfig(t)}, InLoop: atOnce}
			ours, theirs := pair(t)
			if c.hangsUp {
				_ = theirs.Close()
			}
			if err := s.leave(t.Context(), ours, c.hello, func() bool { return true }); s.Replaced() != c.leaves || (err == nil) != c.leaves {
				t.Errorf("wrong result: replaced %t, error %v", s.Replaced(), err)
			}
		})
	}
}

// If a new agent's environment differs from the running agent's, the error message says what differs, and includes both
// values and the remedy. An unknown value never counts as a difference.
func TestHomesThatDiffer(t *testing.T) {
	here := environment{Netns: 40, Cookie: 5, PinDev: unix.Mkdev(0, 31), PinIno: 7, Boot: "b1"}
	for name, c := range map[string]struct {
		change func(*environment)
		want   []string // the texts that the message must contain; empty if the environments match
	}{
		"the same":             {change: func(*environment) {}},
		"nothing is known":     {change: func(h *environment) { *h = environment{} }},
		"another namespace":    {func(h *environment) { h.Netns = 41 }, []string{"net:[41]", "net:[40]", "hostNetwork: true"}},
		"an inode used again":  {func(h *environment) { h.Cookie = 6 }, []string{"cookie 6", "cookie 5", "hostNetwork: true"}},
		"another bpffs":        {func(h *environment) { h.PinDev = unix.Mkdev(0, 32) }, []string{"0:32", "0:31", "--bpffs"}},
		"another directory":    {func(h *environment) { h.PinIno = 8 }, []string{"inode 8", "inode 7", "--bpffs"}},
		"a machine of its own": {func(h *environment) { h.Boot = "b2" }, []string{"b2", "b1", "run directory"}},
	} {
		t.Run(name, func(t *testing.T) {
			newer := here
			c.change(&newer)
			got := newer.differs(here)
			if (got == "") != (len(c.want) == 0) {
				t.Fatalf("differs returned %q; want a message only for different environments", got)
			}
			for _, want := range c.want {
				if !strings.Contains(got, want) {
					t.Errorf("%q does not name %q", got, want)
				}
			}
		})
	}
}

func atOnce(_ context.Context, f func()) error {
	f()
	return nil
}

func testConfig(t testing.TB) *Config {
	t.Helper()
	c := &Config{NodeName: "node1", RunDir: t.TempDir(), BPFFS: t.TempDir(), Log: slog.New(slog.DiscardHandler), Takeover: Always,
		Instance: "this", Engine: optiontest.Override(fastpath.DefaultConfig(), fastpath.Config{Workers: 1, MaxPorts: 4})}
	if err := os.Mkdir(c.PinDir(), 0o700); err != nil {
		t.Fatal(err)
	}
	return c
}

// The lock on the pin directory shows whether an agent runs. lockPins waits for an agent that is exiting, and
// recreates the directory if a cleanup has removed it meanwhile.
func TestLockOfThePins(t *testing.T) {
	c := testConfig(t)
	held, err := lockPins(c, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := lockPins(c, 0); !errors.Is(err, ErrRuns) {
		t.Errorf("while an agent holds the lock: got %v, want ErrRuns", err)
	}
	ending := held
	time.AfterFunc(50*time.Millisecond, func() { _ = ending.Close() })
	held, err = lockPins(c, time.Minute)
	if err != nil {
		t.Fatalf("lockPins failed after the holder exited: %v", err)
	}
	if err := os.Remove(c.PinDir()); err != nil {
		t.Fatal(err)
	}
	next, err := lockPins(c, 0)
	if err != nil {
		t.Fatalf("lockPins failed after a cleanup: %v", err)
	}
	if _, err := lockPins(c, 0); !errors.Is(err, ErrRuns) {
		t.Errorf("while the new directory is locked: got %v, want ErrRuns", err)
	}
	if err := errors.Join(held.Close(), next.Close()); err != nil {
		t.Error(err)
	}
}

// An agent can start even if another program listens on the takeover socket. But an agent still cannot start while
// another agent runs.
func TestOtherProgramsAtTheTakeoverSocket(t *testing.T) {
	for name, answer := range map[string]string{
		"hangs up": "", "garbage": "garbage in, garbage out", "a huge message": "\x04\x00\x00\x00x", "an empty message": "\x00\x00\x00\x00",
	} {
		t.Run(name, func(t *testing.T) {
			c := testConfig(t)
			l, err := net.Listen("unix", c.SocketPath())
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			go func() {
				for {
					conn, err := l.Accept()
					if err != nil {
						return
					}
					_, _ = conn.Write([]byte(answer))
					_ = conn.Close()
				}
			}()
			older, pins, err := takeOverOrLock(c)
			if older != nil || pins == nil || err != nil {
				t.Fatalf("without a running agent, want only the lock, got %v, %v, %v", older, pins, err)
			}
			defer pins.Close()
			if name != "garbage" {
				return // the check below waits for a timeout, so run it for one case only
			}
			if _, err := stopOldAndLock(c, ""); !errors.Is(err, ErrRuns) {
				t.Errorf("while another process holds the lock: got %v, want ErrRuns", err)
			}
		})
	}
}

// If a socket's device disappears during a takeover, the new agent restarts the takeover with a new connection to the
// old agent. If the old agent has exited by then, the new agent gets ErrOldEnded.
func TestTakeoverBeginsAgain(t *testing.T) {
	c := testConfig(t)
	engine, err := fastpath.New(c.Engine)
	if err != nil {
		t.Fatal(err)
	}
	a := &Server{Owner: &Owner{config: *c}, Engine: engine, Node: node.New(manager.Config{}, keys.Identity{}), InLoop: atOnce}
	a.pins, err = lockPins(c, 0)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	stop, err := a.Serve(ctx)
	if err != nil {
		t.Fatal(err)
	}
	first, _, err := takeOverOrLock(c)
	if err != nil || first == nil {
		t.Fatalf("no old agent: %v", err)
	}
	b := &Owner{config: *c, old: first, pins: first.pins}
	if err := b.restartTakeover(unix.EBUSY); err != nil {
		t.Fatal(err)
	}
	again := b.old
	reconnected := again != first && first.closed && again.offer.Instance == c.Instance
	if !reconnected || b.pins != again.pins || again.mem == nil || b.OldEnded() {
		t.Errorf("the takeover did not restart properly: the first connection is %+v, the second %+v", first, again)
	}
	cancel()
	stop()
	if err := errors.Join(engine.Stop(), a.Close()); err != nil {
		t.Error(err)
	}
	if err := b.restartTakeover(unix.EBUSY); !errors.Is(err, ErrOldEnded) || !again.closed {
		t.Errorf("after the old agent exited: got %v, want ErrOldEnded and a closed connection", err)
	}
	pins, err := lockPins(c, 0) // succeeds only if the failed takeover has released the lock
	if err != nil {
		t.Fatal(err)
	}
	_ = pins.Close()
}

// A killed agent's socket accepts connections until the kernel has closed all of that agent's descriptors. Such a
// socket must not block the next agent. But the socket of a running agent counts as in use, even if that agent does not
// answer.
func TestControlSocketOfADeadProcessIsFree(t *testing.T) {
	for name, c := range map[string]struct {
		close bool
		wait  time.Duration
		want  bool
	}{"killed": {true, testkit.Patience, false}, "stopped": {false, 10 * time.Millisecond, true}} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "picot.sock")
			l, err := net.Listen("unix", path)
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			accepted := make(chan net.Conn, 1)
			go func() {
				conn, err := l.Accept()
				if err == nil && c.close {
					_ = l.Close()
					_ = conn.Close()
				}
				accepted <- conn
			}()
			if got := inUse(path, c.wait); got != c.want {
				t.Errorf("inUse returned %v, want %v", got, c.want)
			}
			_ = (<-accepted).Close()
		})
	}
}

// An old agent may exit slowly after a takeover. It does not block the new agent, and does not remove the new
// agent's socket. Without a takeover, the old agent keeps its own socket.
func TestSuccessorListensWhileTheOldAgentStillRuns(t *testing.T) {
	path := filepath.Join(t.TempDir(), "picot.sock")
	listen := func(a *Owner) func() {
		_, release, err := a.Listen(path)
		if err != nil {
			t.Fatal(err)
		}
		return release
	}
	old := &Owner{}
	endOld := listen(old)
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("other users may connect to the socket: %+v, %v", info, err)
	}
	if _, _, err := new(Owner).Listen(path); err == nil {
		t.Error("another process took the socket of a running agent")
	}
	endNew := listen(&Owner{old: &takeover{}})
	old.takenOver = true
	endOld()
	conn, err := net.Dial("unix", path)
	if err != nil {
		t.Fatalf("the old agent removed its successor's socket: %v", err)
	}
	conn.Close()
	endNew()
	if _, err := os.Stat(path); err == nil {
		t.Error("the socket file still exists after the new agent ended")
	}
}

// The agent locks its network namespace by binding an abstract Unix socket. A non-root process may bind the same name,
// but can neither block the agent's start nor pose as an agent. A root process can do both.
func TestLocalUserCannotBlockTheStart(t *testing.T) {
	for name, x := range map[string]struct {
		uid     uintptr
		backlog int // the listen backlog, or -1 if the socket does not listen
		want    error
	}{"binds": {65534, -1, nil}, "listens": {65534, 10, nil}, "has no room": {65534, 0, nil}, "root": {0, 10, ErrRuns}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := testConfig(t)
			testnet.New(t, "node").Run(t, func() {
				fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
				testkit.Must(t, err, unix.Bind(fd, &unix.SockaddrUnix{Name: "@picot.dev/agent"}))
				defer unix.Close(fd)
				if x.backlog >= 0 { // the kernel records the user of the thread that listens
					_, _, _ = unix.RawSyscall(unix.SYS_SETRESUID, 0, x.uid, 0)
					err = unix.Listen(fd, x.backlog)
					_, _, _ = unix.RawSyscall(unix.SYS_SETRESUID, 0, 0, 0)
					testkit.Must(t, err)
				}
				a, err := Acquire(*c)
				if !errors.Is(err, x.want) {
					t.Errorf("got %v, want %v", err, x.want)
				}
				if err == nil {
					testkit.Must(t, a.Close())
				}
			})
		})
	}
}

// No input on the takeover socket crashes the agent, or makes the agent exit in favour of an agent of another node.
func FuzzTakeoverSocket(f *testing.F) {
	for _, h := range []hello{{Node: "node1", Leave: true}, {Format: takeoverFormat, Node: "node1", Geometry: "other", Home: environment{Boot: "b"}}} {
		var b bytes.Buffer
		_ = gob.NewEncoder(&b).Encode(h)
		f.Add(append(binary.BigEndian.AppendUint32(nil, uint32(b.Len())), b.Bytes()...))
	}
	c := testConfig(f)
	engine, err := fastpath.New(c.Engine)
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { _ = engine.Stop() })
	f.Fuzz(func(t *testing.T, sent []byte) {
		s := &Server{Owner: &Owner{config: *c}, Engine: engine, Node: node.New(manager.Config{}, keys.Identity{}), InLoop: atOnce}
		ours, theirs := pair(t)
		_, _ = theirs.Write(sent[:min(len(sent), 4096)])
		if len(sent) < 4 || int(binary.BigEndian.Uint32(sent)) > min(len(sent), 4096)-4 {
			_ = theirs.CloseWrite() // otherwise the agent would wait for the rest of the message
		}
		_ = s.serveTakeover(t.Context(), ours)
		if s.Replaced() && !bytes.Contains(sent, []byte("node1")) {
			t.Error("the agent gave up the node for a request that does not name it")
		}
	})
}

// The running agent refuses a second start of the same build. This works even if the running agent's event loop is
// slow, and even if the new agent needs a long time to read its own binary.
func TestBusyAgentStillAnswers(t *testing.T) {
	t.Parallel()
	c := testConfig(t)
	c.Takeover = Auto
	engine, err := fastpath.New(c.Engine)
	testkit.Must(t, err)
	slow := func(_ context.Context, f func()) error {
		time.Sleep(messageTimeout + time.Second)
		f()
		return nil
	}
	a := &Server{Owner: &Owner{config: *c}, Engine: engine, Node: node.New(manager.Config{}, keys.Identity{}), InLoop: slow}
	stop, err := a.Serve(t.Context())
	testkit.Must(t, err)
	a.build()
	slowBuild := func() string {
		time.Sleep(messageTimeout + time.Second)
		return a.build()
	}
	if _, err := requestTakeover(c, slowBuild); !errors.Is(err, errSameBuild) {
		t.Errorf("got %v, want %v", err, errSameBuild)
	}
	stop()
	testkit.Must(t, engine.Stop())
}
