// SPDX-License-Identifier: Apache-2.0

package apitest

import (
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/test/lab/apiserver"
)

// Server is a running kube-apiserver with its etcd. Its data is deleted when the test ends.
type Server struct {
	Kubeconfig string // Kubeconfig is the path of a kubeconfig file with an administrator's rights.
	AuditLog   string // AuditLog is the path of the audit log, if Options.AuditPolicy is set.
	PID        int

	admin    *rest.Config
	quota    int64
	dir      string
	programs *apiserver.Server // nil with PICOT_TEST_KUBECONFIG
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
	// Nice is added to the nice value of the server and its etcd.
	Nice int
}

// Start starts an API server for a test, or skips the test with -short and in make test. The package comment
// explains where the server's program comes from.
//
// If PICOT_TEST_KUBECONFIG is set, Start uses the new, empty server that this file names instead, and ignores
// Args, Quota and Nice. Only one test can use that server, and cannot stop it. See test/lab/vm/with-apiserver.
func Start(t testing.TB, o Options) *Server {
	t.Helper()
	require(t)
	s := &Server{dir: t.TempDir()}
	t.Cleanup(s.close)
	s.setUp(t, o)
	return s
}

// require skips the test if this run must not start an API server, or has none.
func require(t testing.TB) {
	t.Helper()
	testkit.SkipInCore(t, "an API server")
	if testing.Short() {
		t.Skip("this test needs a real kube-apiserver: run it without -short")
	}
	if os.Getenv("PICOT_TEST_KUBECONFIG") == "" {
		requirePrograms(t)
	}
}

// setUp starts the server for the first time, and installs picot's objects.
func (s *Server) setUp(t testing.TB, o Options) {
	t.Helper()
	s.quota = o.Quota
	if o.AuditPolicy != "" {
		policy := filepath.Join(s.dir, "audit-policy.yaml")
		testkit.Must(t, os.WriteFile(policy, []byte(o.AuditPolicy), 0o600))
		s.AuditLog = filepath.Join(s.dir, "audit.log")
		o.Args = append([]string{"--audit-policy-file=" + policy, "--audit-log-path=" + s.AuditLog}, o.Args...)
	}
	s.Kubeconfig = os.Getenv("PICOT_TEST_KUBECONFIG")
	if s.Kubeconfig == "" {
		s.start(t, o)
	}
	s.loadKubeconfig(t)
	if !o.Bare {
		s.install(t)
	}
}

// start runs the API server and etcd, and waits until they are ready.
func (s *Server) start(t testing.TB, o Options) {
	t.Helper()
	paths := requirePrograms(t)
	c := apiserver.Config{APIServer: paths.apiserver, Etcd: paths.etcd, Dir: s.dir, Quota: o.Quota, Args: o.Args, Nice: o.Nice}
	if !testkit.Long() {
		// Fewer garbage collections save a quarter of the server's CPU time, but cost too much memory in long runs.
		c.Env = []string{"GOGC=300"}
	}
	t.Log("starting", c.APIServer)
	var err error
	s.programs, err = apiserver.New(c)
	testkit.Must(t, err)
	s.Kubeconfig = filepath.Join(s.dir, "admin.kubeconfig")
	testkit.Must(t, s.programs.WriteKubeconfig(s.Kubeconfig, "admin", apiserver.Administrators))
	s.Restart(t)
}

func (s *Server) loadKubeconfig(t testing.TB) {
	t.Helper()
	var err error
	s.admin, err = clientcmd.BuildConfigFromFlags("", s.Kubeconfig)
	testkit.Must(t, err)
	s.admin.QPS = -1
}

// Stop shuts the server down if it is running. The data is kept for Restart.
func (s *Server) Stop(t testing.TB) {
	t.Helper()
	s.programs.Stop(syscall.SIGTERM)
}

func (s *Server) close() {
	if s.programs != nil {
		s.programs.Close()
	}
}

// Kill kills the server and its etcd with SIGKILL, to simulate a crash.
func (s *Server) Kill(t testing.TB) {
	t.Helper()
	if !s.running() {
		t.Fatal("kill the API server: it is not running")
	}
	s.programs.Stop(syscall.SIGKILL)
}

func (s *Server) running() bool { return s.programs != nil && s.programs.Running() }

// Restart starts a stopped server again, with the same address and data.
func (s *Server) Restart(t testing.TB) {
	t.Helper()
	testkit.Must(t, s.programs.Start())
	s.PID = s.programs.PID()
}

// Config returns a client configuration with an administrator's rights.
func (s *Server) Config() *rest.Config { return rest.CopyConfig(s.admin) }

// Client returns a client with an administrator's rights. Unlike an agent's client, it keeps a connection that is
// silent for some seconds, because a busy machine can stall the server for that long.
func (s *Server) Client(t testing.TB) *client.Client {
	t.Helper()
	secure, err := rest.TLSConfigFor(s.admin)
	testkit.Must(t, err)
	patient := &http.Transport{TLSClientConfig: secure, ForceAttemptHTTP2: true}
	t.Cleanup(patient.CloseIdleConnections)
	config := s.Config()
	config.TLSClientConfig = rest.TLSClientConfig{}
	config.Transport = patient
	c, err := client.New(config)
	testkit.Must(t, err)
	return c
}

// Root returns the root of the repository.
func Root() string { return testkit.Root() }
