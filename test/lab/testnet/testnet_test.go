// SPDX-License-Identifier: Apache-2.0

package testnet

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netns"

	"picot.dev/picot/internal/testkit"
)

func TestMain(m *testing.M) { os.Exit(Main(m)) }

func netnsID(t *testing.T) string {
	t.Helper()
	id, err := os.Readlink("/proc/thread-self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func TestRunEntersAndComesBack(t *testing.T) {
	n := New(t, "run")
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	home := netnsID(t)
	var inside string
	n.Run(t, func() { inside = netnsID(t) })
	if inside == home {
		t.Fatal("f ran in the caller's namespace")
	}
	if got := netnsID(t); got != home {
		t.Fatalf("came back to %s, was in %s", got, home)
	}
	want := errors.New("from inside")
	if err := n.Do(func() error { return want }); !errors.Is(err, want) {
		t.Fatalf("Do returned %v", err)
	}
	if got := netnsID(t); got != home {
		t.Fatalf("after an error: in %s, was in %s", got, home)
	}
}

func TestVethOptionsAndPing(t *testing.T) {
	a, b := New(t, "a"), New(t, "b")
	Veth(t,
		End{NS: a, Name: "eth0", MAC: "02:00:00:00:00:01", MTU: 1600, Queues: 4, Addrs: []string{"10.0.0.1/24", "fd00::1/64"}},
		End{NS: b, Name: "eth0", MAC: "02:00:00:00:00:02", MTU: 1400, Addrs: []string{"10.0.0.2/24", "fd00::2/64"}})
	la, lb := a.Link(t, "eth0").Attrs(), b.Link(t, "eth0").Attrs()
	if la.HardwareAddr.String() != "02:00:00:00:00:01" || la.MTU != 1600 || la.NumRxQueues != 4 || la.NumTxQueues != 4 {
		t.Errorf("end a: %v mtu %d queues %d/%d", la.HardwareAddr, la.MTU, la.NumRxQueues, la.NumTxQueues)
	}
	if lb.HardwareAddr.String() != "02:00:00:00:00:02" || lb.MTU != 1400 || lb.NumRxQueues != 1 {
		t.Errorf("end b: %v mtu %d queues %d", lb.HardwareAddr, lb.MTU, lb.NumRxQueues)
	}
	testkit.RequireTool(t, "ping")
	a.Exec(t, "ping", "-c1", "-W240", "10.0.0.2")
	a.Exec(t, "ping", "-c1", "-W240", "fd00::2")
	if _, err := a.Try("ping", "-c1", "-W1", "10.0.0.3"); err == nil {
		t.Error("a ping to an unassigned address was answered")
	}
}

// skipRecorder keeps the reason of a skip, which would otherwise count as a test that did not run.
type skipRecorder struct {
	testing.TB
	reason string
}

func (s *skipRecorder) Skipf(format string, args ...any) { s.reason = fmt.Sprintf(format, args...) }

// Otherwise the test would wait for the program's effect until its patience ends.
func TestStartNamesAMissingProgramAtOnce(t *testing.T) {
	skip := &skipRecorder{TB: t}
	New(t, "a").Start(skip, "no-such-daemon")
	if !strings.Contains(skip.reason, "needs the program no-such-daemon") {
		t.Errorf("the test is skipped with the reason %q", skip.reason)
	}
}

// Leftovers reports a pipe that a test forgot to close, but not the pipe that io.Copy keeps for reuse.
func TestLeftoversNamesForgottenPipesOnly(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	before := OpenFDs()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.Write([]byte("echo")); err != nil {
		t.Fatal(err)
	}
	if _, err := io.CopyN(server, server, 4); err != nil {
		t.Fatal(err)
	}
	client.Close()
	server.Close()
	if left := Leftovers(before, 0); len(left) > 0 {
		t.Errorf("reported after io.Copy: %v", left)
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	if left := Leftovers(before, 0); len(left) != 2 {
		t.Errorf("reported with both ends of a pipe open: %v", left)
	}
	r.Close()
	w.Close()
	l.Close()
}

func TestBPFFSIsOne(t *testing.T) {
	dir := BPFFS(t)
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		t.Fatal(err)
	}
	if st.Type != unix.BPF_FS_MAGIC {
		t.Fatalf("filesystem type %#x, want bpffs %#x", st.Type, unix.BPF_FS_MAGIC)
	}
}

func TestLeftoversSeesEachKind(t *testing.T) {
	testkit.RequireRoot(t)
	before := settledFDs()
	f, err := os.Open("/dev/null")
	if err != nil {
		t.Fatal(err)
	}
	var left string
	t.Run("inner", func(t *testing.T) {
		New(t, "left")
		BPFFS(t)
		left = strings.Join(Leftovers(before, 0), "\n")
	})
	for _, want := range []string{"/dev/null", "netns " + prefix, "mount "} {
		if !strings.Contains(left, want) {
			t.Errorf("leftovers do not name %q:\n%s", want, left)
		}
	}
	f.Close()
	if left := Leftovers(before, testkit.Patience); len(left) > 0 {
		t.Errorf("after closing: %q", left)
	}
}

// sweepDead removes the namespaces and mounts of an exited process, and keeps those of a running one.
func TestSweepDead(t *testing.T) {
	testkit.RequireRoot(t)
	dead := exec.Command("true")
	if err := dead.Run(); err != nil {
		t.Fatal(err)
	}
	gone := prefix + "-" + strconv.Itoa(dead.Process.Pid) + "-1-x"
	testkit.Must(t, netns.Add(t.Context(), gone))
	dir := filepath.Join(t.TempDir(), prefix+"-"+strconv.Itoa(dead.Process.Pid)+"-bpffs-1")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("bpf", dir, "bpf", 0, ""); err != nil {
		t.Fatal(err)
	}
	mine := New(t, "mine")
	sweepDead()
	if _, err := os.Stat(netns.Path(gone)); !os.IsNotExist(err) {
		t.Errorf("%s is still there: %v", gone, err)
	}
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("%s is still there: %v", dir, err)
	}
	if _, err := os.Stat(mine.Path()); err != nil {
		t.Errorf("a living process's namespace was swept: %v", err)
	}
}

func TestOwnerPID(t *testing.T) {
	for name, want := range map[string]int{
		"picot-test-12-1-a": 12, "picot-test-x-1": 0, "picot-12-1": 0, "picot-test-12": 0, "": 0,
	} {
		if got := netns.Owner(prefix, name); got != want {
			t.Errorf("Owner(%q) = %d, want %d", name, got, want)
		}
	}
}
