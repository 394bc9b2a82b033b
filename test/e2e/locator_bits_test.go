// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// A locator (a node's SRv6 prefix) works even if its length is not a multiple of 8. The pods' pings travel between the
// right SIDs. TCP between the nodes' own addresses works while the agents run, and after an agent was killed.
func TestLocatorLengths(t *testing.T) {
	t.Parallel()
	for _, pair := range [][2]string{
		{"2001:db8:10::/44", "2001:db8:20::/44"},
		{"2001:db8:1:8::/61", "2001:db8:1:10::/61"},
		{"2001:db8:2:2::/63", "2001:db8:2:4::/63"},
	} {
		t.Run(fmt.Sprint(netip.MustParsePrefix(pair[0]).Bits()), func(t *testing.T) {
			c := newCluster(t, overNative, lab.Routed)
			for i, locator := range pair {
				c.pod(c.node(lab.NodeOptions{Locator: locator}), i+1)
			}
			c.start(1)
			pods, nodes := c.Pods(), c.Nodes()
			k := c.dump(c.Underlay(), nodes[0].RouterIf, "ip6 proto 143 and "+noProbes)
			for _, a := range pods[1].Addresses {
				c.ping(pods[0], 10, "-i", "0.01", a.String())
			}
			there := 0
			for _, r := range k.tshark("ipv6.nxt == 143", "ipv6.src", "ipv6.dst") {
				src, dst := outerAddr(t, r[0]), outerAddr(t, r[1])
				forth := nodes[0].Locator.Contains(src) && nodes[1].Locator.Contains(dst)
				if back := nodes[1].Locator.Contains(src) && nodes[0].Locator.Contains(dst); !forth && !back {
					t.Errorf("the packet from %s to %s is not between the two locators", src, dst)
				}
				if forth {
					there++
				}
				// In the SID, the bits between the end of the locator and the function field must be zero.
				b := dst.As16()
				clear(b[13:]) // ignore the last three bytes, which identify the sending endpoint
				if want := c.sid(map[bool]*lab.Node{true: nodes[1], false: nodes[0]}[forth], 0); netip.AddrFrom16(b) != want {
					t.Errorf("destination %s, want %s", dst, want)
				}
			}
			if there < 20 {
				t.Errorf("%d frames went from the first node to the second, want at least 20", there)
			}
			c.hostTCP(nodes[0], nodes[1])
			c.account()
			c.must(nodes[0].Kill())
			c.hostTCP(nodes[0], nodes[1])
		})
	}
}

// outerAddr returns the address of the outer header, which is the first in tshark's comma-separated list.
func outerAddr(t *testing.T, s string) netip.Addr {
	t.Helper()
	for i := range s {
		if s[i] == ',' {
			s = s[:i]
			break
		}
	}
	a, err := netip.ParseAddr(s)
	testkit.Must(t, err)
	return a
}

// hostTCP checks that a TCP connection between the nodes' own addresses works, as ssh would need it.
func (c *cluster) hostTCP(from, to *lab.Node) {
	c.t.Helper()
	var listener net.Listener
	c.must(to.Do(func() (err error) {
		listener, err = net.Listen("tcp6", netip.AddrPortFrom(to.Address, 0).String())
		return err
	}))
	defer listener.Close()
	served := make(chan error, 1)
	go func() {
		conn, err := listener.Accept()
		if err == nil {
			_, err = io.Copy(conn, conn)
			_ = conn.Close()
		}
		served <- err
	}()
	var conn net.Conn
	if err := from.Do(func() (err error) {
		conn, err = net.DialTimeout("tcp6", listener.Addr().String(), patience)
		return err
	}); err != nil {
		c.t.Errorf("TCP %s -> %s: %v", from.Name, to.Name, err)
		return
	}
	defer conn.Close()
	c.must(conn.SetDeadline(time.Now().Add(testkit.Patience)))
	want := bytes.Repeat([]byte("as ssh would "), 10_000)
	go func() {
		_, _ = conn.Write(want)
		_ = conn.(*net.TCPConn).CloseWrite()
	}()
	if got, err := io.ReadAll(conn); err != nil || !bytes.Equal(got, want) {
		c.t.Errorf("TCP %s -> %s: %d bytes of %d came back: %v", from.Name, to.Name, len(got), len(want), err)
	}
	c.must(<-served)
}
