// SPDX-License-Identifier: Apache-2.0

// Package settings combines the agent's command line with its configuration file. The agent reads both only at
// its start.
//
// A setting has the same name in the file as its flag. The caller defines the flags and binds them to the
// fields of a [Settings].
package settings

import (
	"cmp"
	"fmt"
	"log/slog"

	"github.com/spf13/pflag"

	"picot.dev/picot/agent"
	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/configfile"
)

// Settings holds everything that the agent's flags and configuration file can set.
type Settings struct {
	agent.Config
	LogLevel, LogFormat string
	File                string // the path of the configuration file; empty if there is none

	flags *pflag.FlagSet
}

// Default returns the default settings.
func Default() *Settings {
	return &Settings{Config: agent.DefaultConfig(), LogLevel: "info", LogFormat: "text"}
}

// Load reads the settings that are not on the command line from the configuration file, validates the result,
// and creates s.Log. The flags must already be parsed. s.Log is usable even if Load returns an error.
func (s *Settings) Load(flags *pflag.FlagSet) error {
	s.flags = flags
	err := s.read(s.File)
	var level slog.Level
	if level.UnmarshalText([]byte(s.LogLevel)) != nil && err == nil {
		err = fmt.Errorf("--log-level %q: give debug, info, warn or error", s.LogLevel)
	}
	log, logErr := cli.NewLog(s.LogFormat, level)
	s.Log = cmp.Or(log, s.Log)
	return cmp.Or(err, logErr)
}

// read sets the flags from a configuration file, or skips that step if the file name is empty. It then
// computes the values that follow from other settings, and validates the result.
func (s *Settings) read(file string) error {
	if file != "" {
		if err := configfile.Read(file, s.flags); err != nil {
			return err
		}
	}
	if s.Manifests != "" && !s.flags.Changed("sweep-grace") {
		// The grace period delays detaching a device whose endpoint is missing, in case the API server's list
		// is stale. A directory of manifests is never stale, so it needs no grace period.
		s.SweepGrace = 0
	}
	s.Limits.AnswerBurst = s.Limits.AnswerRate
	s.Limits.ErrorBurst = max(1, s.Limits.ErrorRate/2)
	s.Learning.DeriveTimers()
	if err := cli.RefuseEmpty(s.flags, "node-name", "bpffs", "run-dir", "uplink", "manifests", "kubeconfig", "metrics-addr"); err != nil {
		return err
	}
	return s.ValidateValues()
}
