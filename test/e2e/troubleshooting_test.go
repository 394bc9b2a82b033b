// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

const troubleshooting = "../../docs/guides/troubleshooting.md"

// part matches a section heading of docs/guides/troubleshooting.md, or a console block with commands and their output.
var part = regexp.MustCompile("(?m)^## (.+)$|(?ms)^```console\n(.*?)^```$")

// varies matches the output that differs between runs: numbers, MACs, durations and the spaces between columns.
var varies = regexp.MustCompile(`([0-9a-f]{2}:){5}[0-9a-f]{2}|\b0x[0-9a-f]+\b|\b[0-9.]+(µs|ms|s)\b|\b\d+\b| +`)

// The commands in docs/guides/troubleshooting.md print the output that the page shows. For each section, the test first
// creates the fault that the section describes. PICOT_UPDATE=1 rewrites the page with the actual output.
func TestTroubleshootingPage(t *testing.T) {
	t.Parallel()
	d := &duo{Lab: newLab(t, overNative), t: t}
	testkit.Must(t, d.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, privateIsApart))
	for i, n := range []**lab.Node{&d.n1, &d.n2} {
		var err error
		*n, err = d.AddNode(lab.NodeOptions{Name: fmt.Sprintf("node%d", i+1)})
		testkit.Must(t, err)
	}
	for i, p := range []**lab.Pod{&d.a, &d.b, &d.c} {
		var err error
		*p, err = d.AddPod(lab.PodOptions{
			Name: []string{"web", "db", "private"}[i], Node: []*lab.Node{d.n1, d.n2, d.n2}[i], Network: "red", Labels: map[string]string{"group": []string{"open", "open", "private"}[i]},
			MAC: fmt.Sprintf("02:00:00:00:00:0%d", i+1), Addresses: []string{fmt.Sprintf("10.0.0.1%d", i+1), fmt.Sprintf("fd00:10::1%d", i+1)},
		})
		testkit.Must(t, err)
	}
	for _, n := range d.Nodes() {
		testkit.Must(t, n.Start(testkit.Context(t)))
	}
	testkit.Must(t, d.n1.WaitReady(testkit.Context(t), 1))
	testkit.Must(t, d.n2.WaitReady(testkit.Context(t), 2))

	_, err := d.n1.WaitStatus(testkit.Context(t), func(s status.Status) error {
		if s.Nodes[0].Answered == 0 {
			return errNone
		}
		return nil
	})
	testkit.Must(t, err)

	router := "nsenter --net=" + d.UnderlayNetns() + " "
	pod := "nsenter --net=" + d.a.Netns() + " "
	faults := map[string]struct{ plant, repair, problem string }{
		"What happened to my traffic?":     {}, // its commands need a cluster: see test/e2ecluster
		"A pod does not reach another one": {},
		"Nothing arrives from or at another node": {router + "ip -6 route del " + d.n2.Locator.String(),
			router + fmt.Sprintf("ip -6 route add %s via %s", d.n2.Locator, d.n2.Address), "has no route to its locator"},
		"Short packets arrive, long ones do not": {router + "ip link set " + d.n2.RouterIf + " mtu 1400", router + "ip link set " + d.n2.RouterIf + " mtu 1500", "a path MTU of 1400"},
		"A pod has no connection at all":         {"ip link set v-web down", "ip link set v-web up", "is set down"},
		"Frames are dropped":                     {pod + "ip neigh replace 10.0.0.99 lladdr 02:00:00:00:00:99 dev eth0; " + pod + "ping -c 20 -i 0.01 -W 1 10.0.0.99 || true", "true", ""},
		"The agent does not get ready": {router + "ip link set " + d.n1.RouterIf + " down",
			router + fmt.Sprintf("sh -ec 'ip link set %[1]s up; ip addr replace %[2]s/64 dev %[1]s nodad; ip -6 route replace %[3]s via %[4]s'", d.n1.RouterIf, d.n1.Router, d.n1.Locator, d.n1.Address), "up0: the uplink has no carrier"},
	}
	on := func(script string) {
		t.Helper()
		if out, err := d.n1.Run(testkit.Context(t), "sh", "-ec", script); err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
	}
	reports := func(problem string) {
		t.Helper()
		_, err := d.n1.WaitStatus(testkit.Context(t), func(s status.Status) error {
			all := strings.Join(s.Findings.AtLeast(finding.Problem).Strings(), "\n")
			if (all == "") != (problem == "") || !strings.Contains(all, problem) {
				return fmt.Errorf("want %q: %s", problem, all)
			}
			return nil
		})
		testkit.Must(t, err)
	}
	page, err := os.ReadFile(troubleshooting)
	testkit.Must(t, err)
	section, repair := "", "true"
	next := func(title string) {
		on(repair)
		reports("")
		f, ok := faults[title]
		if !ok && title != "" {
			t.Fatalf("no fault is known for the section %q", title)
		}
		delete(faults, title)
		section, repair = title, "true"
		if f.plant != "" {
			on(f.plant)
			reports(f.problem)
			repair = f.repair
		}
	}
	written := part.ReplaceAllStringFunc(string(page), func(text string) string {
		if title, ok := strings.CutPrefix(text, "## "); ok {
			next(title)
			return text
		}
		var printed string
		// A counter can lag behind the fault, and late probes add a finding for a moment.
		testkit.Eventually(t, section, func() error {
			printed = ""
			for line := range strings.Lines(text) {
				if command, ok := strings.CutPrefix(line, "$ "); ok {
					args := append(strings.Fields(command)[1:], "--run-dir", d.n1.RunDir())
					out, err := d.n1.Run(testkit.Context(t), picot, args...)
					if err != nil {
						return fmt.Errorf("%s: %w", command, err)
					}
					printed += line + trailing.ReplaceAllString(out, "")
				}
			}
			printed = "```console\n" + printed + "```"
			plain := func(s string) string { return varies.ReplaceAllString(s, " ") }
			if os.Getenv("PICOT_UPDATE") == "" && plain(printed) != plain(text) {
				return fmt.Errorf("the page has\n%s\nbut the commands print\n%s", text, printed)
			}
			return nil
		})
		return printed
	})
	next("")
	if len(faults) > 0 {
		t.Errorf("the page has no section for %v", faults)
	}
	if os.Getenv("PICOT_UPDATE") != "" {
		testkit.Must(t, os.WriteFile(troubleshooting, []byte(written), 0o644))
	}
}

var trailing = regexp.MustCompile(`(?m) +$`)
