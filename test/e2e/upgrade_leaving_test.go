// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"strings"
	"testing"

	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/test/lab"
)

// replaceLeaving starts a new agent on node1 while the old one is marked as the preStop hook marks it. It reports
// whether the new agent has started cold.
func (s *site) replaceLeaving(flags ...string) (cold bool) {
	s.t.Helper()
	unset, err := control.Leaving(s.n1.RunDir()).Set()
	s.must(err)
	defer unset()
	s.n1.AddArgs(append(flags, "--takeover=always")...)
	s.must(s.n1.TakeOver(s.ctx))
	return strings.Contains(s.n1.Log(), "no takeover: cold start")
}

func TestSuccessorOfADeletedPodLosesNoFrame(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	s.reachAll()
	wantNoLoss := startLosslessFloods(t, s.a1, s.b1)
	if s.replaceLeaving() {
		t.Errorf("the new agent started cold:\n%s", s.n1.LogTail())
	}
	s.ready()
	wantNoLoss()
}

// The guides delete an agent's pod to force these changes.
func TestSuccessorOfADeletedPodAppliesWhatATakeoverWouldNot(t *testing.T) {
	t.Parallel()
	const running = 9 // more workers than auto gives on any machine
	for flag, applied := range map[string]func(status.Status) bool{
		"--workers=auto":     func(x status.Status) bool { return len(x.Workers) < running },
		"--huge-pages":       func(x status.Status) bool { return x.Ready },
		"--transport=native": func(x status.Status) bool { return x.UDP == nil },
		"--max-ports=1":      func(x status.Status) bool { return x.MaxPorts == 1 },
	} {
		t.Run(flag, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, defaults, lab.NodeOptions{Workers: running})
			s.answered("at first")
			if !s.replaceLeaving(flag) {
				t.Fatalf("the new agent took over:\n%s", s.n1.LogTail())
			}
			s.awaitStatus(applied)
		})
	}
}

// No old agent is left to return to, so the new one is not on trial.
func TestSuccessorOfADeletedPodIsNotOnTrial(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	s.answered("at first")
	s.must(s.n2.Kill())
	if s.replaceLeaving() {
		t.Fatalf("the new agent started cold:\n%s", s.n1.LogTail())
	}
	if got := s.status(s.n1).Findings.WithCode(finding.TakeoverUnconfirmed); len(got) > 0 {
		t.Errorf("the new agent reports %q", got)
	}
}
