// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/lab"
	"picot.dev/picot/internal/lab/testnet"
)

// A stream arrives byte for byte, from this node and from another. Its segments are merged unless the
// port has no TSO.
func TestMergedSegmentsArriveIntact(t *testing.T) {
	t.Parallel()
	c := fourPods(t)
	pods := c.Pods()
	_, err := pods[3].Node.Run(c.ctx, "ethtool", "-K", pods[3].Device, "tso", "off")
	c.must(err)
	for _, to := range pods[1:] {
		c.streamsTo(to, to != pods[3])
	}
	c.account()
}

func TestMergedSegmentsReachAVirtualMachine(t *testing.T) {
	t.Parallel()
	c := newCluster(t, lab.Routed)
	n := c.node(lab.NodeOptions{})
	c.pod(n, 1)
	vm := c.pod(n, 2)
	virtualize(c, vm, tunChecksumTSO4TSO6)
	c.start(2)
	c.streamsTo(vm, true)
}

// streamsTo sends from the first pod to each address of another, and checks whether segments are merged.
func (c *cluster) streamsTo(to *lab.Pod, wantMerged bool) {
	merged := func() uint64 {
		ports := c.status(to.Node).Ports
		return ports[slices.IndexFunc(ports, func(p status.Port) bool { return p.Device == to.Device })].TXMerged
	}
	for _, a := range to.Addresses {
		before := merged()
		testnet.Eventually(c.t, time.Minute, "a stream to "+a.String(), func() error {
			c.stream(c.Pods()[0], to, a) // a worker that keeps up with the sender has nothing to merge
			if n := merged() - before; (n > 0) != wantMerged {
				return fmt.Errorf("%d segments were merged", n)
			}
			return nil
		})
	}
}

// stream sends random bytes by TCP, and compares what arrives.
func (c *cluster) stream(from, to *lab.Pod, a netip.Addr) {
	var server net.Listener
	var out net.Conn
	c.must(to.Do(func() (err error) { server, err = net.Listen("tcp", netip.AddrPortFrom(a, 0).String()); return err }))
	defer server.Close()
	c.must(from.Do(func() (err error) { out, err = net.Dial("tcp", server.Addr().String()); return err }))
	in, err := server.Accept()
	c.must(err)
	defer in.Close()
	sent := make([]byte, 8<<20+1)
	_, _ = rand.Read(sent)
	go func() { _, _ = out.Write(sent); out.Close() }()
	c.must(in.SetDeadline(time.Now().Add(4 * time.Minute)))
	if got, err := io.ReadAll(in); err != nil || !bytes.Equal(got, sent) {
		c.t.Fatalf("%s got %d bytes that are not the %d sent: %v", a, len(got), len(sent), err)
	}
}

func TestNoGROMergesNothing(t *testing.T) {
	t.Parallel()
	c := fourPods(t, lab.NodeOptions{Args: []string{"--no-gro"}})
	from, to := c.Pods()[0], c.Pods()[1]
	c.stream(from, to, to.IP4())
	for _, p := range c.status(to.Node).Ports {
		if p.TXMerged != 0 {
			t.Errorf("%s: %d segments were merged", p.Device, p.TXMerged)
		}
	}
}
