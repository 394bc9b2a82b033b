// SPDX-License-Identifier: Apache-2.0

// Package apiserver runs the programs kube-apiserver and etcd for all tests, demos and labs. Tests use it through
// k8s/apitest, and scripts through the command in the folder run.
//
// A [Server] belongs to one goroutine. On Linux its programs end with the calling process.
package apiserver

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

// Config describes a Server.
type Config struct {
	APIServer, Etcd string // the paths of the programs
	// Dir gets the keys, the programs' logs, and etcd's data in the folder "etcd". A Server continues with those that it
	// finds there.
	Dir     string
	Address *net.TCPAddr // nil selects a free port on the loopback device
	Quota   int64        // the maximum size of etcd's database in bytes; 0 selects etcd's default
	Cluster bool         // true if kubelets and a controller-manager run too
	Args    []string     // further flags for kube-apiserver
	Env     []string     // further environment variables for both programs
	Nice    int          // added to both programs' nice value; only root may lower it
}

// Server is a kube-apiserver with its etcd. It keeps its addresses from New until Close.
type Server struct {
	config    Config
	ca        *authority
	etcd      *net.TCPAddr
	reserved  []int      // the sockets of reserveAddress
	processes []*process // in the order of their start; empty while the server is stopped
}

// New returns a Server that is not running yet.
func New(c Config) (*Server, error) {
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return nil, err
	}
	ca, err := loadOrCreateAuthority(c.Dir)
	if err != nil {
		return nil, err
	}
	s := &Server{config: c, ca: ca}
	s.etcd, err = s.reserveAddress()
	if err == nil && c.Address == nil {
		s.config.Address, err = s.reserveAddress()
	}
	if err != nil {
		s.Close()
		return nil, fmt.Errorf("reserve a port: %w", err)
	}
	return s, nil
}

// reserveAddress returns a free TCP address on the loopback device. A socket stays bound to it, so that the kernel assigns
// the port to no other program. A server can still listen on the address, because both sockets have SO_REUSEADDR.
func (s *Server) reserveAddress() (*net.TCPAddr, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|closeOnExec, 0)
	if err != nil {
		return nil, err
	}
	s.reserved = append(s.reserved, fd)
	loopback := [4]byte{127, 0, 0, 1}
	bindErr := unix.Bind(fd, &unix.SockaddrInet4{Addr: loopback})
	optionErr := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
	bound, err := unix.Getsockname(fd)
	if err := errors.Join(bindErr, optionErr, err); err != nil {
		return nil, err
	}
	return &net.TCPAddr{IP: loopback[:], Port: bound.(*unix.SockaddrInet4).Port}, nil
}

// Start runs both programs, and waits until they are ready. After an error, call Close.
func (s *Server) Start() error {
	if err := s.startEtcd(); err != nil {
		return err
	}
	flags, err := s.flags()
	if err != nil {
		return err
	}
	client, err := s.adminClient()
	if err != nil {
		return err
	}
	p, err := s.launch(s.config.APIServer, flags...)
	if err != nil {
		return err
	}
	return p.await(client, s.URL()+"/readyz", s.URL()+"/api/v1/namespaces/default")
}

func (s *Server) startEtcd() error {
	url := "http://" + s.etcd.String()
	p, err := s.launch(s.config.Etcd,
		"--data-dir="+filepath.Join(s.config.Dir, "etcd"),
		"--listen-client-urls="+url,
		"--advertise-client-urls="+url,
		"--listen-peer-urls=http://127.0.0.1:0",
		fmt.Sprint("--quota-backend-bytes=", s.config.Quota),
		"--unsafe-no-fsync")
	if err != nil {
		return err
	}
	return p.await(&http.Client{Timeout: startTimeout, Transport: &http.Transport{DisableKeepAlives: true}}, url+"/version")
}

func (s *Server) adminClient() (*http.Client, error) {
	certificate, key, err := s.ca.client("admin", []string{Administrators})
	if err != nil {
		return nil, err
	}
	credentials := rest.TLSClientConfig{CAData: s.ca.certPEM, CertData: certificate, KeyData: key}
	secure, err := rest.TLSConfigFor(&rest.Config{TLSClientConfig: credentials})
	return &http.Client{Timeout: startTimeout, Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}}, err
}

// Administrators is the group that has all rights.
const Administrators = "system:masters"

// WriteKubeconfig writes the credentials of a user. The file appears only when it is complete.
func (s *Server) WriteKubeconfig(path, user string, groups ...string) error {
	k, err := s.ca.kubeconfig(s.URL(), user, groups)
	if err != nil {
		return err
	}
	if err := clientcmd.WriteToFile(*k, path+".tmp"); err != nil {
		return err
	}
	return os.Rename(path+".tmp", path)
}

// URL returns the address of kube-apiserver, as in a kubeconfig.
func (s *Server) URL() string { return "https://" + s.config.Address.String() }

// EtcdAddress returns the host and port at which etcd serves HTTP.
func (s *Server) EtcdAddress() string { return s.etcd.String() }

// Running reports whether Start was called after the last Stop.
func (s *Server) Running() bool { return len(s.processes) > 0 }

// PID returns the process ID of kube-apiserver. Start must have succeeded.
func (s *Server) PID() int { return s.processes[1].Pid }

// Exited returns a channel that is closed when kube-apiserver ends. Start must have succeeded.
func (s *Server) Exited() <-chan struct{} { return s.processes[1].exited }

// Stop ends the programs with a signal, etcd last. Start can then run them again.
func (s *Server) Stop(sig syscall.Signal) {
	for _, p := range slices.Backward(s.processes) {
		p.end(sig)
	}
	s.processes = nil
}

// Close stops the server and frees its addresses. It deletes no file.
func (s *Server) Close() {
	s.Stop(syscall.SIGTERM)
	for _, fd := range s.reserved {
		_ = unix.Close(fd)
	}
	s.reserved = nil
}
