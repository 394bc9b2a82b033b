// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// cleanup runs `picot cleanup` for node 1.
func (s *site) cleanup(args ...string) (string, error) {
	return s.n1.Run(s.ctx, picot, append([]string{
		"cleanup", "--node-name", s.n1.Name, "--bpffs", s.BPFFS(), "--run-dir", s.n1.RunDir(), "--state-dir", s.StateDir()}, args...)...)
}

// plantForeign creates a device on node 1, and attaches an XDP program that does not belong to picot.
func plantForeign(t *testing.T, s *site, device string) {
	t.Helper()
	s.ip(s.n1.Netns(), "link add "+device+" type veth peer name "+device+"p")
	s.ip(s.n1.Netns(), "link set "+device+" up")
	testnet.ForeignXDP(t, s.n1.Netns(), device)
}

// ours lists picot's routes, rules, neighbours, XDP programs, pins and control socket on node 1, one on each line.
func (s *site) ours() string {
	s.t.Helper()
	ns := s.n1.Netns()
	var b strings.Builder
	for _, show := range []string{
		"-6 route show table all", "-6 rule show", "-6 neigh show",
		"-4 route show table all", "-4 rule show", "-4 neigh show", // these should list nothing of picot's, because the underlay is IPv6
	} {
		for line := range strings.Lines(s.ip(ns, show)) {
			if strings.Contains(line, "proto 112") || strings.Contains(line, "managed") {
				b.WriteString(line)
			}
		}
	}
	for line := range strings.Lines(s.ip(ns, "link show")) {
		if strings.Contains(line, "prog/xdp") && !strings.Contains(line, "name foreign") {
			b.WriteString(line)
		}
	}
	if entries, err := os.ReadDir(s.pinDir(s.n1)); err == nil {
		for _, e := range entries {
			b.WriteString("pin " + e.Name() + "\n")
		}
	}
	if _, err := os.Stat(filepath.Join(s.n1.RunDir(), "picot.sock")); err == nil {
		b.WriteString("control socket\n")
	}
	return b.String()
}

// "picot cleanup" removes everything that a stopped agent left, but no IPv4 or IPv6 object of another program. The
// command refuses to run while the agent runs. Afterwards the workload ports are down and pass no frames.
func TestCleanupRemovesOursAndNothingElse(t *testing.T) {
	t.Parallel()
	s := newSite(t, overNative)
	s.reachAll()
	ns := s.n1.Netns()
	plantForeign(t, s, "other0")
	for family, prefix := range map[string][2]string{"-4": {"192.0.2.0/24", "198.51.100.0/24"}, "-6": {"2001:db8:dead::/48", "2001:db8:beef::/48"}} {
		s.ip(ns, family+" route add "+prefix[0]+" dev other0 proto 250 table 28777 metric 5")
		s.ip(ns, family+" route add "+prefix[1]+" dev other0 proto 250")
		s.ip(ns, family+" rule add pref 69 fwmark 1 lookup 28777 proto 250")
	}
	foreign := func() string {
		link := s.ip(ns, "link show other0")
		if !strings.Contains(link, "prog/xdp") {
			t.Errorf("the foreign XDP program is gone: %s", link)
		}
		all := ""
		for _, family := range []string{"-4", "-6"} {
			all += s.ip(ns, family+" route show proto 250 table all")
			for line := range strings.Lines(s.ip(ns, family+" rule show")) {
				if strings.Contains(line, "proto 250") {
					all += line
				}
			}
		}
		return all
	}
	planted := foreign()
	if strings.Count(planted, "\n") != 6 {
		t.Fatalf("want 6 foreign routes and rules, got: %s", planted)
	}

	for _, args := range [][]string{{"--dry-run"}, nil, {"--run-dir", t.TempDir()},
		{"--run-dir", t.TempDir(), "--bpffs", testnet.BPFFS(t)},
		{"--run-dir", t.TempDir(), "--node-name", "other"}} {
		if out, err := s.cleanup(args...); err == nil || !strings.Contains(out, "is running: stop it first") {
			t.Errorf("cleanup %v alongside a running agent: %v: %s", args, err, out)
		}
	}
	s.reachAll()
	s.books()

	before := s.ours()
	s.must(s.n1.Stop(s.ctx))
	left := s.ours() + "control socket\n"
	// Compare only the numbers of lines, because the state of a neighbour entry can change by itself.
	if strings.Count(left, "\n") < strings.Count(before, "\n") {
		t.Errorf("stopping the agent removed some of its kernel state; now:\n%s\nbefore:\n%s", left, before)
	}
	s.must(os.WriteFile(filepath.Join(s.n1.RunDir(), "picot.sock"), nil, 0o600)) // a killed agent would leave its socket file behind

	list, err := s.cleanup("--dry-run")
	s.must(err)
	for _, want := range []string{"workload device v-p1", "workload device v-p2", "uplink device up0", "route 2001:db8:0:2::/64", "route 2001:db8:0:1::/64",
		"rule 70", "rule 71", "rule 72", "neighbour 2001:db8:f::2", "control socket", "private key"} {
		if !strings.Contains(list, want) || !strings.Contains(list, "would remove") {
			t.Errorf("the dry run does not list %q:\n%s", want, list)
		}
	}
	if after := s.ours(); strings.Count(after, "\n") != strings.Count(left, "\n") {
		t.Errorf("the dry run changed something:\n%s\nbefore:\n%s", after, left)
	}

	w := watchNetns(t, "node1's stack", ns, dead)
	done, err := s.cleanup()
	s.must(err)
	if strings.Count(done, "removed ") < strings.Count(list, "would remove ") {
		t.Errorf("listed:\n%s\ndone:\n%s", list, done)
	}
	if rest := s.ours(); rest != "" {
		t.Errorf("cleanup left these objects:\n%s", rest)
	}
	if now := foreign(); now != planted {
		t.Errorf("cleanup changed the foreign routes and rules to:\n%s\nwere:\n%s", now, planted)
	}
	for _, p := range []*lab.Pod{s.a1, s.a2} {
		if out := s.ip(ns, "-o link show "+p.Device); strings.Contains(out, "UP,") || strings.Contains(out, ",UP") || strings.Contains(out, "PROMISC") {
			t.Errorf("%s: %s", p.Device, out)
		}
	}
	s.sendFromA1(s.everyKind(dead))
	if n, _ := w.count(dead); n > 0 {
		t.Errorf("%d frames reached the node's stack, want none", n)
	}
	if again, err := s.cleanup(); err != nil || again != "" {
		t.Errorf("a second cleanup must succeed without output, got %v: %s", err, again)
	}
	if pins := s.pins(s.n2); len(pins) != 2 {
		t.Errorf("node 2's pins: %v", pins)
	}
	s.must(s.n1.WriteSRv6Node()) // the node gets a new key
	s.must(s.n1.Start(s.ctx))
	s.ready()
	s.reachAll()
}
