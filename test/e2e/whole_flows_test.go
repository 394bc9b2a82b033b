// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/node/conntrackfile"
	"picot.dev/picot/fastpath/conntrack"
	"picot.dev/picot/fastpath/rules"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/xsk/xdp"
)

const openPolicy = `apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata: {name: open, namespace: default, annotations: {k8s.v1.cni.cncf.io/policy-for: red}}
spec: {podSelector: {}, policyTypes: [Ingress], ingress: [{ports: [{port: 8080}]}]}
`

// anyFlow stands for policies that allow every flow.
type anyFlow struct{}

func (anyFlow) Permits(rules.Direction, rules.Service) bool { return true }
func (anyFlow) Isolates(rules.Direction) bool               { return false }

// flowsIn returns a copy of a pod's flow table, as it will be after the given time without traffic.
func (c *cluster) flowsIn(after time.Duration, p *lab.Pod) *conntrack.Table {
	c.t.Helper()
	b, err := os.ReadFile(filepath.Join(string(conntrackfile.In(p.Node.RunDir())), xdp.DirName(p.Device)))
	c.must(err)
	b = b[len(b)-8*conntrack.Words:]
	words := make([]atomic.Uint64, conntrack.Words)
	for i := range words {
		words[i].Store(binary.NativeEndian.Uint64(b[8*i:]))
	}
	var now unix.Timespec
	c.must(unix.ClockGettime(unix.CLOCK_MONOTONIC, &now))
	return conntrack.Open(words, time.Duration(now.Nano())+after)
}

// connectionsIn counts the connections from the client's ports to port 8080 of the server that are in the flow table of
// either pod after the given time.
func (c *cluster) connectionsIn(after time.Duration, client, server *lab.Pod, ports []uint16) (n int) {
	c.t.Helper()
	atClient := c.flowsIn(after, client)
	atServer := c.flowsIn(after, server)
	checker := conntrack.NewChecker()
	for _, port := range ports {
		header := make([]byte, 20)
		binary.BigEndian.PutUint16(header, port)
		binary.BigEndian.PutUint16(header[2:], 8080)
		header[12] = 5 << 4
		frame := ipFrame(c.t, client, server, false, packet.ProtoTCP, 0, header)
		var l packet.Layout
		var sent, received conntrack.Packet
		if !packet.Parse(frame, &l) || !sent.Read(frame, &l, rules.Egress) || !received.Read(frame, &l, rules.Ingress) {
			c.t.Fatalf("cannot read the frame %x", frame)
		}
		sent.Host = packet.Ethernet(frame).Destination().Uint64()
		received.Host = packet.Ethernet(frame).Source().Uint64()
		if checker.Tracks(atClient, &sent, anyFlow{}, 0) {
			n++
		}
		if checker.Tracks(atServer, &received, anyFlow{}, 0) {
			n++
		}
	}
	return n
}

// A server that closes after a long answer usually sends its FIN in a whole packet.
func TestClosedConnectionsLeaveTheFlowTables(t *testing.T) {
	t.Parallel()
	for _, afPacket := range []bool{false, true} {
		t.Run(fmt.Sprint("af_packet ", afPacket), func(t *testing.T) {
			c := &cluster{Lab: newLab(t, lab.Options{AFPacket: afPacket}), t: t, ctx: testkit.Within(t, wholeTest)}
			c.must(c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, ""))
			c.must(c.WriteManifest("open", openPolicy))
			n := c.node(lab.NodeOptions{})
			client := c.pod(n, 1)
			server := c.pod(n, 2)
			c.start(2)
			address := netip.AddrPortFrom(server.IP4(), 8080).String()
			var listener net.Listener
			c.must(server.Do(func() (err error) {
				listener, err = net.Listen("tcp", address)
				return err
			}))
			defer listener.Close()
			var ports []uint16
			connect := func() (near, far net.Conn) {
				c.must(client.Do(func() (err error) {
					near, err = net.DialTimeout("tcp", address, patience)
					return err
				}))
				far, err := listener.Accept()
				c.must(err)
				ports = append(ports, near.LocalAddr().(*net.TCPAddr).AddrPort().Port())
				return near, far
			}
			// One connection stays open, and shows that the test can find a flow.
			near, far := connect()
			defer near.Close()
			defer far.Close()
			for range 50 {
				near, far := connect()
				c.setOption(far.(*net.TCPConn), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 1<<20)
				_, err := far.Write(make([]byte, 100_000))
				c.must(err)
				c.must(far.Close())
				c.must(near.SetDeadline(time.Now().Add(patience)))
				_, err = io.Copy(io.Discard, near)
				c.must(err)
				c.must(near.Close())
			}
			testkit.Eventually(t, "only the open connection stays", func() error {
				if got := c.connectionsIn(10*time.Minute, client, server, ports); got != 2 {
					return fmt.Errorf("the two tables have %d connections, want one each", got)
				}
				return nil
			})
		})
	}
}
