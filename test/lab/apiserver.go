// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
)

// APIServer is a Kubernetes API server on this machine that stores a lab's objects in place of
// manifest files. Package test/lab/labstore implements the interface.
type APIServer interface {
	// Write creates the object in a YAML manifest, or updates the spec of the existing object.
	Write(ctx context.Context, name, yaml string) error
	// Remove deletes the object that Write stored under name, if the object exists.
	Remove(ctx context.Context, name string) error
	// Kubeconfig returns the path of the kubeconfig file that agents use by default.
	Kubeconfig() string
	// WriteControllerKubeconfig writes a kubeconfig file with a token of the controller's service account. The
	// file names the same server as the kubeconfig file "like".
	WriteControllerKubeconfig(ctx context.Context, file, like string) error
	// Address returns the host and port of the server that a kubeconfig file names.
	Address(kubeconfig string) (string, error)
}

// Reach lets the node's agent connect to the API server. It listens on the server's address inside the node's
// namespace, and relays each connection to the server in the caller's namespace.
func (n *Node) Reach() error {
	var in net.Listener
	if err := n.Do(func() (err error) {
		in, err = net.Listen("tcp", n.server)
		return err
	}); err != nil {
		return fmt.Errorf("relay to the API server: %w", err)
	}
	l := n.lab
	n.relay = in
	context.AfterFunc(l.life, func() { _ = in.Close() })
	l.relays.Go(func() {
		for {
			c, err := in.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err == nil {
				l.relays.Go(func() { splice(l.life, c, n.server) })
			}
		}
	})
	return nil
}

// Refuse closes the node's relay to the API server, so that the agent's new connections are refused until
// Reach is called again.
func (n *Node) Refuse() error {
	// Close alone would leave the socket listening while a child process holds a copy of it, between fork and exec.
	raw, err := n.relay.(syscall.Conn).SyscallConn()
	if err != nil {
		return err
	}
	var stopErr error
	err = raw.Control(func(fd uintptr) { stopErr = syscall.Shutdown(int(fd), syscall.SHUT_RD) })
	return errors.Join(err, stopErr, n.relay.Close())
}

// splice connects to address, and copies data between that connection and c until either one closes or ctx
// ends.
func splice(ctx context.Context, c net.Conn, address string) {
	defer c.Close()
	far, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return
	}
	defer far.Close()
	ended := make(chan struct{}, 2)
	for _, way := range [][2]net.Conn{{c, far}, {far, c}} {
		go func() {
			_, _ = io.Copy(way[0], way[1])
			ended <- struct{}{}
		}()
	}
	select {
	case <-ended:
		// One of the two copying goroutines has ended. Put its signal back, because the code below waits for
		// two signals.
		ended <- struct{}{}
	case <-ctx.Done():
	}
	_, _ = c.Close(), far.Close()
	<-ended
	<-ended
}
