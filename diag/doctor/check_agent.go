// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"strings"

	"picot.dev/picot/internal/finding"
)

func agentChecks(c *Config, f *Facts) []Check {
	a, g := subject{"agent", ""}, &f.Agent
	if g.Denied {
		return []Check{a.skipped("runs", g.Err)}
	}
	if c.Silent != nil && !g.Runs {
		return []Check{
			a.fail("runs", "read its log and run doctor again; restart the agent if it hangs", "process %d is the agent of this network namespace: %v", c.Living.PID, c.Silent),
			a.none("leftovers", "an agent runs"),
		}
	}
	if g.elsewhere() {
		return []Check{
			a.warn("runs", "give doctor the agent's --run-dir: without it the checks assume that no agent runs", "an agent of node %s is running, but does not answer at %s", c.Node, c.RunDir),
			a.none("leftovers", "an agent runs"),
		}
	}
	if !g.Runs {
		return append([]Check{a.none("runs", "%v", g.Err)}, leftoverCheck(a, f))
	}
	if g.Err != nil {
		return []Check{a.fail("answers", "read its log and restart the agent", "%v", g.Err)}
	}
	out := []Check{buildCheck(a, g), nodeCheck(a, c, g)}
	if len(c.Corrected) > 0 {
		out = append(out, a.warn("settings", "give doctor the same value as the running agent, or none", "%s: differs from the agent of this network namespace (%s), whose value is used", strings.Join(c.Corrected, ", "), c.Living))
	}
	s := &g.Status
	if !s.Ready {
		out = append(out, a.fail("ready", "fix what it waits for; picot show status shows progress", "not ready, waits for: %s", cmp.Or(strings.Join(s.Findings.Only(finding.Unready).Strings(), "; "), "unknown")))
	} else {
		out = append(out, a.ok("ready", "ready, %d ports, %d uplinks, %d nodes", len(s.Ports), len(s.Uplinks), len(s.Nodes)))
	}
	if s.GatewayReady != nil && !*s.GatewayReady {
		out = append(out, a.fail("gateway", "run picot show gateway to see which database or bridge is missing", "the OVN gateway is not ready"))
	}
	for _, p := range s.Findings.Only(finding.Problem).Strings() {
		out = append(out, a.warn("problem", "follow the text; picot show status shows whether the problem is gone", "%s", p))
	}
	if c.ownerUnknown(f) {
		return append(out, a.none("leftovers", "the pins in %s do not belong to the agent at %s", c.PinDir(), c.RunDir))
	}
	return append(out, leftoverCheck(a, f))
}

func nodeCheck(a subject, c *Config, g *Agent) Check {
	if g.Status.Node != c.Node {
		return a.fail("node", "give doctor the agent's --node-name and --run-dir", "the agent at %s is node %s, not %s", c.RunDir, g.Status.Node, c.Node)
	}
	return a.ok("node", "%s", g.Status.Node)
}

func buildCheck(a subject, g *Agent) Check {
	switch {
	case g.Build == "":
		return a.warn("build", "run picot doctor as root, in the PID namespace of the agent", skippedFormat, errNoBuild)
	case g.SameBuild:
		return a.ok("build", "%s, the same as this binary, process %d", g.Build, g.PID)
	}
	return a.warn("build", "start the agent of this build to upgrade: it takes over without losing a frame", "process %d runs another build: %s", g.PID, g.Build)
}

func leftoverCheck(a subject, f *Facts) Check {
	g := &f.Agent
	switch {
	case g.LeftErr != nil && f.Host.Capabilities != nil:
		return a.withoutRights("leftovers", g.LeftErr)
	case g.LeftErr != nil:
		return a.skipped("leftovers", g.LeftErr)
	case len(g.Leftovers) == 0:
		return a.ok("leftovers", "none")
	case g.Runs:
		return a.warn("leftovers", "wait for the agent's --sweep-grace, after which it removes them; otherwise stop it and run picot cleanup", "not used by the agent: %s", strings.Join(g.Leftovers, "; "))
	}
	return a.warn("leftovers", "start the agent, which reuses what it needs, or run picot cleanup", "left by an agent that does not run: %s", strings.Join(g.Leftovers, "; "))
}
