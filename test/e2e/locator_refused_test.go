// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// reports waits until a node's agent has a problem with this text, and returns the agent's status.
func (s *site) reports(n *lab.Node, text string) status.Status {
	s.t.Helper()
	got, err := n.WaitStatus(testkit.Context(s.t), func(x status.Status) error {
		if !slices.ContainsFunc(x.Findings.AtLeast(finding.Problem).Strings(), func(p string) bool { return strings.Contains(p, text) }) {
			return fmt.Errorf("problems %q, want %q", x.Findings.AtLeast(finding.Problem).Strings(), text)
		}
		return nil
	})
	s.must(err)
	return got
}

// An agent refuses a locator that covers a node's address. An error in another node's SRv6Node does not make the
// agent unready.
func TestLocatorDoesNotCoverTheHosts(t *testing.T) {
	t.Parallel()
	s := newSite(t, overNative)
	s.answered("at first")
	write := func(name, locator string, nextHop any) {
		s.must(s.WriteManifest("node-"+name, fmt.Sprintf(
			"apiVersion: picot.dev/v1alpha1\nkind: SRv6Node\nmetadata: {name: %s}\nspec: {locator: %q, nextHop: %q}\n", name, locator, nextHop)))
	}
	run := func(n *lab.Node, command string) {
		t.Helper()
		_, err := n.Run(s.ctx, "sh", "-c", command)
		s.must(err)
	}
	hostsReach := func(address any) {
		t.Helper()
		run(s.n1, fmt.Sprint("ping -c1 -w60 ", address))
	}

	// When node2's locator is changed to a prefix that covers node2's address, both nodes keep using the previous
	// locator.
	write(s.n2.Name, "2001:db8:f::/64", s.n2.Address)
	for _, n := range []*lab.Node{s.n1, s.n2} {
		s.reports(n, "locator 2001:db8:f::/64 is refused on node "+n.Name+", because it covers the node's address")
	}
	hostsReach(s.n2.Address)
	s.answered("with a refused locator")

	// If an agent starts while its node's locator is refused, the agent has no locator. It removes the XDP program for
	// the previous locator.
	s.must(s.n2.Kill())
	s.must(s.n2.Start(s.ctx))
	if got := s.reports(s.n2, "is refused"); got.Ready || got.Locator != "" {
		t.Errorf("ready %t with locator %q", got.Ready, got.Locator)
	}
	hostsReach(s.n2.Address)
	write(s.n2.Name, s.n2.Locator.String(), s.n2.Address)
	s.answered("after the correction")

	// If another node's next hop is not on a local link, the agent reports a problem and stays ready.
	write("third", "2001:db8:0:3::/64", "2001:db8:dead::1")
	if got := s.reports(s.n1, "spec.nextHop 2001:db8:dead::1 is not on a link of this node"); !got.Ready {
		t.Errorf("not ready: %q", got.Findings)
	}

	// An agent also reports a problem if its node later gets an address inside a locator. The locator may belong to
	// that node or to another node.
	run(s.n1, "ip addr add 2001:db8:0:2::1/64 dev up0 nodad")
	run(s.n2, "ip addr add 2001:db8:0:2::2/64 dev up0 nodad")
	s.reports(s.n1, "it covers the node's address 2001:db8:0:2::")
	s.reports(s.n2, "it covers the node's address 2001:db8:0:2::")
	hostsReach("2001:db8:0:2::2")
	run(s.n1, "ip addr del 2001:db8:0:2::1/64 dev up0")
	run(s.n2, "ip addr del 2001:db8:0:2::2/64 dev up0")
	s.answered("after the addresses are gone")
}
