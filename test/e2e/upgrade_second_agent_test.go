// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// A new agent refuses to take over if its network namespace or BPF filesystem differs from the running agent's. The new
// agent prints the difference and the remedy, and exits. The running agent keeps forwarding, even if the new settings
// would need a cold start (an upgrade that opens new sockets).
func TestUpgradeFromElsewhereIsRefused(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	s.reachAll()
	before, pid := ids(s.pins(s.n1)), s.n1.PID()
	same := s.n1.Args()
	with := func(flag, value string) []string {
		args := slices.Clone(same)
		args[slices.Index(args, flag)+1] = value
		return args
	}
	for _, c := range []struct {
		name string
		node *lab.Node
		args []string
		want string
	}{
		{"another network namespace", s.n2, same, "network namespace: the new agent's is net:["},
		{"another network namespace, and settings that need a cold start", s.n2, with("--workers", s.otherWorkers()), "hostNetwork: true"},
		{"another network namespace, and other pins", s.n2, with("--bpffs", testnet.BPFFS(t)), "hostNetwork: true"},
		{"another bpffs", s.n1, with("--bpffs", testnet.BPFFS(t)), "pin directory: the new agent's is inode"},
		{"another bpffs, and settings that need a cold start", s.n1, slices.Concat(with("--bpffs", testnet.BPFFS(t)), []string{"--max-ports", "17"}), "--bpffs"},
	} {
		t.Run(c.name, func(t *testing.T) {
			cmd := c.node.Command(testkit.Context(t), picot, slices.Concat(c.args, []string{"--takeover=always"})...)
			text, err := cmd.CombinedOutput()
			out := string(text)
			if err == nil || !strings.Contains(out, c.want) || !strings.Contains(out, "the running agent, which keeps forwarding") {
				t.Errorf("the new agent ended with %v, want a refusal that gives the reason:\n%s", err, out)
			}
			if strings.Count(out, "picot: ") != 1 || strings.Contains(out, "cold start") {
				t.Errorf("want exactly one error message and no cold start, got:\n%s", out)
			}
			if s.n1.PID() != pid {
				t.Fatalf("the agent's process ID is %d, want %d as before", s.n1.PID(), pid)
			}
			s.reachAll()
		})
	}
	if after := ids(s.pins(s.n1)); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("link and program IDs: %v, want %v as before", after, before)
	}
	s.books()
	s.must(s.n1.TakeOver(s.ctx)) // a new agent with the right namespace and bpffs can still take over
	s.ready()
	s.reachAll()
}

// A second agent refuses to start in a network namespace where an agent already runs, even with its own node name and
// directories. The two agents would overwrite each other's routes and rules. The error identifies the running agent.
func TestSecondAgentOfANetworkNamespaceIsRefused(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	s.reachAll()
	args := slices.Clone(s.n1.Args())
	for flag, value := range map[string]string{"--node-name": "other", "--bpffs": testnet.BPFFS(t), "--run-dir": t.TempDir()} {
		args[slices.Index(args, flag)+1] = value
	}
	cmd := s.n1.Command(testkit.Context(t), picot, args...)
	out, err := cmd.CombinedOutput()
	if err == nil || !strings.Contains(string(out), "this network namespace already has an agent: node node1, process") {
		t.Errorf("the new agent ended with %v, want a refusal that gives the reason:\n%s", err, out)
	}
	s.reachAll()
	s.books()
}
