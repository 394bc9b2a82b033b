// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// overlay describes a VXLAN device that a pod creates on top of its own interface.
type overlay struct {
	outer    family
	checksum bool // whether the outer UDP header has a checksum
}

// between creates the VXLAN device in both pods. The inner addresses end in 1 for pod a and in 2 for pod b.
func (o overlay) between(c *cluster, a, b *lab.Pod) {
	c.t.Helper()
	args := []string{map[bool]string{false: "noudpcsum", true: "udpcsum"}[o.checksum]}
	if o.outer.name == "v6" && !o.checksum {
		args = []string{"udp6zerocsumtx", "udp6zerocsumrx"}
	}
	pods := []*lab.Pod{a, b}
	for i, p := range pods {
		ipIn(c, p, append([]string{"link", "add", "vx0", "mtu", "1300", "type", "vxlan", "id", "7", "dstport", "4789",
			"local", o.outer.of(p).String(), "remote", o.outer.of(pods[1-i]).String()}, args...)...)
		ipIn(c, p, "addr", "add", fmt.Sprintf("172.31.0.%d/24", i+1), "dev", "vx0")
		ipIn(c, p, "addr", "add", fmt.Sprintf("fd31::%d/64", i+1), "dev", "vx0", "nodad")
	}
	for _, p := range pods {
		ipIn(c, p, "link", "set", "vx0", "up")
	}
}

// remove deletes the VXLAN device in the given pods.
func (o overlay) remove(c *cluster, pods ...*lab.Pod) {
	c.t.Helper()
	for _, p := range pods {
		ipIn(c, p, "link", "del", "vx0")
	}
}

// ipIn runs ip in a pod.
func ipIn(c *cluster, p *lab.Pod, args ...string) {
	c.t.Helper()
	_, err := p.Run(c.ctx, "ip", args...)
	c.must(err)
}

// repeats sends 800 bytes from pod a to an echo server in pod b. It returns an error unless the same bytes come back.
func repeats(c *cluster, a, b *lab.Pod, network string, to netip.Addr) error {
	var conn net.Conn
	var answer func() error
	message := bytes.Repeat([]byte("picot-vx"), 100)
	deadline := time.Now().Add(patience)
	at := netip.AddrPortFrom(to, 0)
	err := b.Do(func() error {
		if network == "udp" {
			u, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(at))
			if err != nil {
				return err
			}
			at = u.LocalAddr().(*net.UDPAddr).AddrPort()
			answer = func() error {
				defer u.Close()
				buf := make([]byte, 2*len(message))
				_ = u.SetDeadline(deadline)
				n, from, err := u.ReadFromUDPAddrPort(buf)
				if err == nil {
					_, err = u.WriteToUDPAddrPort(buf[:n], from)
				}
				return err
			}
			return nil
		}
		l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(at))
		if err != nil {
			return err
		}
		at = l.Addr().(*net.TCPAddr).AddrPort()
		answer = func() error {
			defer l.Close()
			_ = l.SetDeadline(deadline)
			s, err := l.Accept()
			if err != nil {
				return err
			}
			defer s.Close()
			_ = s.SetDeadline(deadline)
			_, err = io.CopyN(s, s, int64(len(message)))
			return err
		}
		return nil
	})
	if err != nil {
		return err
	}
	answered := make(chan error, 1)
	go func() { answered <- answer() }()
	err = a.Do(func() (err error) {
		conn, err = net.DialTimeout(network, at.String(), patience)
		return err
	})
	if err == nil {
		defer conn.Close()
		_ = conn.SetDeadline(deadline)
		_, err = conn.Write(message)
		if err == nil {
			got := make([]byte, len(message))
			_, err = io.ReadFull(conn, got)
			if err == nil && !bytes.Equal(got, message) {
				err = fmt.Errorf("other bytes came back")
			}
		}
	}
	if other := <-answered; err == nil {
		err = other
	}
	return err
}

// Ping, TCP and UDP work inside a VXLAN tunnel between two pods. The test varies the peer's node, the inner and outer
// IP family, and the outer checksum. A pod leaves the inner checksum to its device, so TCP and UDP would fail unless
// picot completed that checksum.
func TestChecksumsInsideAPodsOwnTunnel(t *testing.T) {
	t.Parallel()
	c := fourPods(t, defaults)
	pods := c.Pods()
	a := pods[0]
	inner := map[string]netip.Addr{"v4": netip.MustParseAddr("172.31.0.2"), "v6": netip.MustParseAddr("fd31::2")}
	tried := 0
	for where, b := range map[string]*lab.Pod{"local": pods[1], "remote": pods[2]} {
		for _, outer := range families {
			for _, checksum := range []bool{false, true} {
				o := overlay{outer, checksum}
				o.between(c, a, b)
				for _, in := range families {
					to := inner[in.name]
					name := fmt.Sprintf("%s, outer %s, outer checksum %t, inner %s", where, outer.name, checksum, in.name)
					testkit.Eventually(t, "ping: "+name, func() error {
						_, err := a.Run(c.ctx, "ping", "-c", "1", "-W", "1", to.String())
						return err
					})
					tried++
					// Count errors only from now on. Until both VXLAN devices are up, a kernel counts an outer UDP
					// checksum of 0 over IPv6 as an error.
					before := []map[string]int{c.checksumErrors(a), c.checksumErrors(b)}
					for _, network := range []string{"tcp", "udp"} {
						tried++
						if err := repeats(c, a, b, network, to); err != nil {
							t.Errorf("%s: %s: %v", network, name, err)
						}
					}
					for i, after := range []map[string]int{c.checksumErrors(a), c.checksumErrors(b)} {
						if !maps.Equal(before[i], after) {
							t.Errorf("%s: checksum errors %v, before %v", name, after, before[i])
						}
					}
				}
				o.remove(c, a, b)
			}
		}
	}
	if tried != 48 {
		t.Errorf("%d combinations tried, not 48", tried)
	}
	c.account()
}
