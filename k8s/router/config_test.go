// SPDX-License-Identifier: Apache-2.0

package router

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/testkit"
)

func (s *natSite) ruleset() string { return s.pod.Exec(s.t, "nft", "list", "ruleset") }

// sortedRuleset ignores the order of the tables and chains, which depends on their history.
func (s *natSite) sortedRuleset() []string { return slices.Sorted(strings.Lines(s.ruleset())) }

func TestRunningRouterOpensAndReloadsByItself(t *testing.T) {
	testkit.RequireTool(t, "nft")
	s := withConfig(newSite(t, 1386))
	closed := s.ruleset()
	r := s.container()
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- s.pod.Do(func() error { return r.Run(ctx, s.log()) }) }()
	defer func() {
		stop()
		testkit.Must(t, <-ended)
	}()
	// The router loads a file twice if it appears in the middle of a check, so the number of lines proves nothing.
	logged := func(text string) {
		t.Helper()
		testkit.Until(t, "the log to report: "+text, func() bool { return s.journal.count(text) > 0 })
	}
	logged("stays closed")
	// These frames would make an open router ready.
	for range readyAfter + 2 {
		if s.answers(families()[0]) {
			t.Fatal("without the file cluster, the router answers")
		}
	}
	if _, err := s.dial(s.node, "tcp", at("10.244.0.5", ReadyPort)); s.ruleset() != closed || !errors.Is(err, unix.ECONNREFUSED) {
		t.Errorf("without the file cluster, the probe returned %v, and the rules are:\n%s", err, s.ruleset())
	}
	s.wantDrop(s.traceFlow("tcp", "192.0.2.1", 80), "it is closed")

	s.write("cluster", "")
	logged(`has loaded its destinations" allow=0 deny=0`)
	s.want("tcp", "192.0.2.1", 80, "")
	s.write("deny", "192.0.2.0/24")
	logged(`has loaded its destinations" allow=0 deny=1`)
	s.want("tcp", "192.0.2.1", 80, "nat.deny")
	s.waitReady()
	if s.journal.count("restored it") > 0 || s.journal.count("level=ERROR") != 1 {
		t.Errorf("the log has a repair, or more than one error: %d and %d", s.journal.count("restored it"), s.journal.count("level=ERROR"))
	}

	before := s.sortedRuleset()
	s.pod.Exec(t, "nft", "flush ruleset")
	testkit.Until(t, "a logged repair", func() bool { return s.journal.count("restored it") > 0 && slices.Equal(before, s.sortedRuleset()) })
}

func TestLastValidRulesSurviveInvalidFilesACrashAndTheDrain(t *testing.T) {
	testkit.RequireTool(t, "nft")
	s := withConfig(newSite(t, 1386))
	closed := s.ruleset()
	waiting := s.container()
	s.pod.Run(t, func() { waiting.reload(s.log()) })
	testkit.Must(t, s.pod.Do(waiting.Open), s.pod.Do(waiting.Drain))
	if got := s.ruleset(); got != closed {
		t.Errorf("a router without valid files has changed its rules:\n%s", got)
	}

	r := s.load(s.container(), "cluster", manyHosts(3), "deny", "2001:db8::/64")
	before := s.sortedRuleset()
	client, server := s.connect(s.member, s.node, "192.0.2.1:81", "192.0.2.1:81")
	s.write("deny", "\n2001:db8::/640")
	for range 3 {
		s.pod.Run(t, func() { r.reload(s.log()) })
	}
	if s.journal.count("keeps its last rules") != 1 || s.journal.count("deny:2: ") != 1 {
		t.Errorf("want one error with the file and the line:\n%s", s.journal.text.String())
	}
	restarted := s.container()
	s.pod.Run(t, func() { restarted.reload(s.log()) })
	for _, step := range []func() error{restarted.Open, restarted.Drain, restarted.Open} {
		testkit.Must(t, s.pod.Do(step))
		s.exchange(client, server)
		s.want("tcp", "192.0.2.1", 80, "")
		s.want("tcp", "2001:db8::1", 80, "nat.deny")
	}
	// The new container can also restore the rules that it has taken over.
	s.pod.Exec(t, "nft", "flush ruleset")
	testkit.Must(t, s.pod.Do(restarted.Open))
	if after := s.sortedRuleset(); !slices.Equal(before, after) {
		t.Errorf("got the rules\n%s\nwant\n%s", after, before)
	}
}

func TestFilterIsRepaired(t *testing.T) {
	testkit.RequireTool(t, "nft")
	s := withConfig(newSite(t, 1386))
	r := s.load(s.container(), "cluster", "192.0.2.1")
	before := s.sortedRuleset()
	_, set, _ := strings.Cut(s.ruleset(), "@cluster_")
	set = "inet picot-router cluster_" + strings.Fields(set)[0]
	if _, err := s.pod.Try("nft", "flush set "+set); err == nil {
		t.Error("the kernel let nft empty a set that a rule uses")
	}
	for _, change := range []string{
		"",
		"flush chain inet picot-router forward\nflush set " + set,
		"add chain inet picot-router forward { policy accept; }",
		"insert rule inet picot-router forward ip daddr { 192.0.2.1, 192.0.2.9 } accept",
		"add chain inet picot-router other; add set inet picot-router other { type ipv4_addr; }",
		"add counter inet picot-router other",
		"add table inet picot-router { flags dormant; }",
	} {
		for command := range strings.Lines(change) {
			s.pod.Exec(t, "nft", command)
		}
		s.pod.Run(t, func() {
			written, err := r.keepTables(false)
			testkit.Must(t, err)
			if (len(written) == 0) != (change == "") {
				t.Errorf("after %q, the router wrote %q", change, written)
			}
		})
		if after := s.sortedRuleset(); !slices.Equal(before, after) {
			t.Errorf("after %q, got the rules\n%s\nwant\n%s", change, after, before)
		}
	}
}

func TestReloadLosesNoAllowedPacketAndPassesNoOther(t *testing.T) {
	s := withConfig(newSite(t, 1386))
	s.node.Addr(t, "lo", "203.0.113.1/32")
	lists := func(round int) []string { return []string{"cluster", "203.0.113.1\n" + manyHosts(1200+round)} }
	r := s.load(s.container(), lists(0)...)
	client, server := s.connect(s.member, s.node, "192.0.2.1:80", "192.0.2.1:80")
	member := s.listenUDP(s.member, "10.30.0.9:0")
	node := s.listenUDP(s.node, "0.0.0.0:7")
	for round := 1; round <= 8; round++ {
		s.write(lists(round)...)
		reloaded := make(chan error, 1)
		go func() {
			reloaded <- s.pod.Do(func() error {
				r.reload(s.log())
				return nil
			})
		}()
		// The node never answers, so each datagram meets the filter.
		for sent := 0; sent < 20000 && len(reloaded) == 0; sent++ {
			s.send(member, "203.0.113.1:7", "rejected")
			s.send(member, "192.0.2.1:7", "allowed")
			s.wantNext(node, "allowed")
		}
		testkit.Must(t, <-reloaded)
		deadline := time.Now().Add(testkit.Patience)
		testkit.Must(t, member.SetDeadline(deadline), node.SetDeadline(deadline), client.SetDeadline(deadline), server.SetDeadline(deadline))
		s.exchange(client, server)
	}
	if n := s.journal.count("has loaded"); n != 9 {
		t.Errorf("the router loaded %d versions, want 9:\n%s", n, s.journal.text.String())
	}
}

func TestCostOfAnIdleRouterDoesNotGrowWithItsLists(t *testing.T) {
	testkit.InOwnProcess(t, func() {
		s := withConfig(buildSite(t, 1386))
		r := s.container()
		cost := func(hosts int) (allocations float64) {
			s.load(r, "cluster", manyHosts(hosts))
			log := s.log()
			s.pod.Run(t, func() {
				allocations = testing.AllocsPerRun(3, func() {
					r.reload(log)
					_, err := r.keepTables(false)
					testkit.Must(t, err)
				})
			})
			return allocations
		}
		if small, large := cost(1), cost(5000); large > small+1000 {
			t.Errorf("a check allocates %.0f times with 2 entries, and %.0f times with 10,000", small, large)
		}
	})
}

func TestConfigRequiresOneNetworkAndNoForwardedPort(t *testing.T) {
	s := newSite(t, 1386)
	want := func(text, dir string, ports ...string) {
		t.Helper()
		r, err := s.router(ports...)
		testkit.Must(t, err)
		if err := s.pod.Do(func() error { return r.UseConfig(dir, "") }); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("got the error %v, want %q", err, text)
		}
	}
	want("remove --forward", t.TempDir(), "22=10.30.0.9:22")
	s.addNetwork("net2", 31, 1386)
	want("serves one network, but the pod has 2", t.TempDir())
}

func FuzzParseNameServers(f *testing.F) {
	f.Add("nameserver 10.96.0.10 # DNS\r\nnameserver\tfe80::1%eth0\nnameserver ::ffff:10.0.0.1\n;nameserver 10.0.0.2\nnameserver")
	f.Fuzz(func(t *testing.T, text string) {
		servers := parseNameServers(text)
		notHost := func(p netip.Prefix) bool { return !p.IsSingleIP() || p.Addr().Is4In6() }
		if len(servers) > strings.Count(text, "nameserver") || slices.ContainsFunc(servers, notHost) {
			t.Errorf("%q was parsed as %v", text, servers)
		}
	})
}

// BenchmarkStreamThroughFilter compares one TCP stream through a router that filters by 10,000 prefixes with one
// through a router without a configuration. The two take turns, so that other load affects both alike.
func BenchmarkStreamThroughFilter(b *testing.B) {
	plain := buildSite(b, 1500)
	plain.open()
	filtering := withConfig(buildSite(b, 1500))
	filtering.load(filtering.container(), "cluster", manyHosts(5000))
	var clients, servers [2]net.Conn
	for i, s := range []*site{plain, filtering.site} {
		// Without this, the rules would see one packet for each 64 KiB.
		s.member.IP(b, "link set lan gso_max_segs 1")
		clients[i], servers[i] = s.connect(s.member, s.node, "192.0.2.1:80", "192.0.2.1:80")
		testkit.Must(b, clients[i].SetDeadline(time.Time{}), servers[i].SetDeadline(time.Time{}))
	}
	sent, received := make([]byte, 4<<20), make([]byte, 4<<20)
	var spent [2]time.Duration
	for round := 0; b.Loop(); round++ {
		for _, i := range []int{round % 2, 1 - round%2} {
			start := time.Now()
			written := make(chan error, 1)
			go func() {
				_, err := clients[i].Write(sent)
				written <- err
			}()
			_, err := io.ReadFull(servers[i], received)
			testkit.Must(b, err, <-written)
			spent[i] += time.Since(start)
		}
	}
	for i, name := range []string{"plain", "filtering"} {
		b.ReportMetric(float64(8*len(sent)*b.N)/float64(spent[i].Nanoseconds()), fmt.Sprint(name, "-Gbit/s"))
	}
	b.ReportMetric(float64(spent[0])/float64(spent[1]), "ratio")
}
