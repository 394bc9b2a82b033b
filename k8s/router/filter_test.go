// SPDX-License-Identifier: Apache-2.0

package router

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
)

// journal collects a router's log.
type journal struct {
	mu   sync.Mutex
	text strings.Builder
}

func (j *journal) Write(line []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.Write(line)
}

func (j *journal) count(text string) int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return strings.Count(j.text.String(), text)
}

// natSite is a site whose router has a configuration. The node has the name servers 10.96.0.10 and fd96::10.
type natSite struct {
	*site
	dir     string
	journal journal
}

// withConfig gives a site a configuration that lacks the file "cluster".
func withConfig(base *site) *natSite {
	s := &natSite{site: base, dir: base.t.TempDir()}
	s.write("allow", "", "deny", "", "ipv6", "true", "resolv.conf", "# nameserver 10.244.0.1\nsearch example\nnameserver 10.96.0.10\nnameserver fd96::10\n")
	s.node.Addr(s.t, "lo", "10.96.0.10/32", "fd96::10/128")
	// The tests expect more ICMP errors than the kernel's rate limits allow.
	s.pod.Sysctl(s.t, "net.ipv4.icmp_ratemask", "0")
	s.pod.Sysctl(s.t, "net.ipv6.icmp.ratemask", "255")
	return s
}

// write replaces files, which it takes as pairs of name and text.
func (s *natSite) write(pairs ...string) {
	for pair := range slices.Chunk(pairs, 2) {
		path := filepath.Join(s.dir, pair[0])
		testkit.Must(s.t, os.WriteFile(path+".new", []byte(pair[1]), 0o644), os.Rename(path+".new", path))
	}
}

func (s *natSite) log() *slog.Logger { return slog.New(slog.NewTextHandler(&s.journal, nil)) }

// container returns the router of a new container.
func (s *natSite) container() *Router {
	r, err := s.router()
	testkit.Must(s.t, err)
	testkit.Must(s.t, s.pod.Do(func() error { return r.UseConfig(s.dir, filepath.Join(s.dir, "resolv.conf")) }))
	return r
}

// load writes files, and requires the router to accept them.
func (s *natSite) load(r *Router, pairs ...string) *Router {
	s.t.Helper()
	s.write(pairs...)
	s.pod.Run(s.t, func() { r.reload(s.log()) })
	if r.config.logged != "" {
		s.t.Fatal(r.config.logged)
	}
	return r
}

// manyHosts returns a list of n addresses in each family, no two of which touch.
func manyHosts(n int) string {
	var list strings.Builder
	for i := range n {
		fmt.Fprintf(&list, "172.16.%d.%d/32\n2001:db8:c::%x/128\n", 2*i/256, 2*i%256, 2*i)
	}
	return list.String()
}

// memberFor returns the member's address in the family of another address.
func memberFor(address string) string {
	if strings.Contains(address, ":") {
		return families()[1].member
	}
	return families()[0].member
}

// ipPacket returns an IP packet with the given transport header and payload.
func ipPacket(t testing.TB, from, to string, number layers.IPProtocol, rest ...gopacket.SerializableLayer) []byte {
	var header interface {
		gopacket.NetworkLayer
		gopacket.SerializableLayer
	} = &layers.IPv4{Version: 4, TTL: 64, Protocol: number, SrcIP: net.ParseIP(from), DstIP: net.ParseIP(to)}
	if strings.Contains(to, ":") {
		header = &layers.IPv6{Version: 6, HopLimit: 64, NextHeader: number, SrcIP: net.ParseIP(from), DstIP: net.ParseIP(to)}
	}
	if next, ok := rest[0].(interface {
		SetNetworkLayerForChecksum(gopacket.NetworkLayer) error
	}); ok {
		testkit.Must(t, next.SetNetworkLayerForChecksum(header))
	}
	return testkit.Serialize(t, append([]gopacket.SerializableLayer{header}, rest...)...)
}

// traceFlow traces the member's first packet like "picot router --trace", which knows no directory.
func (s *natSite) traceFlow(protocol, address string, port uint16) status.RouterStep {
	s.t.Helper()
	from := memberFor(address)
	ip := map[string][]byte{
		"tcp":  ipPacket(s.t, from, address, layers.IPProtocolTCP, &layers.TCP{SrcPort: 49152, DstPort: layers.TCPPort(port), SYN: true}),
		"udp":  ipPacket(s.t, from, address, layers.IPProtocolUDP, &layers.UDP{SrcPort: 49152, DstPort: layers.UDPPort(port)}),
		"icmp": ipPacket(s.t, from, address, layers.IPProtocolICMPv4, &layers.ICMPv4{TypeCode: 8 << 8, Checksum: dnsPort}),
	}[protocol]
	etherType := []byte{0x08, 0x00}
	if strings.Contains(address, ":") {
		etherType = []byte{0x86, 0xdd}
	}
	r, err := s.router()
	testkit.Must(s.t, err)
	return s.tracePacket(r, "net1", etherType, ip)
}

// reaches reports whether the member reaches a server that listens on the node, or in the pod. It fails the test if
// the member gets neither an answer nor an error.
func (s *natSite) reaches(protocol, address string, port uint16) bool {
	s.t.Helper()
	host := s.node
	if slices.ContainsFunc(families(), func(f side) bool { return f.outside == address }) {
		host = s.pod
	}
	switch protocol {
	case "icmp":
		out, err := s.member.Try("ping", "-n", "-c1", fmt.Sprint("-W", int(testkit.Patience/time.Second)), address)
		if err != nil && !strings.Contains(out+err.Error(), "+1 errors") {
			s.t.Fatalf("ping %s got no ICMP error: %v", address, err)
		}
		return err == nil
	case "tcp":
		var l net.Listener
		testkit.Must(s.t, host.Do(func() (err error) {
			l, err = net.Listen("tcp", at(address, port))
			return err
		}))
		defer testnet.Release(s.t, l)
		_, err := s.dial(s.member, "tcp", at(address, port))
		if !errors.Is(err, unix.ECONNREFUSED) {
			testkit.Must(s.t, err)
		}
		return err == nil
	}
	server := s.listenUDP(host, at(address, port))
	defer testnet.Release(s.t, server)
	go func() {
		if _, from, err := server.ReadFrom(make([]byte, 4000)); err == nil {
			_, _ = server.WriteTo([]byte("answer"), from)
		}
	}()
	client, err := s.dial(s.member, "udp", at(address, port))
	testkit.Must(s.t, err)
	// The datagram is sent in fragments, of which only the first has the port.
	_, err = client.Write(make([]byte, 3000))
	if err == nil {
		_, err = client.Read(make([]byte, 10))
	}
	if !errors.Is(err, unix.EHOSTUNREACH) && !errors.Is(err, unix.EACCES) {
		testkit.Must(s.t, err)
	}
	return err == nil
}

// want checks real packets and their trace. They must pass if the explanation is empty.
func (s *natSite) want(protocol, address string, port uint16, explanation string) {
	s.t.Helper()
	if got := s.reaches(protocol, address, port); got != (explanation == "") {
		s.t.Errorf("%s to %s: reached is %t", protocol, at(address, port), got)
	}
	step := s.traceFlow(protocol, address, port)
	if (step.Verdict == status.RouterMasquerades) != (explanation == "") || !strings.Contains(step.Cause+"; "+step.Remedy, explanation) {
		s.t.Errorf("%s to %s: got the trace %+v, want %q", protocol, at(address, port), step, explanation)
	}
}

func TestFirstMatchingRowDecidesForPacketsAndTrace(t *testing.T) {
	testkit.RequireTool(t, "ping")
	s := withConfig(newSite(t, 1386))
	r := s.load(s.container(),
		"deny", "198.51.100.0/25 198.51.100.7 10.96.0.0/16 192.168.5.128/25 2001:db8:d::/48 fd96::/64",
		"allow", "192.168.5.0/24 203.0.113.9 fd05::/64 2001:db8:d::/64 10.244.0.5",
		"cluster", "203.0.113.0/24 203.0.113.8/30\n"+manyHosts(5000))
	const (
		denied  = "is in the chart's value nat.deny; if members may reach it, remove it"
		cluster = "is an address of the cluster; if the members of all Networks may reach it, add it to the chart's value nat.allow"
		private = "is not a public address; if the members of all Networks may reach it, add it to the chart's value nat.allow"
	)
	existing := s.node.IP(t, "address") + s.pod.IP(t, "address")
	for address, explanation := range map[string]string{
		"192.0.2.1": "", "2001:db8::1": "",
		"198.51.100.127": denied, "198.51.100.128": "", "2001:db8:d::1": denied,
		"192.168.5.127": "", "192.168.5.128": denied, "fd05::1": "",
		"203.0.113.8": cluster, "203.0.113.9": "", "2001:db8:c::270e": cluster, "2001:db8:c::270d": "",
		"10.244.0.1": private, "fd44::1": private,
		"10.96.0.10": denied, "fd96::10": denied,
		"10.244.0.5": "its own address", "fd44::5": "its own address",
	} {
		if !strings.Contains(existing, " "+address+"/") {
			a := netip.MustParseAddr(address)
			s.node.Addr(t, "lo", netip.PrefixFrom(a, a.BitLen()).String())
		}
		for _, protocol := range []string{"tcp", "udp", "icmp"} {
			s.want(protocol, address, 80, explanation)
		}
	}
	s.load(r, "ipv6", "false")
	for _, protocol := range []string{"tcp", "udp"} {
		s.want(protocol, "10.96.0.10", 53, "")
		s.want(protocol, "fd96::10", 53, "")
		s.want(protocol, "10.244.0.1", 53, private)
		s.want(protocol, "2001:db8::1", 53, "set nat.ipv6 to true")
		s.want(protocol, "fd05::1", 53, "")
	}
}

// This test sends no packets. It reads the rules with nft.
func TestRulesRejectTheSpecialRanges(t *testing.T) {
	testkit.RequireTool(t, "nft")
	s := withConfig(newSite(t, 1386))
	s.write("resolv.conf", "nameserver 169.254.20.10\n")
	s.load(s.container(), "cluster", "")
	// Put the elements of each set into the rules that use it.
	rules := s.pod.Exec(t, "nft", "list", "chain", "inet", tableName, forwardChainName)
	for _, word := range strings.Fields(rules) {
		if name, isSet := strings.CutPrefix(word, "@"); isSet {
			_, elements, _ := strings.Cut(s.pod.Exec(t, "nft", "list", "set", "inet", tableName, name), "elements = ")
			elements, _, _ = strings.Cut(elements, "}")
			rules = strings.Replace(rules, word, strings.Join(strings.Fields(elements), " ")+" }", 1)
		}
	}
	const private = "ip daddr { 0.0.0.0/8, 10.0.0.0/8, 100.64.0.0/10, 127.0.0.0/8, 168.63.129.16, 169.254.0.0/16, 172.16.0.0/12, " +
		"192.0.0.0/24, 192.168.0.0/16, 198.18.0.0/15, 224.0.0.0/3 }"
	rest := rules
	for _, want := range []string{
		"ip daddr { 169.254.20.10 } udp dport 53 accept",
		"ip daddr { 169.254.20.10 } tcp dport 53 accept",
		private + " reject",
		"ip6 daddr { 2001::/32, 2002::/16 } reject",
		"ip daddr { 0.0.0.0/0 } accept",
		"ip6 daddr { 2000::/3 } accept",
		`iifname != "eth0" reject`,
	} {
		_, after, found := strings.Cut(rest, want)
		if !found {
			t.Fatalf("%q is missing or out of order:\n%s", want, rules)
		}
		rest = after
	}
	if n := strings.Count(rules, "accept"); n != 6 {
		t.Errorf("got %d rules that accept, want these four and two for existing connections:\n%s", n, rules)
	}
}

// sendRaw sends an IP packet from the member as it is.
func (s *natSite) sendRaw(to string, ip []byte) {
	s.t.Helper()
	a := netip.MustParseAddr(to)
	domain, address := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Addr: a.As16()})
	if a.Is4() {
		domain, address = unix.AF_INET, &unix.SockaddrInet4{Addr: a.As4()}
	}
	testkit.Must(s.t, s.member.Do(func() error {
		fd, err := unix.Socket(domain, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		return unix.Sendto(fd, ip, 0, address)
	}))
}

func TestNoRelatedPacketReachesAPrivateAddress(t *testing.T) {
	testkit.RequireTool(t, "nft")
	s := withConfig(newSite(t, 1386))
	s.load(s.container(), "cluster", "")
	s.node.Exec(t, "nft", `table inet test { chain in { type filter hook prerouting priority -400;
		iifname pod icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept
		iifname pod ip daddr 10.244.0.1 counter; iifname pod ip6 daddr fd44::1 counter; }; }`)
	rejected := []string{"10.96.0.10", "fd96::10"}
	for i, f := range families() {
		member := s.listenUDP(s.member, at(f.member, 7))
		server := s.listenUDP(s.node, at(f.server, 7))
		s.send(member, at(f.server, 7), "request")
		s.send(server, s.wantNext(server, "request").String(), "answer")
		s.wantNext(member, "answer")

		// An ICMP error quotes the allowed flow, but is addressed to the node.
		quoted := gopacket.Payload(ipPacket(t, f.server, f.member, layers.IPProtocolUDP, &layers.UDP{SrcPort: 7, DstPort: 7}))
		icmp := func(from, to string, code4 layers.ICMPv4TypeCode, code6 layers.ICMPv6TypeCode) []byte {
			if strings.Contains(to, ":") {
				return ipPacket(t, from, to, layers.IPProtocolICMPv6, &layers.ICMPv6{TypeCode: code6}, append(make(gopacket.Payload, 4), quoted...))
			}
			return ipPacket(t, from, to, layers.IPProtocolICMPv4, &layers.ICMPv4{TypeCode: code4}, quoted)
		}
		s.sendRaw(f.node, icmp(f.member, f.node, 3<<8|3, 1<<8|4))
		// The router's echo reply, reset and ICMP error would go to the source address.
		s.sendRaw(f.inside, icmp(f.node, f.inside, 8<<8, 128<<8))
		for _, to := range []string{f.inside, f.outside, rejected[i]} {
			s.sendRaw(to, ipPacket(t, f.node, to, layers.IPProtocolTCP, &layers.TCP{SrcPort: 9, DstPort: 9, SYN: true}))
			s.sendRaw(to, ipPacket(t, f.node, to, layers.IPProtocolUDP, &layers.UDP{SrcPort: 9, DstPort: 9}))
		}
		s.send(member, at(f.server, 7), "last")
		s.wantNext(server, "last")
	}
	if out := s.node.Exec(t, "nft", "list", "table", "inet", "test"); strings.Count(out, "packets 0 ") != 2 {
		t.Errorf("the node got packets:\n%s", out)
	}
}

func TestICMPErrorsOfAllowedFlowsPassTheFilter(t *testing.T) {
	s := withConfig(newSite(t, 1386))
	s.load(s.container(), "cluster", "")
	for _, f := range families() {
		member := s.listenUDP(s.member, at(f.member, 7))
		server := s.listenUDP(s.node, at(f.server, 7))
		s.send(member, at(f.server, 7), "request")
		router := s.wantNext(server, "request").String()
		s.send(server, router, strings.Repeat("x", 1400))
		testkit.Until(t, "the server to learn the MTU", func() bool {
			return strings.Contains(s.node.IP(t, "route get "+f.outside+" from "+f.server), "mtu 1386")
		})
		testnet.Release(t, member)
		testnet.Release(t, server)
		var late net.Conn
		testkit.Must(t, s.node.Do(func() (err error) {
			dialer := net.Dialer{LocalAddr: server.LocalAddr()}
			late, err = dialer.Dial("udp", router)
			return err
		}))
		defer late.Close()
		_, err := late.Write([]byte("to a closed port"))
		testkit.Must(t, err, late.SetDeadline(time.Now().Add(testkit.Patience)))
		if _, err := late.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNREFUSED) {
			t.Errorf("%s got %v, want the member's ICMP error", f.server, err)
		}
	}
}

func TestOnlyRepliesEnterAFilteringRouterFromTheCluster(t *testing.T) {
	s := withConfig(newSite(t, 1386))
	s.load(s.container(), "cluster", "", "allow", "10.244.0.1 fd44::1")
	for _, f := range families() {
		member := s.listenUDP(s.member, at(f.member, 7))
		node := s.listenUDP(s.node, at(f.node, 7))
		s.send(member, at(f.node, 7), "request")
		router := s.wantNext(node, "request").String()
		other := s.listenUDP(s.node, at(f.node, 8))
		s.send(other, router, "to the flow's port from another one")
		s.send(other, at(f.member, 7), "routed to the member")
		s.send(node, router, "answer")
		s.wantNext(member, "answer")
	}
}
