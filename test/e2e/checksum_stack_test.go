// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"crypto/rand"
	"net"
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// With the kernel's default offload settings, a pod leaves the computation of checksums to its device. The pod's TCP
// and UDP packets must arrive without checksum errors, on the same node and on another node.
func TestChecksumsOfStacksAtDefaultOffloads(t *testing.T) {
	testChecksumsOfStacksAtDefaultOffloads(t, defaults)
}

func testChecksumsOfStacksAtDefaultOffloads(t *testing.T, options lab.Options) {
	t.Parallel()
	testkit.RequireTool(t, "nstat", "ethtool")
	c := fourPods(t, options)
	pods := c.Pods()
	from := pods[0]
	out, err := from.Run(c.ctx, "ethtool", "-k", lab.PodDevice)
	c.must(err)
	if !strings.Contains(out, "tx-checksumming: on") {
		t.Fatalf("the pod's offloads are not at their defaults:\n%s", out)
	}
	for _, to := range []*lab.Pod{pods[1], pods[2]} {
		for _, a := range to.Addresses {
			for _, udp := range []bool{false, true} {
				c.transfer(from, to, a, udp)
			}
		}
	}
	for _, p := range pods[:3] {
		for name, n := range c.checksumErrors(p) {
			if n != 0 {
				t.Errorf("%s: %s is %d", p.Name, name, n)
			}
		}
	}
	c.account()
}

// transfer sends a TCP stream or UDP datagrams from one pod to an address of another, and checks that they arrive.
func (c *cluster) transfer(from, to *lab.Pod, address netip.Addr, udp bool) {
	c.t.Helper()
	if !udp {
		c.must(lab.Upload(from, to, address, 8<<20))
		return
	}
	var in, out *net.UDPConn
	c.must(to.Do(func() (err error) {
		in, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(address, 0)))
		return err
	}))
	defer in.Close()
	c.must(from.Do(func() (err error) {
		out, err = net.DialUDP("udp", nil, in.LocalAddr().(*net.UDPAddr))
		return err
	}))
	defer out.Close()
	c.must(in.SetReadDeadline(time.Now().Add(patience)))
	// Send only a few datagrams at once, so that no ring or socket buffer can overflow.
	const rounds, atOnce = 20, 32
	sent, got := make([]byte, 1200), make([]byte, 1500)
	for range rounds {
		_, _ = rand.Read(sent) // rand.Read never fails
		for range atOnce {
			_, err := out.Write(sent)
			c.must(err)
		}
		for range atOnce {
			n, err := in.Read(got)
			if err != nil || !bytes.Equal(got[:n], sent) {
				c.t.Fatalf("a datagram from %s to %s was lost or changed: %v", from.Name, address, err)
			}
		}
	}
}

var nstatLine = regexp.MustCompile(`(?m)^(\S*InCsumErrors)\s+(\d+)`)

// checksumErrors returns the checksum error counters of a pod's kernel, by name.
func (c *cluster) checksumErrors(p *lab.Pod) map[string]int {
	c.t.Helper()
	testkit.RequireTool(c.t, "nstat")
	out, err := p.Run(c.ctx, "nstat", "-az")
	c.must(err)
	all := map[string]int{}
	for _, m := range nstatLine.FindAllStringSubmatch(out, -1) {
		all[m[1]] = atoi(c.t, m[2])
	}
	for _, name := range []string{"TcpInCsumErrors", "UdpInCsumErrors", "Udp6InCsumErrors", "Icmp6InCsumErrors"} {
		if _, ok := all[name]; !ok {
			c.t.Fatalf("no counter %s in:\n%s", name, out)
		}
	}
	return all
}
