// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
	"picot.dev/picot/test/lab/testnet"
)

// onBothPaths runs a test twice: with AF_XDP and native SRv6, and with AF_PACKET and UDP. The test must add the
// argument "spec" to the spec of the Network, because this text selects AF_XDP or AF_PACKET.
func onBothPaths(t *testing.T, test func(c *kubelab.Cluster, spec string)) {
	t.Parallel()
	for name, path := range map[string]struct {
		underlay lab.Options
		spec     string
	}{
		"af_xdp and native": {lab.Options{Transport: model.Native}, ""},
		"af_packet and udp": {lab.Options{Transport: model.UDP}, "portDriver: AFPacket\n"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := kubelab.NewOn(t, path.underlay, apitest.Options{})
			c.Server.InstallForeignPolicies(t) // a test may store an invalid policy
			test(c, path.spec)
		})
	}
}

const policiesPath = "/apis/k8s.cni.cncf.io/v1beta1/namespaces/default/multi-networkpolicies/"

func withApp(value string) func(*lab.PodOptions) {
	return func(o *lab.PodOptions) { o.Labels = map[string]string{"app": value} }
}

// countDenials returns the number of frames that policies have dropped on all nodes.
func countDenials(c *kubelab.Cluster) (sum uint64) {
	c.T.Helper()
	for _, n := range c.Nodes() {
		s, err := n.Status(testkit.Context(c.T))
		testkit.Must(c.T, err)
		for _, p := range s.Ports {
			sum += p.Ended("policy_ingress") + p.Ended("policy_egress")
		}
		for _, u := range s.AllUplinks() {
			sum += u.Ended("policy_ingress") + u.Ended("policy_egress")
		}
	}
	return sum
}

// waitDenials waits until policies have dropped n more frames.
func waitDenials(c *kubelab.Cluster, n uint64) {
	c.T.Helper()
	before := countDenials(c)
	testkit.Until(c.T, "policies to drop frames", func() bool { return countDenials(c) >= before+n })
}

// tryDenied keeps connecting to a TCP port until the port answers, or until a policy drops a frame of one of these
// connection attempts.
func tryDenied(c *kubelab.Cluster, from kubelab.Stack, to netip.Addr, port uint16) (denied bool) {
	c.T.Helper()
	testkit.Until(c.T, fmt.Sprintf("%s, port %d to answer or to be denied", to, port), func() bool {
		before := countDenials(c)
		denied = !kubelab.Answered(from, to, port, 100*time.Millisecond)
		return !denied || countDenials(c) > before
	})
	return denied
}

// wantDenied checks that policies deny a TCP port at each address.
func wantDenied(c *kubelab.Cluster, from kubelab.Stack, to []netip.Addr, port uint16) {
	c.T.Helper()
	for _, a := range to {
		if !tryDenied(c, from, a, port) {
			c.T.Fatalf("%s, port %d answers, want it denied", a, port)
		}
	}
}

// waitDenied is like wantDenied, but retries, because a policy change may not have reached the nodes yet.
func waitDenied(c *kubelab.Cluster, from kubelab.Stack, to []netip.Addr, port uint16) {
	c.T.Helper()
	for _, a := range to {
		testkit.Until(c.T, fmt.Sprintf("%s, port %d to be denied", a, port), func() bool { return tryDenied(c, from, a, port) })
	}
}

// conversation has both ends of a TCP connection or a UDP flow.
type conversation struct{ client, server net.Conn }

// converseByTCP opens a TCP connection to a port of the server.
func converseByTCP(c *kubelab.Cluster, client, server kubelab.Stack, to netip.Addr, port uint16) (v conversation) {
	c.T.Helper()
	var l net.Listener
	address := netip.AddrPortFrom(to, port).String()
	testkit.Must(c.T, server.Do(func() (err error) {
		l, err = net.Listen("tcp", address)
		return err
	}))
	defer testnet.Release(c.T, l)
	testkit.Must(c.T, client.Do(func() (err error) {
		// Turn keep-alive probes off, because some tests need the server to send the next packet.
		v.client, err = (&net.Dialer{KeepAlive: -1}).DialContext(testkit.Context(c.T), "tcp", address)
		return err
	}))
	var err error
	v.server, err = l.Accept()
	testkit.Must(c.T, err)
	c.T.Cleanup(v.close)
	return v
}

// converseByUDP connects two UDP sockets, and sends one datagram from the client.
func converseByUDP(c *kubelab.Cluster, client, server kubelab.Stack, to netip.Addr, port uint16) (v conversation) {
	c.T.Helper()
	address := net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, port))
	testkit.Must(c.T, client.Do(func() (err error) {
		v.client, err = net.DialUDP("udp", nil, address)
		return err
	}))
	testkit.Must(c.T, server.Do(func() (err error) {
		v.server, err = net.DialUDP("udp", address, v.client.LocalAddr().(*net.UDPAddr))
		return err
	}))
	c.T.Cleanup(v.close)
	testkit.Must(c.T, say(v.client, v.server, 1, testkit.Patience))
	return v
}

func (v conversation) close() {
	v.client.Close()
	v.server.Close()
}

// say sends n bytes in one write, and returns an error unless they arrive in time.
func say(from, to net.Conn, n int, limit time.Duration) error {
	sent, got := randomBytes(n), make([]byte, n)
	if err := to.SetReadDeadline(time.Now().Add(limit)); err != nil {
		return err
	}
	if _, err := from.Write(sent); err != nil {
		return err
	}
	if _, err := io.ReadFull(to, got); err != nil {
		return err
	}
	if !bytes.Equal(got, sent) {
		return fmt.Errorf("%s got other bytes than were sent", to.LocalAddr())
	}
	return nil
}

// chat exchanges UDP datagrams between client and server until end is called. end fails the test if a datagram was
// lost.
func chat(c *kubelab.Cluster, client, server kubelab.Stack, to []netip.Addr, port uint16) (end func()) {
	c.T.Helper()
	var flows []conversation
	for _, a := range to {
		flows = append(flows, converseByUDP(c, client, server, a, port))
	}
	stop := kubelab.Repeatedly(c.T, func() (err error) {
		for _, v := range flows {
			err = errors.Join(err, say(v.client, v.server, 8, testkit.Patience), say(v.server, v.client, 8, testkit.Patience))
		}
		return err
	})
	return func() {
		c.T.Helper()
		if err := stop(); err != nil {
			c.T.Fatalf("a datagram of an allowed flow was lost: %v", err)
		}
	}
}
