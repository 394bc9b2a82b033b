// SPDX-License-Identifier: Apache-2.0

package apitest

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"picot.dev/picot/internal/lab/testnet"
	"picot.dev/picot/k8s/client"
)

// Server is a running kube-apiserver with its etcd. Its data is deleted when the test ends.
type Server struct {
	Kubeconfig string // Kubeconfig is the path of a kubeconfig file with an administrator's rights.
	AuditLog   string // AuditLog is the path of the audit log, if Options.AuditPolicy is set.
	PID        int

	admin *rest.Config
	args  []string
	quota int64
	etcd  string // etcd is the URL of the server's etcd.
	dir   string
	cmd   *exec.Cmd
	dead  bool
}

// Options configures a Server.
type Options struct {
	// Args are additional flags for kube-apiserver, such as --audit-log-path=FILE.
	Args []string
	// AuditPolicy is an audit policy in YAML. If it is set, the server writes an audit log to Server.AuditLog.
	AuditPolicy string
	// Bare starts the server without picot's CRDs, roles and policies.
	Bare bool
	// Quota is the maximum size of etcd's database, in bytes. 0 selects etcd's default.
	Quota int64
}

// Start starts an API server for a test, or skips the test with -short. If the binary is not cached, Start
// builds it first, which takes minutes.
//
// If PICOT_TEST_KUBECONFIG is set, Start uses the new, empty server that this file names instead, and ignores
// Args and Quota. Only one test can use that server, and cannot stop it. See test/lab/vm/with-apiserver.
func Start(t testing.TB, o Options) *Server {
	t.Helper()
	if testing.Short() {
		t.Skip("a real kube-apiserver is not for -short")
	}
	s := &Server{dir: t.TempDir(), dead: true}
	t.Cleanup(s.stop)
	s.setUp(t, o)
	return s
}

// setUp starts the server for the first time, and installs picot's objects.
func (s *Server) setUp(t testing.TB, o Options) {
	t.Helper()
	s.args, s.quota = o.Args, o.Quota
	if o.AuditPolicy != "" {
		policy := filepath.Join(s.dir, "audit-policy.yaml")
		testnet.Must(t, os.WriteFile(policy, []byte(o.AuditPolicy), 0o600))
		s.AuditLog = filepath.Join(s.dir, "audit.log")
		s.args = append([]string{"--audit-policy-file=" + policy, "--audit-log-path=" + s.AuditLog}, o.Args...)
	}
	if s.Kubeconfig = os.Getenv("PICOT_TEST_KUBECONFIG"); s.Kubeconfig != "" {
		s.loadKubeconfig(t)
	} else {
		s.Kubeconfig = filepath.Join(s.dir, "admin.kubeconfig")
		s.start(t, Binary(t), freePort)
	}
	if !o.Bare {
		s.install(t)
	}
}

const freePort = 0

// start runs the server's binary and waits until it prints READY.
func (s *Server) start(t testing.TB, binary string, port int) {
	t.Helper()
	args := []string{"--kubeconfig", s.Kubeconfig, "--data-dir", filepath.Join(s.dir, "data"), "--keep-data", "--port", fmt.Sprint(port), "--quota-backend-bytes", fmt.Sprint(s.quota)}
	if len(s.args) > 0 {
		args = append(append(args, "--"), s.args...)
	}
	s.cmd = exec.Command(binary, args...)
	if !testnet.Long() {
		// Fewer garbage collections save a quarter of the server's CPU time, but cost too much memory in long runs.
		s.cmd.Env = append(os.Environ(), "GOGC=300")
	}
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	log, err := os.OpenFile(filepath.Join(s.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	testnet.Must(t, err)
	defer log.Close()
	s.cmd.Stderr = log
	out, err := s.cmd.StdoutPipe()
	testnet.Must(t, err)
	t.Log("starting the API server")
	// The kernel sends the parent-death signal (Pdeathsig) to the API server's process as soon as the thread
	// that started the process exits. Start the process from a thread that never exits.
	started := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		if err := s.cmd.Start(); err != nil {
			started <- err
			return
		}
		started <- nil
		// Block forever, so that the thread that started the API server lives until the test binary exits.
		select {}
	}()
	testnet.Must(t, <-started)
	s.PID = s.cmd.Process.Pid
	s.dead = false
	ready := make(chan string, 1)
	go func() {
		sc := bufio.NewScanner(out)
		for sc.Scan() {
			if strings.HasPrefix(sc.Text(), "READY") {
				ready <- sc.Text()
				break
			}
		}
		for sc.Scan() {
		}
		close(ready)
	}()
	select {
	case line := <-ready:
		if line == "" {
			tail, _ := os.ReadFile(filepath.Join(s.dir, "log"))
			t.Fatalf("the API server ended before it was ready:\n%s", last(tail, 2000))
		}
		t.Log(line)
		for _, f := range strings.Fields(line) {
			if url, ok := strings.CutPrefix(f, "etcd="); ok {
				s.etcd = url
			}
		}
	case <-time.After(5 * time.Minute):
		_ = s.cmd.Process.Kill()
		t.Fatal("the API server was not ready after 5 minutes")
	}
	s.loadKubeconfig(t)
}

func (s *Server) loadKubeconfig(t testing.TB) {
	t.Helper()
	var err error
	s.admin, err = clientcmd.BuildConfigFromFlags("", s.Kubeconfig)
	testnet.Must(t, err)
	s.admin.QPS = -1
}

func last(b []byte, n int) []byte { return b[max(0, len(b)-n):] }

// Stop shuts the server down if it is running. The data is kept for Restart.
func (s *Server) Stop(t testing.TB) {
	t.Helper()
	s.stop()
}

func (s *Server) stop() {
	if s.dead {
		return
	}
	s.dead = true
	_ = s.cmd.Process.Signal(syscall.SIGTERM)
	done := make(chan error, 1)
	go func() { done <- s.cmd.Wait() }()
	select {
	case <-done:
	case <-time.After(30 * time.Second):
		_ = s.cmd.Process.Kill()
		<-done
	}
}

// Kill kills the server with SIGKILL, to simulate a crash.
func (s *Server) Kill(t testing.TB) {
	t.Helper()
	s.dead = true
	testnet.Must(t, s.cmd.Process.Kill())
	_ = s.cmd.Wait()
}

// Restart starts a stopped server again, with the same address and data.
func (s *Server) Restart(t testing.TB) {
	t.Helper()
	var port int
	host := s.admin.Host
	if _, err := fmt.Sscanf(host[strings.LastIndex(host, ":"):], ":%d", &port); err != nil {
		t.Fatalf("port of %s: %v", host, err)
	}
	s.start(t, Binary(t), port)
}

// Config returns a client configuration with an administrator's rights.
func (s *Server) Config() *rest.Config { return rest.CopyConfig(s.admin) }

// Client returns a client with an administrator's rights.
func (s *Server) Client(t testing.TB) *client.Client {
	t.Helper()
	c, err := client.New(s.admin)
	testnet.Must(t, err)
	return c
}

// Binary returns the path of the API server's binary. It runs scripts/build-apiserver, which builds the
// binary unless it is in the user's cache directory.
func Binary(t testing.TB) string {
	t.Helper()
	path, err := binary()
	testnet.Must(t, err)
	return path
}

var binary = sync.OnceValues(func() (string, error) {
	cmd := exec.Command(filepath.Join(Root(), "scripts", "build-apiserver"))
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("build test/lab/apiserver: %w\n%s", err, last(stderr.Bytes(), 2000))
	}
	return strings.TrimSpace(string(out)), nil
})

// Root returns the root of the repository.
func Root() string {
	_, file, _, _ := runtime.Caller(0)
	return filepath.Dir(filepath.Dir(filepath.Dir(file)))
}
