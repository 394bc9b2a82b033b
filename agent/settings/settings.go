// SPDX-License-Identifier: Apache-2.0

// Package settings combines the agent's command line with its configuration file. It keeps a copy of
// settings that worked, and applies changes of the file to a running agent.
//
// A setting has the same name in the file as its flag. The caller defines the flags and binds them to the
// fields of a [Settings]. After [Settings.Load] has returned, the other methods may run concurrently.
package settings

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"

	"github.com/spf13/pflag"

	"picot.dev/picot/agent"
	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/finding"
)

// Settings holds everything that the agent's flags and configuration file can set.
type Settings struct {
	agent.Config
	LogLevel, LogFormat string
	File                string // the path of the configuration file; empty if there is none
	// KeepFile is the file in which this pod saves its settings once the agent has become ready with them. If
	// it is empty, no settings are saved.
	KeepFile string

	flags *pflag.FlagSet
	level slog.LevelVar
	// applied holds the contents of the configuration file at startup. It is nil if the agent started from a
	// saved copy of its settings instead.
	applied []byte
	// nodeFile is the path of a file on the node that holds the last working settings. Unlike the copy that
	// is saved inside the agent's pod, this file survives the deletion of the pod.
	nodeFile string
	restored bool // whether the settings come from a saved copy instead of the configuration file
	defaults bool // whether the settings are those of a cluster without the ConfigMap
	// worked is true if the current settings equal the last ones with which an agent on this node became
	// ready.
	worked bool
	// reloaded holds the findings of the last attempt to reload the configuration file.
	reloaded finding.Latest
}

// Default returns the default settings.
func Default() *Settings {
	return &Settings{Config: agent.DefaultConfig(), LogLevel: "info", LogFormat: "text"}
}

// Load reads the settings that are not on the command line, validates the result, and creates s.Log. The
// flags must already be parsed. The settings come from the configuration file, or from a saved copy of the
// last working settings. s.Log is usable even if Load returns an error.
func (s *Settings) Load(flags *pflag.FlagSet) error {
	s.flags = flags
	s.Findings = s.findings
	node, _ := control.NodeName(s.NodeName) // if the host name cannot be determined, agent.New reports the error later
	s.nodeFile = agent.LastSettings(s.StateDir, node)
	err := cmp.Or(s.readCopyOrFile(), setLevel(&s.level, s.LogLevel))
	log, logErr := cli.NewLog(s.LogFormat, &s.level)
	s.Log = cmp.Or(log, s.Log)
	return cmp.Or(err, logErr)
}

// findings reports where the running agent's settings differ from those that the operator asked for.
func (s *Settings) findings() finding.List {
	cause := os.Getenv(fallbackKey)
	if cause == "" {
		return s.reloaded.Get()
	}
	node, _ := control.NodeName(s.NodeName) // the agent would not run without a name
	return finding.List{{
		Code: finding.SettingsFallback, Object: finding.Node(node), Severity: finding.Unready,
		Cause: "forwarding with the last settings that worked: " + cause, Remedy: "correct the ConfigMap picot and restart the DaemonSet",
	}}
}

// read sets the flags from a configuration file, or skips that step if the file name is empty. It then
// computes the values that follow from other settings, and validates the result.
func (s *Settings) read(file string) error {
	if file != "" {
		if err := readFile(file, s.flags); err != nil {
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

func setLevel(level *slog.LevelVar, name string) error {
	if level.UnmarshalText([]byte(name)) != nil {
		return fmt.Errorf("--log-level %q: give debug, info, warn or error", name)
	}
	return nil
}
