// SPDX-License-Identifier: Apache-2.0

package settings

import (
	"bytes"
	"context"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"picot.dev/picot/agent"
	"picot.dev/picot/internal/finding"
)

// reloadable lists the settings that a running agent applies without a restart.
var reloadable = []string{"log-level", "answer-rate", "icmp-error-rate"}

// Follow applies changes of the configuration file to a running agent until ctx ends. On SIGHUP it also makes
// the agent resync with the kernel; it logs and ignores other signals. newFlags must return the agent's flags,
// bound to the given Settings.
//
// Follow polls the file, which also detects the symlink swap of a ConfigMap update. It applies only contents
// that two consecutive reads returned, so it never applies a half-written file.
func (s *Settings) Follow(ctx context.Context, a *agent.Agent, signals <-chan os.Signal, newFlags func(*Settings) *pflag.FlagSet) {
	var poll <-chan time.Time
	if s.File != "" {
		poll = time.Tick(time.Second)
	}
	for applied, last := s.applied, s.applied; ; {
		select {
		case <-ctx.Done():
			return
		case sig := <-signals:
			if sig != syscall.SIGHUP {
				s.Log.Info("signal ignored", "signal", sig.String())
				continue
			}
			a.Reload()
			s.reload(ctx, a, newFlags)
		case <-poll:
			// An error of reading the configuration file can be ignored here, because s.reload reads the file
			// again and reports the error.
			now, _ := os.ReadFile(s.File)
			if bytes.Equal(now, last) && !bytes.Equal(now, applied) {
				applied = now
				s.reload(ctx, a, newFlags)
			}
			last = now
		}
	}
}

// reload reads the command line and the configuration file again and applies the reloadable settings.
func (s *Settings) reload(ctx context.Context, a *agent.Agent, newFlags func(*Settings) *pflag.FlagSet) {
	if s.File == "" {
		return
	}
	next := Default()
	next.flags = newFlags(next)
	err := next.flags.Parse(os.Args[1:])
	if err == nil {
		next.File = s.File
		next.nodeFile = s.nodeFile
		err = next.readConfig()
	}
	if err == nil {
		err = setLevel(&s.level, next.LogLevel)
	}
	if err == nil {
		err = a.SetLimits(ctx, next.Limits)
	}
	if err != nil {
		s.reloaded.Set(finding.Finding{
			Code: finding.SettingsNotReloaded, Object: finding.File(s.File), Severity: finding.Problem,
			Cause: "the old settings stay: " + err.Error(), Remedy: "correct the file",
		})
		return
	}
	s.reloaded.Set(s.needsRestart(next)...)
	s.Log.Info("configuration reloaded", "file", s.File)
}

// needsRestart returns a finding if next differs from s in settings that cannot be reloaded.
func (s *Settings) needsRestart(next *Settings) finding.List {
	var changed []string
	next.flags.VisitAll(func(f *pflag.Flag) {
		if !slices.Contains(reloadable, f.Name) && f.Value.String() != s.flags.Lookup(f.Name).Value.String() {
			changed = append(changed, f.Name)
		}
	})
	if len(changed) == 0 {
		return nil
	}
	return finding.List{{
		Code: finding.RestartNeeded, Object: finding.File(s.File), Severity: finding.Note,
		Cause: "the change of " + strings.Join(changed, ", ") + " is not in effect", Remedy: "restart the agent (on Kubernetes: kubectl rollout restart)",
	}}
}
