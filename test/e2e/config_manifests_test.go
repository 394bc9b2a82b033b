// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// showStatus returns the output of `picot show status`, with each problem on one line.
func (s *site) showStatus(n *lab.Node) (string, error) {
	out, err := n.Run(s.ctx, picot, "show", "status", "--run-dir", n.RunDir())
	return testkit.Unwrap(out), err
}

// shown returns an error unless one line or problem of `picot show status` contains all the words.
func (s *site) shown(n *lab.Node, words ...string) error {
	out, err := s.showStatus(n)
	if err != nil {
		return err
	}
	return holds(out, words)
}

// holds returns an error unless one line of the text contains all the words.
func holds(text string, words []string) error {
	for line := range strings.Lines(text) {
		line = strings.ReplaceAll(line, `\"`, `"`) // undo the escaping of quotes in log lines
		all := true
		for _, w := range words {
			all = all && strings.Contains(line, w)
		}
		if all {
			return nil
		}
	}
	return fmt.Errorf("no line with all of %q in:\n%s", words, text)
}

// told waits until both `picot show status` and the agent's log have a line that contains all the words.
func (s *site) told(n *lab.Node, words ...string) {
	s.t.Helper()
	testkit.Eventually(s.t, "picot show status", func() error { return s.shown(n, words...) })
	testkit.Eventually(s.t, "the log", func() error { return holds(tailOf(n.Log(), 40), words) })
}

func tailOf(text string, lines int) string {
	all := strings.Split(text, "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// repaired waits until no line of `picot show status` contains all the words.
func (s *site) repaired(n *lab.Node, words ...string) {
	s.t.Helper()
	testkit.Eventually(s.t, "the problem is gone", func() error {
		if s.shown(n, words...) == nil {
			return fmt.Errorf("picot show status still says %q", words)
		}
		return nil
	})
}

// carries fails the test unless pod a1 can ping a2 and b1 over IPv4 and IPv6 at the first attempt.
func (s *site) carries() {
	s.t.Helper()
	for _, to := range []*lab.Pod{s.a2, s.b1} {
		if err := pingBoth(s.ctx, s.a1, to, "-c3", "-i0.02", "-W", pingPatience); err != nil {
			s.t.Error(err)
		}
	}
}

func manifest(kind, name, spec string) string {
	return fmt.Sprintf("apiVersion: picot.dev/v1alpha1\nkind: %s\nmetadata: {name: %s}\nspec: %s\n", kind, name, spec)
}

// The log and `picot show status` report an invalid object in a manifest with file, line, field and remedy. All other objects
// keep working, and the report disappears when the file is corrected. The agent logs an error only after publish.Grace,
// so the bad files exist at the same time, and share that wait.
func TestBadManifestCostsOnlyItself(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	s.reachAll()
	// Each endpoint has a MAC and a device of its own, unless its case is about those.
	endpoint := func(name, network, mac, device, rest string) string {
		spec := fmt.Sprintf(`{nodeName: node1, network: %s, mac: "02:00:00:00:00:%s", interface: %s%s}`, network, mac, device, rest)
		return manifest("NetworkEndpoint", name, spec)
	}
	cases := []struct {
		file, text string
		words      []string // the texts that the report must contain besides the file, such as line, field and remedy
	}{
		{"bad-network-id", manifest("Network", "blue", `{id: 100, prefixes: [10.1.0.0/24]}`),
			[]string{"Network blue", ".yaml:4: spec.id: ", "Network red", "give each network a unique id"}},
		{"bad-duplicate-mac", endpoint("x1", "red", "01", "v-x1", ""),
			[]string{"NetworkEndpoint default/x1", ".yaml:4: spec.mac: ", "default/p1", "its own MAC"}},
		{"bad-duplicate-ipv4", endpoint("x2", "red", "92", "v-x2", `, addresses: ["10.0.0.11"]`),
			[]string{"NetworkEndpoint default/x2", ".yaml:4: spec.addresses[0]: ", "default/p1"}},
		{"bad-duplicate-ipv6", endpoint("x3", "red", "93", "v-x3", `, addresses: ["fd00:10::11"]`),
			[]string{"NetworkEndpoint default/x3", ".yaml:4: spec.addresses[0]: ", "default/p1"}},
		{"bad-ipv4-outside", endpoint("x4", "red", "94", "v-x4", `, addresses: ["10.9.0.11"]`),
			[]string{"NetworkEndpoint default/x4", ".yaml:4: spec.addresses[0]: ", "10.9.0.11", "add a prefix"}},
		{"bad-ipv6-outside", endpoint("x5", "red", "95", "v-x5", `, addresses: ["fd00:99::11"]`),
			[]string{"NetworkEndpoint default/x5", ".yaml:4: spec.addresses[0]: ", "fd00:99::11", "add a prefix"}},
		{"bad-unknown-network", endpoint("x6", "green", "96", "v-x6", ""),
			[]string{"NetworkEndpoint default/x6", ".yaml:4: spec.network: ", "Network green does not exist", "create the Network"}},
		{"bad-missing-device", endpoint("x7", "red", "97", "v-x7", ""),
			[]string{"NetworkEndpoint default/x7", ".yaml:1: device v-x7 does not exist", "name another device in spec.interface"}},
		{"bad-duplicate-device", endpoint("x8", "red", "98", "v-p1", ""),
			[]string{"NetworkEndpoint default/x8", ".yaml:4: spec.interface: ", "default/p1", "its own device"}},
		{"bad-malformed-locator", manifest("SRv6Node", "node9", `{locator: "2001:db8:0:9::1/64"}`),
			[]string{"SRv6Node node9", ".yaml:4: spec.locator: ", "2001:db8:0:9::/64"}},
		{"bad-duplicate-locator", manifest("SRv6Node", "node8", `{locator: "2001:db8:0:1::/64"}`),
			[]string{"SRv6Node node8", ".yaml:4: spec.locator: ", "SRv6Node node1", "its own locator"}},
		{"bad-unknown-field", manifest("Network", "yellow", `{id: 7, prefxes: [10.2.0.0/24]}`),
			[]string{"Network yellow", ".yaml:4: spec.prefxes: ", "unknown field", "spelling"}},
		{"bad-duplicate-object", manifest("Network", "red", `{id: 8}`),
			[]string{"Network red", "it is already defined at", "delete one of the two"}},
	}
	for i, c := range cases {
		cases[i].words = append(c.words, c.file+".yaml")
		s.must(s.WriteManifest(c.file, c.text))
	}
	reportsAll := func(text string, err error) error {
		for _, c := range cases {
			err = cmp.Or(err, holds(text, c.words))
		}
		return err
	}
	testkit.Eventually(t, "the log", func() error { return reportsAll(s.n1.Log(), nil) })
	testkit.Eventually(t, "picot show status", func() error { return reportsAll(s.showStatus(s.n1)) })
	s.carries()
	for _, c := range cases {
		s.must(s.RemoveManifest(c.file))
	}
	s.repaired(s.n1, "bad-")

	t.Run("a bad value and a bad file keep the last good state", func(t *testing.T) {
		s := *s
		s.t = t
		good := map[string]string{}
		for _, name := range []string{"endpoint-p1", "endpoint-p2"} {
			text, err := os.ReadFile(filepath.Join(s.Manifests(), name+".yaml"))
			s.must(err)
			good[name] = string(text)
		}
		s.must(s.WriteManifest("endpoint-p1", strings.Replace(good["endpoint-p1"], `"02:00:00:00:00:01"`, `"02:00:00:00:00:0g"`, 1)))
		s.must(s.WriteManifest("endpoint-p2", "kind: ["))
		s.told(s.n1, "endpoint-p1.yaml", "spec.mac")
		s.told(s.n1, "endpoint-p2.yaml", "fix the YAML")
		s.carries()
		for name, text := range good {
			s.must(s.WriteManifest(name, text))
			s.repaired(s.n1, name+".yaml")
		}
	})
	t.Run("a missing directory deletes no objects", func(t *testing.T) {
		s := *s
		s.t = t
		away := s.Manifests() + "-away"
		s.must(os.Rename(s.Manifests(), away))
		s.told(s.n1, s.Manifests(), "create the directory", "objects read before remain in effect")
		if got := s.status(s.n1).Findings.WithCode(finding.ManifestUnreadable); len(got) != 1 {
			t.Errorf("want one finding for the directory, and none for its files: %q", got)
		}
		s.carries()
		s.must(os.Rename(away, s.Manifests()))
		s.repaired(s.n1, "objects read before remain in effect")
	})
	s.reachAll()
	s.books()
}

// A restart and a takeover change nothing while files have typos, and the policy in one of them stays in effect.
func TestARestartWithATypoChangesNothing(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	const policy = `apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata:
  name: closed
  annotations: {k8s.v1.cni.cncf.io/policy-for: red}
spec:
  podSelector: {matchLabels: {app: db}}
`
	endpoint, err := os.ReadFile(filepath.Join(s.Manifests(), "endpoint-p2.yaml"))
	s.must(err)
	s.must(s.WriteManifest("endpoint-p2", string(endpoint)+"  podLabels: {app: db}\n"))
	s.must(s.WriteManifest("policy", policy))
	want := slices.Concat(trials(s.a1, s.a2, outcome{}), trials(s.a1, s.b1, outcome{arrived: true, answered: true}))
	round := 0
	forwards := func(when string) {
		t.Helper()
		testkit.Eventually(t, when, func() error {
			round++
			return s.run(round, want, time.Second)
		})
	}
	forwards("with the policy")
	s.must(s.WriteManifest("policy", strings.Replace(policy, "  annotations", " annotations", 1)))
	s.must(s.WriteManifest("new", " "+manifest("Network", "blue", "{id: 7}")))
	reported := func() error { return cmp.Or(s.shown(s.n1, "policy.yaml"), s.shown(s.n1, "new.yaml")) }
	testkit.Eventually(t, "the typos are reported", reported)

	s.must(s.n1.Kill())
	s.must(s.n1.Start(s.ctx))
	s.ready()
	forwards("after a restart")
	s.must(s.n1.TakeOver(s.ctx))
	s.ready()
	forwards("after a takeover")
	out, err := s.n1.Run(s.ctx, picot, "status", "--run-dir", s.n1.RunDir())
	if missing := holds(testkit.Unwrap(out), []string{"policy.yaml", "line 5: "}); err == nil || missing != nil {
		t.Errorf("picot status must fail and name the line: %v, %v", err, missing)
	}
}

// No frame is lost when a manifest is truncated and rewritten in place, because the agent delays the deletions until
// the objects are back. The test reads the drop counters of the agent and the XDP program, because ping would also
// count the frames that a busy machine loses.
func TestManifestWrittenInPlaceLosesNoFrame(t *testing.T) {
	t.Parallel()
	// The agent waits a minute before it applies a deletion, which is longer than any delay on a busy machine.
	long := lab.NodeOptions{Args: []string{"--deletion-hold", "1m"}}
	s := newSite(t, defaults, long, long)
	s.reachAll()
	floods := s.floodAll()
	samples, carriers := s.samples(s.Nodes()...), s.carrierChanges()
	for _, name := range []string{"network-red", "endpoint-p1", "node-node1"} {
		before := s.status(s.n1).Snapshot
		file := filepath.Join(s.Manifests(), name+".yaml")
		good, err := os.ReadFile(file)
		s.must(err)
		s.must(os.Truncate(file, 0)) // a shell also truncates a file before it redirects output to it
		s.told(s.n1, "deleted", name+".yaml shrank while it was being written")
		for _, f := range floods {
			f.flows()
		}
		if name == "endpoint-p1" { // the empty file must not count as its last accepted content
			s.must(os.WriteFile(file, []byte("kind: ["), 0o600))
			s.repaired(s.n1, "shrank while it was being written")
		}
		s.must(os.WriteFile(file, good, 0o600)) // this rewrites the file in place, with the same inode
		s.repaired(s.n1, "shrank while it was being written")
		if after := s.status(s.n1).Snapshot; after != before {
			t.Errorf("%s: snapshot %d, was %d: something was removed", name, after, before)
		}
	}
	if lost := s.lost(samples); len(lost) > 0 {
		t.Errorf("frames were lost:\n%s", strings.Join(lost, "\n"))
	}
	if now := s.carrierChanges(); now != carriers {
		t.Errorf("carrier changes of the pods' devices: %s, were %s: a port was down", now, carriers)
	}
	for _, f := range floods {
		if sent, answered := f.stop(); answered == 0 {
			t.Errorf("flood %s: none of %d requests was answered", f.name, sent)
		}
	}
	if text := s.n1.Log(); strings.Contains(text, "delayed deletions applied") {
		t.Errorf("node1 applied the delayed deletions:\n%s", tailOf(text, 40))
	}
	s.books()
}

var (
	// losses matches the counters of undelivered frames: those of the XDP program, and all drop reasons of the agent.
	losses = regexp.MustCompile(`\.xdp\.(droppedEmpty|errors)$|\.ports\..*\.xdp\.passed$|\.drops\.`)
	// otherLosses matches the drops at full queues, which occur when a worker or receiver gets no CPU time.
	otherLosses = regexp.MustCompile(`\.drops\.(queue_delay|tx_ring_full|receiver_backlog|uplink_backlog|no_free_frame|handoff_ring_full)$`)
)

// lost lists the loss counters that have changed since the given samples. It leaves out the counters that also rise
// merely because the machine is busy.
func (s *site) lost(before map[*lab.Node]lab.Sample) (list []string) {
	s.t.Helper()
	for n, now := range s.samples(slices.Collect(maps.Keys(before))...) {
		old := s.flat(before[n])
		for path, v := range s.flat(now) {
			if v != old[path] && losses.MatchString(path) && !otherLosses.MatchString(path) {
				list = append(list, fmt.Sprintf("%s%s: %v, was %v", n.Name, path, v, old[path]))
			}
		}
	}
	return list
}

var carrierChanges = regexp.MustCompile(`"carrier_changes":\d+`)

// carrierChanges returns, as text, the number of carrier changes of each pod's device. The text changes if a port goes
// down.
func (s *site) carrierChanges() string {
	s.t.Helper()
	var all []string
	for _, p := range s.Pods() {
		all = append(all, p.Name+" "+carrierChanges.FindString(s.ip(p.Netns(), "-s -s -j link show "+lab.PodDevice)))
	}
	return strings.Join(all, ", ")
}

// The agent reports a workload device that has a foreign XDP program, and leaves that program attached.
func TestForeignProgramOnWorkloadDevice(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	plantForeign(t, s, "theirs")
	s.must(s.WriteManifest("theirs", manifest("NetworkEndpoint", "x", `{nodeName: node1, network: red, mac: "02:00:00:00:00:99", interface: theirs}`)))
	s.told(s.n1, "NetworkEndpoint default/x", "theirs.yaml:1: interface theirs: ", "foreign XDP program", "remove the pin of its link")
	if out := s.ip(s.n1.Netns(), "link show theirs"); !strings.Contains(out, "prog/xdp") {
		t.Errorf("the foreign XDP program is gone: %s", out)
	}
	if st := s.status(s.n1); st.Ready {
		t.Error("the agent is ready, although one of its ports is not attached")
	}
	s.carries()
	s.must(s.RemoveManifest("theirs"))
	s.repaired(s.n1, "foreign XDP program")
	s.at(s.n1, "ready again", func(st status.Status) error {
		if !st.Ready {
			return fmt.Errorf("%v", st.Findings)
		}
		return nil
	})
	s.reachAll()
	s.books()
}
