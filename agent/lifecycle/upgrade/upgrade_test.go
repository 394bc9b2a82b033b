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
	"picot.dev/picot/test/lab/testnet"
)

// pair are the two ends of a conversation.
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

// An agent leaves for who means it and still waits, for no one else.
func TestWhoMayHaveAnAgentLeave(t *testing.T) {
	for name, c := range map[string]struct {
		hello   hello
		hangsUp bool
		leaves  bool
	}{
		"of another node":         {hello: hello{Node: "node2"}},
		"means another agent":     {hello: hello{Node: "node1", Instance: "another"}},
		"of another namespace":    {hello: hello{Node: "node1", Home: environment{Cookie: 1 << 60}}},
		"gone by now":             {hello: hello{Node: "node1"}, hangsUp: true},
		"waits":                   {hello: hello{Node: "node1"}, leaves: true},
		"waits, means this agent": {hello: hello{Node: "node1", Instance: "this"}, leaves: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := &Server{Owner: &Owner{config: *testConfig(t)}, InLoop: atOnce}
			ours, theirs := pair(t)
			if c.hangsUp {
				_ = theirs.Close()
			}
			if err := s.leave(t.Context(), ours, c.hello, func() bool { return true }); s.Replaced() != c.leaves || (err == nil) != c.leaves {
				t.Errorf("replaced %t, error %v", s.Replaced(), err)
			}
		})
	}
}

// A new agent and the running agent are at environment in one place, or the text names what
// differs, both values and the remedy; what one of them does not say fits.
func TestHomesThatDiffer(t *testing.T) {
	here := environment{Netns: 40, Cookie: 5, PinDev: unix.Mkdev(0, 31), PinIno: 7, Boot: "b1"}
	for name, c := range map[string]struct {
		change func(*environment)
		want   []string // none: they fit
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
				t.Fatalf("%q", got)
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

// Whether an agent lives the pins' lock says. A process that ends is waited for,
// and a directory that a cleanup removed meanwhile is made again.
func TestLockOfThePins(t *testing.T) {
	c := testConfig(t)
	held, err := lockPins(c, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := lockPins(c, 0); !errors.Is(err, ErrRuns) {
		t.Errorf("alongside a living one: %v", err)
	}
	ending := held
	time.AfterFunc(50*time.Millisecond, func() { _ = ending.Close() })
	held, err = lockPins(c, time.Minute)
	if err != nil {
		t.Fatalf("after it ended: %v", err)
	}
	if err := os.Remove(c.PinDir()); err != nil {
		t.Fatal(err)
	}
	next, err := lockPins(c, 0)
	if err != nil {
		t.Fatalf("after a cleanup: %v", err)
	}
	if _, err := lockPins(c, 0); !errors.Is(err, ErrRuns) {
		t.Errorf("alongside it: %v", err)
	}
	if err := errors.Join(held.Close(), next.Close()); err != nil {
		t.Error(err)
	}
}

// What answers at the takeover socket and is no agent keeps none from starting,
// and lets none start alongside a running agent.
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
				t.Fatalf("no one lives: %v, %v, %v", older, pins, err)
			}
			defer pins.Close()
			if name != "garbage" {
				return // one wait for a running agent is enough
			}
			if _, err := stopOldAndLock(c, ""); !errors.Is(err, ErrRuns) {
				t.Errorf("another process lives: %v", err)
			}
		})
	}
}

// A new agent that found a socket whose device had just gone asks the old agent
// again, which then is the one it takes over from; if there is none any more it
// reports it.
func TestTakeoverBeginsAgain(t *testing.T) {
	c := testConfig(t)
	engine, err := fastpath.New(c.Engine)
	if err != nil {
		t.Fatal(err)
	}
	a := &Server{Owner: &Owner{config: *c}, Engine: engine, Node: node.New(manager.Config{}, keys.Identity{}, nil), InLoop: atOnce}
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
	if again == first || !first.closed || again.offer.Instance != c.Instance || b.pins != again.pins || again.mem == nil || b.OldEnded() {
		t.Errorf("first %+v, then %+v", first, again)
	}
	cancel()
	stop()
	if err := errors.Join(engine.Stop(), a.Close()); err != nil {
		t.Error(err)
	}
	if err := b.restartTakeover(unix.EBUSY); !errors.Is(err, ErrOldEnded) || !again.closed {
		t.Errorf("the old agent ended: %v", err)
	}
	pins, err := lockPins(c, 0) // nothing of it is held any more
	if err != nil {
		t.Fatal(err)
	}
	_ = pins.Close()
}

// A killed agent's socket takes connections until the kernel has closed all its descriptors: it must not
// keep the next agent from starting. One that lives and says nothing does.
func TestControlSocketOfADeadProcessIsFree(t *testing.T) {
	for name, c := range map[string]struct {
		close bool
		wait  time.Duration
		want  bool
	}{"killed": {true, testnet.Patience, false}, "stopped": {false, 10 * time.Millisecond, true}} {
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
				t.Errorf("held %v, want %v", got, c.want)
			}
			_ = (<-accepted).Close()
		})
	}
}

// An old agent that has handed over and is slow to end does not block its successor, and
// does not remove the successor's socket. One that has not handed over keeps its socket.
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
	old.handedOver = true
	endOld()
	conn, err := net.Dial("unix", path)
	if err != nil {
		t.Fatalf("the old agent removed its successor's socket: %v", err)
	}
	conn.Close()
	endNew()
	if _, err := os.Stat(path); err == nil {
		t.Error("the socket is still there")
	}
}

// A user without root who binds the name of the namespace's lock neither keeps the agent from starting
// nor passes for it. Root's process does both.
func TestLocalUserCannotBlockTheStart(t *testing.T) {
	for name, x := range map[string]struct {
		uid     uintptr
		backlog int // -1: it does not listen
		want    error
	}{"binds": {65534, -1, nil}, "listens": {65534, 10, nil}, "has no room": {65534, 0, nil}, "root": {0, 10, ErrRuns}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := testConfig(t)
			testnet.New(t, "node").Run(t, func() {
				fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
				testnet.Must(t, err, unix.Bind(fd, &unix.SockaddrUnix{Name: "@picot.dev/agent"}))
				defer unix.Close(fd)
				if x.backlog >= 0 { // the kernel records the user of the thread that listens
					_, _, _ = unix.RawSyscall(unix.SYS_SETRESUID, 0, x.uid, 0)
					err = unix.Listen(fd, x.backlog)
					_, _, _ = unix.RawSyscall(unix.SYS_SETRESUID, 0, 0, 0)
					testnet.Must(t, err)
				}
				a, err := Acquire(*c)
				if !errors.Is(err, x.want) {
					t.Errorf("got %v, want %v", err, x.want)
				}
				if err == nil {
					testnet.Must(t, a.Close())
				}
			})
		})
	}
}

// No bytes at the takeover socket crash an agent, or make it leave for another node.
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
		s := &Server{Owner: &Owner{config: *c}, Engine: engine, Node: node.New(manager.Config{}, keys.Identity{}, nil), InLoop: atOnce}
		ours, theirs := pair(t)
		_, _ = theirs.Write(sent[:min(len(sent), 4096)])
		if len(sent) < 4 || int(binary.BigEndian.Uint32(sent)) > min(len(sent), 4096)-4 {
			_ = theirs.CloseWrite() // or the agent waits for the rest
		}
		_ = s.handOver(t.Context(), ours)
		if s.Replaced() && !bytes.Contains(sent, []byte("node1")) {
			t.Error("the agent left")
		}
	})
}

// A second start of the same build is refused also if the running agent's loop is slow, and the new one
// needs long to read its own program.
func TestBusyAgentStillAnswers(t *testing.T) {
	t.Parallel()
	c := testConfig(t)
	c.Takeover = Auto
	engine, err := fastpath.New(c.Engine)
	testnet.Must(t, err)
	slow := func(_ context.Context, f func()) error {
		time.Sleep(messageTimeout + time.Second)
		f()
		return nil
	}
	a := &Server{Owner: &Owner{config: *c}, Engine: engine, Node: node.New(manager.Config{}, keys.Identity{}, nil), InLoop: slow}
	stop, err := a.Serve(t.Context())
	testnet.Must(t, err)
	a.build()
	slowBuild := func() string {
		time.Sleep(messageTimeout + time.Second)
		return a.build()
	}
	if _, err := requestTakeover(c, slowBuild); !errors.Is(err, errSameBuild) {
		t.Errorf("got %v, want %v", err, errSameBuild)
	}
	stop()
	testnet.Must(t, engine.Stop())
}
