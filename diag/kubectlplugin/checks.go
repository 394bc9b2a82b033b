// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"cmp"
	"context"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// check is the result of one check of the connectivity test.
type check struct {
	from, to string // the names of the node that sends the test traffic and of the node that receives it
	family   string
	name     string
	detail   string // the value that the check measured, such as a round-trip time
	problem  string // the reason why the check failed; empty if the check succeeded
	causes   []model.Fault
	// transport is the transport that the sender's agent used for the other node, or empty if it is unknown or
	// if both pods are on one node.
	transport string
}

// run arranges the test pods of the tested network in a ring, and makes each pod check that it can reach the
// next pod.
func (t *connectivity) run(ctx context.Context) []check {
	var ring []*testPod
	var other *testPod
	for _, p := range t.pods {
		if p.name == "other" {
			other = p
		} else {
			ring = append(ring, p)
		}
	}
	t.probesBy = time.Now().Add(probesWithin)
	results := make([][]check, len(ring))
	var g errgroup.Group
	g.SetLimit(8)
	for i, from := range ring {
		g.Go(func() error {
			results[i] = t.between(ctx, from, ring[(i+1)%len(ring)], other)
			return nil
		})
	}
	_ = g.Wait() // each check holds its own problem
	checks := slices.Concat(results...)
	if other != nil && other.problem != "" {
		checks = append(checks, check{from: other.node, to: other.node, name: "start",
			problem: "isolation was not checked: " + other.problem, causes: t.onNode(ctx, other.node)})
	}
	return append(checks, t.conflicts(ctx)...)
}

// conflicts returns a failed check for each endpoint of the tested network that has a duplicate MAC or IP
// address. The test pods get unused addresses, so their traffic would not reveal such conflicts.
func (t *connectivity) conflicts(ctx context.Context) (checks []check) {
	if t.network == "" {
		return nil
	}
	all, err := t.api.Endpoints("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return []check{{name: "addresses", problem: "they were not checked", causes: causedBy(fmt.Errorf("list NetworkEndpoints: %w", err))}}
	}
	for _, e := range all.Items {
		c := meta.FindStatusCondition(e.Status.Conditions, v1alpha1.ConditionConflict)
		if string(e.Spec.Network) == t.network && c != nil && c.Status == metav1.ConditionTrue {
			checks = append(checks, check{name: "addresses", causes: []model.Fault{{Cause: c.Message}},
				problem: fmt.Sprintf("NetworkEndpoint %s/%s has a duplicate address", e.Namespace, e.Name)})
		}
	}
	return checks
}

// between checks that one test pod can reach another. The first test pod must also fail to reach the pod
// other, which is in a different network.
func (t *connectivity) between(ctx context.Context, from, to, other *testPod) (checks []check) {
	if from.problem != "" {
		return []check{{from: from.node, to: from.node, name: "start", problem: from.problem, causes: t.onNode(ctx, from.node)}}
	}
	if to.problem != "" {
		// Skip a target pod that is not ready. Every test pod also takes a turn as the sender, and its
		// problem is reported then.
		return nil
	}
	args := []string{"reach"}
	for _, a := range to.endpoint.Spec.Addresses {
		args = append(args, string(a))
	}
	if other != nil && from.name == "pod-0" && other.problem == "" {
		for _, a := range other.endpoint.Spec.Addresses {
			args = append(args, "--isolated="+string(a))
		}
	}
	t.progress("checking %s to %s ...", from.node, to.node)
	var results []status.Reach
	out, err := t.cluster.run(ctx, agent{node: from.node, namespace: t.name, pod: from.name}, args...)
	if err == nil {
		err = json.Unmarshal(out, &results)
	}
	if err != nil {
		return []check{{from: from.node, to: to.node, name: "start", problem: err.Error(), causes: t.onNode(ctx, from.node)}}
	}
	if i := slices.IndexFunc(results, func(r status.Reach) bool { return r.Error != "" }); i >= 0 {
		t.progress("%s to %s: %s of %s failed: %s; looking for the cause ...", from.node, to.node, results[i].Check, results[i].Address, results[i].Error)
	} else {
		t.progress("%s to %s: ok", from.node, to.node)
	}
	transport := t.transport(ctx, from.node, to.node)
	for _, r := range results {
		c := check{from: from.node, to: to.node, family: familyName(r.Address), name: r.Check, detail: r.Detail, problem: r.Error, transport: transport}
		switch {
		case r.Check == status.IsolationCheck:
			c.to = other.node
			c.transport = ""
			if r.Error != "" {
				const remedy = "check their IDs with kubectl get pnet, and report it with kubectl picot sysdump"
				c.causes = []model.Fault{{Cause: "two networks are not kept apart, or the pod cannot send", Remedy: remedy}}
			}
		case r.Error != "":
			c.causes = t.why(ctx, from, to, r)
		}
		checks = append(checks, c)
	}
	return checks
}

func familyName(a netip.Addr) string {
	if a.Is4() {
		return "IPv4"
	}
	return "IPv6"
}

// transport returns the transport of the agent on one node, or "" if the other node is the same.
func (t *connectivity) transport(ctx context.Context, from, to string) string {
	if from == to {
		return ""
	}
	s, _ := t.statusOf(ctx, from) // the test's result does not depend on the agent's answer
	return s.Transport
}

// probesWithin is the maximum time that the agents' periodic probes need to detect an unreachable node.
const probesWithin = 20 * time.Second

// why returns the likely cause of a failed connectivity check. It combines traces of the test
// packet and its reply, the results of the agents' probes, and the agents' drop counters.
func (t *connectivity) why(ctx context.Context, from, to *testPod, r status.Reach) []model.Fault {
	var extra []string
	switch r.Check {
	case "tcp", "udp":
		extra = []string{"--proto", r.Check, "--dport", fmt.Sprint(status.EchoPort)}
	case "mtu":
		extra = []string{"--size", r.Detail}
	}
	for {
		there, err := t.follow(ctx, from.endpoint, r.Address.String(), extra...)
		if err != nil {
			return causedBy(err)
		}
		j := t.journeyOf(ctx, from.endpoint, there)
		found := len(j.causes()) > 0
		if !found && r.Lossy && from.node != to.node {
			return []model.Fault{{
				Cause:  "both nodes forward such packets, so the underlay loses some, or an agent gets too little CPU time",
				Remedy: "kubectl picot status lists the agents' drops",
			}}
		}
		// The agents' periodic probes may not have detected a fault between two nodes yet, so repeat the trace.
		if found || from.node == to.node || time.Now().After(t.probesBy) {
			result := j.result()
			causes := result.answer
			for _, line := range result.drops {
				causes = append(causes, model.Fault{Cause: line})
			}
			for _, p := range slices.Concat(t.onNode(ctx, from.node), t.onNode(ctx, to.node)) {
				causes = appendUnique(causes, p)
			}
			return causes
		}
		if err := sleep(ctx, pollEvery); err != nil {
			return causedBy(err)
		}
	}
}

// knownFaults returns a failed check for each agent on a tested node that does not answer, is not ready, or
// cannot reach another tested node. It finds these faults in the agents' status, without any test pods. From
// that status it also chooses the MTU of the test's Networks. lossy has the checks that fail because the underlay
// loses a share of the packets between tested nodes.
func (t *connectivity) knownFaults(ctx context.Context, tested *cluster) (checks, lossy []check) {
	t.progress("asking the agents ...")
	var losses collected
	for _, a := range tested.everywhere(ctx, "show", "status", "-o", "json") {
		fail := func(to, problem string, causes ...model.Fault) {
			checks = append(checks, check{from: a.node, to: to, name: "agent", problem: problem, causes: ofAgent(a.node, causes...)})
		}
		var s status.Status
		if err := a.decode(&s); err != nil {
			fail("", "it does not answer", cli.AsFault(err))
			continue
		}
		t.fitMTU(s.Nodes)
		if !s.Ready {
			fail("", "it is not ready", asProblems(s.Findings.Only(finding.Unready))...)
		}
		for _, n := range s.Nodes {
			if s.Ready && n.Error != "" && slices.Contains(t.nodes, n.Node) {
				fail(n.Node, "its packets do not reach "+n.Node, n.ErrorDetail.Fault())
			}
		}
		losses.add(a.node, lossesAmong(t.nodes, &s)...)
	}
	return checks, lossChecks(&losses)
}

// lossesAmong returns an agent's findings about lossy paths to the given nodes.
func lossesAmong(nodes []string, s *status.Status) finding.List {
	if !slices.ContainsFunc(s.Nodes, func(n status.Node) bool { return n.Lossy && slices.Contains(nodes, n.Node) }) {
		return nil
	}
	return slices.DeleteFunc(s.Findings.WithCode(finding.PathLossy), func(f finding.Finding) bool { return !slices.Contains(nodes, f.Object.Name) })
}

// lossChecks returns one failed check for each fault, however many agents report it.
func lossChecks(losses *collected) (checks []check) {
	for _, x := range losses.sorted() {
		checks = append(checks, check{from: x.Object.Name, name: "underlay", problem: "it loses packets", causes: asProblems(finding.List{x.Finding})})
	}
	return checks
}

// onNode returns the problems that a node's agent reports.
func (t *connectivity) onNode(ctx context.Context, node string) []model.Fault {
	s, err := t.statusOf(ctx, node)
	if err != nil {
		return ofAgent(node, cli.AsFault(err))
	}
	return ofAgent(node, asProblems(s.Findings.AtLeast(finding.Problem))...)
}

// ofAgent returns the problems with the name of the agent that has them.
func ofAgent(node string, problems ...model.Fault) (all []model.Fault) {
	for _, p := range problems {
		p.Cause = "agent on " + node + ": " + p.Cause
		all = append(all, p)
	}
	return all
}

func asProblems(list finding.List) (all []model.Fault) {
	for _, f := range list {
		all = append(all, cli.FaultOf(f))
	}
	return all
}

func causedBy(err error) []model.Fault { return []model.Fault{cli.AsFault(err)} }

func oneLineEach(problems []model.Fault) (lines []string) {
	for _, p := range problems {
		lines = append(lines, p.Error())
	}
	return lines
}

// printChecks prints a row for each pair of nodes and address family, followed by the failures. Failures that
// share a row and a cause are printed together.
func printChecks(out io.Writer, checks []check) error {
	names := []string{"ping", "tcp", "udp", "mtu", "isolation", "transport"}
	w := cli.NewTable(out)
	if slices.ContainsFunc(checks, func(c check) bool { return c.family != "" }) {
		fmt.Fprintf(w, "FROM\tTO\tFAMILY\t%s\n", strings.ToUpper(strings.Join(names, "\t")))
	}
	type failure struct {
		check
		names, problems []string
	}
	var failures []*failure
	failed := 0
	rows, cells := []string{}, map[string]map[string]string{}
	for _, c := range checks {
		if c.problem != "" {
			failed++
			i := slices.IndexFunc(failures, func(f *failure) bool {
				return f.from == c.from && f.to == c.to && f.family == c.family && slices.Equal(f.causes, c.causes)
			})
			if i < 0 {
				i = len(failures)
				failures = append(failures, &failure{check: c})
			}
			f := failures[i]
			f.names = appendUnique(f.names, c.name)
			f.problems = appendUnique(f.problems, c.problem)
		}
		if c.family == "" {
			continue
		}
		row := c.from + "\t" + c.to + "\t" + c.family
		if cells[row] == nil {
			rows = append(rows, row)
			cells[row] = map[string]string{}
		}
		cells[row][c.name], cells[row]["transport"] = cmp.Or(c.detail, "ok"), cmp.Or(c.transport, cells[row]["transport"])
		if c.problem != "" {
			cells[row][c.name] = "FAIL"
		}
	}
	for _, row := range rows {
		fmt.Fprint(w, row)
		for _, name := range names {
			cli.Rowf(w, "\t%s", cmp.Or(cells[row][name], "-"))
		}
		fmt.Fprintln(w)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	for _, f := range failures {
		f.name = strings.Join(f.names, ", ")
		fmt.Fprintf(out, "\nFAIL %s\n", f.title())
		for _, text := range f.problems {
			fmt.Fprint(out, cli.FormatFault("  ", model.Fault{Cause: text}))
		}
		if len(f.causes) == 0 {
			fmt.Fprintln(out, "  cause: see above; the agent of that node reports no problem")
		}
		for _, p := range f.causes {
			fmt.Fprint(out, cli.FormatFault("  cause: ", p))
		}
	}
	fmt.Fprintf(out, "\n%d checks, %d failed\n", len(checks), failed)
	if failed > 0 {
		return ErrReported
	}
	return nil
}

// appendUnique appends s to list unless list already contains s.
func appendUnique[T comparable](list []T, s T) []T {
	if slices.Contains(list, s) {
		return list
	}
	return append(list, s)
}

func (c *check) title() string {
	switch c.name {
	case "start":
		return "start of the pod on " + c.from
	case "agent":
		return "agent on " + c.from
	case "underlay":
		return "underlay at " + c.from
	case "addresses":
		return "addresses of the network"
	}
	return fmt.Sprintf("%s from %s to %s, %s", c.name, c.from, c.to, c.family)
}

// junitSuite is the root element of a JUnit report.
type junitSuite struct {
	XMLName  xml.Name    `xml:"testsuite"`
	Name     string      `xml:"name,attr"`
	Tests    int         `xml:"tests,attr"`
	Failures int         `xml:"failures,attr"`
	Cases    []junitCase `xml:"testcase"`
}

type junitCase struct {
	Class   string        `xml:"classname,attr"`
	Name    string        `xml:"name,attr"`
	Failure *junitFailure `xml:"failure,omitempty"`
}

type junitFailure struct {
	Message string `xml:"message,attr"`
	Text    string `xml:",chardata"`
}

// writeJUnit writes the checks to a file as JUnit XML for CI systems.
func writeJUnit(file string, checks []check) error {
	suite := junitSuite{Name: "kubectl picot connectivity test", Tests: len(checks)}
	for _, c := range checks {
		x := junitCase{Class: "picot.connectivity", Name: c.title()}
		if c.problem != "" {
			suite.Failures++
			x.Failure = &junitFailure{Message: c.problem, Text: strings.Join(oneLineEach(c.causes), "\n")}
		}
		suite.Cases = append(suite.Cases, x)
	}
	body, err := xml.MarshalIndent(suite, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(file, append([]byte(xml.Header), body...), 0o644)
}
