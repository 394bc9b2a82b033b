// SPDX-License-Identifier: Apache-2.0

// Package ovsdbtest runs real ovsdb-servers for tests and benchmarks. Each database gets its own process, and
// uses the programs and schemas of the default release of package test/lab/ovn.
package ovsdbtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/ovn"
)

// These constants name the OVS and OVN database schemas.
const (
	OVS = "openvswitch/vswitch.ovsschema"
	NB  = "ovn/ovn-nb.ovsschema"
	SB  = "ovn/ovn-sb.ovsschema"
)

var release = sync.OnceValues(ovn.Default.Find)

// Schema returns the content of the schema OVS, NB or SB.
func Schema(t testing.TB, name string) []byte {
	t.Helper()
	prefix := ovn.Default.Require(t)
	b, err := os.ReadFile(prefix.Schema(name))
	testkit.Must(t, err)
	return b
}

// Server is one ovsdb-server with one database file.
type Server struct {
	ovn.Prefix
	File, Socket string
	args         []string
	dir          string
	cmd          *exec.Cmd
}

// New creates a database file in dir and starts a server on a unix socket in dir. schema is OVS, NB, SB or an
// absolute path. flags are extra arguments for ovsdb-server.
func New(dir, schema string, flags ...string) (*Server, error) {
	return create(dir, schema, flags, func(file, schema string) []string { return []string{"create", file, schema} })
}

// create is like [New]. toolArgs returns the arguments with which ovsdb-tool creates the database file.
func create(dir, schema string, flags []string, toolArgs func(file, schema string) []string) (*Server, error) {
	prefix, err := release()
	if err != nil {
		return nil, err
	}
	if !filepath.IsAbs(schema) {
		schema = prefix.Schema(schema)
	}
	name := filepath.Base(schema)
	s := &Server{Prefix: prefix, File: filepath.Join(dir, name+".db"), Socket: filepath.Join(dir, name+".sock"), args: flags, dir: dir}
	if out, err := exec.Command(s.Program("ovsdb-tool"), toolArgs(s.File, schema)...).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("ovsdb-tool create: %w: %s", err, out)
	}
	return s, s.Start()
}

// Start starts the server on its database file, and waits until its socket exists.
func (s *Server) Start() error {
	_ = os.Remove(s.Socket)
	args := append([]string{"-vconsole:off", "-vfile:info", "--log-file=" + s.Socket + ".log", "--no-chdir",
		"--unixctl=" + s.Socket + ".ctl", "--remote=punix:" + s.Socket}, s.args...)
	s.cmd = exec.Command(s.Program("ovsdb-server"), append(args, s.File)...)
	s.cmd.Env = append(os.Environ(), "OVS_RUNDIR="+s.dir, "OVS_LOGDIR="+s.dir)
	if err := s.cmd.Start(); err != nil {
		return err
	}
	for end := time.Now().Add(testkit.Patience); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		if _, err := os.Stat(s.Socket); err == nil {
			return nil
		}
	}
	s.Kill()
	return fmt.Errorf("ovsdb-server does not serve %s", s.Socket)
}

// Kill ends the server with SIGKILL, to simulate a crash.
func (s *Server) Kill() {
	if s.cmd != nil && s.cmd.Process != nil {
		_ = s.cmd.Process.Kill()
		_ = s.cmd.Wait()
		s.cmd = nil
	}
}

// PID returns the server's process ID, or 0 if the server is not running.
func (s *Server) PID() int {
	if s.cmd == nil {
		return 0
	}
	return s.cmd.Process.Pid
}

// Remote returns the server's address in the form unix:PATH.
func (s *Server) Remote() string { return "unix:" + s.Socket }

// Start runs a server until the test ends.
func Start(t testing.TB, schema string, flags ...string) *Server {
	t.Helper()
	return start(t, func(dir string) (*Server, error) { return New(dir, schema, flags...) })
}

// NoElections is the longest election timer. With it the leader changes only by [Server.Resign], even on a busy machine,
// and no server notices that it is cut off.
const NoElections = 10 * time.Minute

// StartCluster runs a Raft cluster of n northbound servers until the test ends. The first is its first leader.
func StartCluster(t testing.TB, n int, electionTimer time.Duration) []*Server {
	t.Helper()
	raft := func(file string) string { return "unix:" + file + ".raft" }
	all := []*Server{start(t, func(dir string) (*Server, error) {
		return create(dir, NB, nil, func(file, schema string) []string {
			return []string{fmt.Sprint("--election-timer=", electionTimer.Milliseconds()), "create-cluster", file, schema, raft(file)}
		})
	})}
	for range n - 1 {
		follower := start(t, func(dir string) (*Server, error) {
			return create(dir, NB, nil, func(file, _ string) []string {
				return []string{"join-cluster", file, "OVN_Northbound", raft(file), raft(all[0].File)}
			})
		})
		follower.run(t, "ovsdb-client", "wait", follower.Remote(), "OVN_Northbound", "connected")
		all = append(all, follower)
	}
	return all
}

// StartRelay runs a relay of a northbound server until the test ends.
func StartRelay(t testing.TB, source *Server) *Server {
	t.Helper()
	relay := start(t, func(dir string) (*Server, error) {
		s := &Server{Prefix: source.Prefix, File: "relay:OVN_Northbound:" + source.Remote(), Socket: filepath.Join(dir, "relay.sock"), dir: dir}
		return s, s.Start()
	})
	relay.run(t, "ovsdb-client", "wait", relay.Remote(), "OVN_Northbound", "connected")
	return relay
}

// CutOff makes a server of a cluster lose its peers. Its clients stay connected.
func (s *Server) CutOff(t testing.TB) {
	t.Helper()
	s.run(t, "ovs-appctl", "-t", s.Socket+".ctl", "cluster/failure-test", "stop-raft-rpc")
}

// Resign makes the leader of a cluster transfer its leadership. Its clients stay connected.
func (s *Server) Resign(t testing.TB) {
	t.Helper()
	s.run(t, "ovs-appctl", "-t", s.Socket+".ctl", "cluster/failure-test", "transfer-leadership")
}

// Backup runs "ovsdb-client backup". It returns a function that runs "ovsdb-client restore" with that backup.
func (s *Server) Backup(t testing.TB) (restore func()) {
	t.Helper()
	backup, err := exec.CommandContext(testkit.Context(t), s.Program("ovsdb-client"), "backup", s.Remote()).Output()
	testkit.Must(t, err)
	file := filepath.Join(t.TempDir(), "backup")
	testkit.Must(t, os.WriteFile(file, backup, 0o600))
	return func() {
		t.Helper()
		s.run(t, "sh", "-c", `exec "$0" restore "$1" <"$2"`, s.Program("ovsdb-client"), s.Remote(), file)
	}
}

func (s *Server) run(t testing.TB, program string, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(testkit.Context(t), s.Program(program), args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", program, err, out)
	}
}

// start calls newServer with a new directory. It kills the server and removes the directory when the test ends.
func start(t testing.TB, newServer func(dir string) (*Server, error)) *Server {
	t.Helper()
	ovn.Default.Require(t)
	// Do not use t.TempDir: its path contains the test's name, and can be too long for a unix socket.
	dir, err := os.MkdirTemp("", "ovsdb")
	if err != nil {
		t.Fatal(err)
	}
	s, err := newServer(dir)
	t.Cleanup(func() {
		if s != nil {
			s.Kill()
		}
		_ = os.RemoveAll(dir)
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}
