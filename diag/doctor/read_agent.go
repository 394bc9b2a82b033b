// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/xsk/xdp"
)

// agentTimeout is how long doctor waits for the agent's answer. An agent whose event loop hangs answers with
// an error after five seconds, so the timeout must be longer than that.
const agentTimeout = 7 * time.Second

// readAgent queries the agent through the control socket in the run directory.
func readAgent(ctx context.Context, c *Config) Agent {
	ctx, cancel := context.WithTimeoutCause(ctx, agentTimeout, errNoAnswer)
	defer cancel()
	s, err := control.Status(ctx, c.RunDir)
	if errors.Is(err, control.ErrNoAgent) {
		return Agent{Err: err}
	}
	if isPermission(err) {
		return Agent{Denied: true, Err: err}
	}
	a := Agent{Runs: true, Err: err, Status: s}
	if err != nil && ctx.Err() != nil {
		a.Err = context.Cause(ctx)
	}
	if err != nil {
		// The agent answers its liveness probe even while its event loop hangs. If this request fails too, the
		// body is empty, and doctor reports the first error.
		body, _ := control.Get(ctx, c.RunDir, "/healthz")
		var health finding.Report
		if json.Unmarshal(body, &health) == nil {
			a.Status.Findings = health.Findings
		}
	}
	a.PID = peer(control.Socket(c.RunDir))
	if id := control.BuildID(fmt.Sprintf("/proc/%d/exe", a.PID)); id != "" {
		a.Build = cmp.Or(s.Version, "an unknown version")
		a.SameBuild = id == control.BuildID("/proc/self/exe")
	}
	return a
}

var errNoAnswer = fmt.Errorf("an agent is running, but does not answer within %v", agentTimeout)

// peer returns the ID of the process that listens on a Unix socket, or 0 if it is unknown.
func peer(path string) int {
	conn, err := net.DialTimeout("unix", path, time.Second)
	if err != nil {
		return 0
	}
	defer conn.Close()
	raw, err := conn.(*net.UnixConn).SyscallConn()
	if err != nil {
		return 0
	}
	pid := 0
	_ = raw.Control(func(fd uintptr) {
		if u, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			pid = int(u.Pid)
		}
	})
	return pid
}

// readLeftovers records the pins and other resources of picot that no running agent uses.
func readLeftovers(c *Config, a *Agent) {
	if !a.Runs {
		if c.leftovers != nil {
			a.LeftErr = c.leftovers(func(what string) { a.Leftovers = append(a.Leftovers, what) })
		}
		return
	}
	if len(a.Status.Findings.WithCode(finding.LeftoversNotRemoved, finding.PinDirectoryLost, finding.Starting)) > 0 {
		return
	}
	pins, err := xdp.List(c.PinDir())
	a.LeftErr = err
	for _, p := range pins {
		if !p.Alive || !a.uses(p.Name) {
			a.Leftovers = append(a.Leftovers, fmt.Sprintf("pin of %s device %s", p.Kind, p.Name))
		}
	}
}

func (a *Agent) uses(device string) bool {
	return slices.ContainsFunc(a.Status.Ports, func(p status.Port) bool { return p.Device == device }) ||
		slices.ContainsFunc(a.Status.Uplinks, func(u status.Uplink) bool { return u.Device == device })
}
