// SPDX-License-Identifier: Apache-2.0

package settings

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"

	"github.com/spf13/pflag"

	"picot.dev/picot/agent/lifecycle/supervise"
	"picot.dev/picot/internal/atomicfile"
	"picot.dev/picot/internal/control"
)

// This file saves copies of the settings with which the agent became ready. The configuration file comes from
// a ConfigMap, so it can change to wrong settings at any time. During a rollout that is safe, because the old
// agent keeps running. After a restart or a reboot there is no old agent, so the agent can start from a saved
// copy instead.

// fallbackKey is the name of an environment variable. If the variable is set, the agent uses the node's last
// working settings. The variable's value is the reason why the agent had to fall back to them.
const fallbackKey = "PICOT_AGENT_FALLBACK"

// readCopyOrFile loads the settings from a saved copy, or from the configuration file if the copy does not
// exist. A saved copy holds settings with which an agent has become ready. Unlike the configuration file, it
// overrides the command line.
//
// Normally the copy that was saved for this pod is used. After [Settings.FallBackIf] has restarted the agent,
// the copy that was saved for the node is used instead.
func (s *Settings) readCopyOrFile() error {
	file := s.KeepFile
	if os.Getenv(fallbackKey) != "" {
		file = s.nodeFile
	}
	saved, err := os.ReadFile(file)
	if err != nil {
		// An error of reading the configuration file can be ignored here, because s.readConfig reads the file
		// again and returns the error.
		s.applied, _ = os.ReadFile(s.File)
		err = s.readConfig()
		// Read the node's last working settings. Their file is missing if no agent has been ready on this
		// node yet, which is no error.
		last, _ := os.ReadFile(s.nodeFile)
		var now bytes.Buffer
		s.worked = err == nil && s.Print(&now) == nil && bytes.Equal(now.Bytes(), bytes.TrimPrefix(last, []byte(defaultsHeader)))
		return err
	}
	s.restored = true
	s.defaults = bytes.HasPrefix(saved, []byte(defaultsHeader))
	s.flags.VisitAll(func(g *pflag.Flag) {
		if list, ok := g.Value.(pflag.SliceValue); ok && g.Changed {
			// Clear the list flags that were given on the command line. Otherwise the saved settings would be
			// appended to their values instead of replacing them. Replace cannot fail for an empty list.
			_ = list.Replace(nil)
		}
		g.Changed = false
	})
	if err := s.read(file); err != nil {
		// The saved copy of the settings is invalid, probably because another version of picot wrote it.
		// Remove the copy, so that the next start reads the configuration file.
		return errors.Join(err, os.Remove(file))
	}
	return nil
}

// Keep saves the settings for this pod and for the node. Call it when the agent has become ready.
func (s *Settings) Keep() {
	if s.KeepFile == "" {
		return
	}
	var body bytes.Buffer
	if s.defaults {
		body.WriteString(defaultsHeader)
	}
	err := s.Print(&body)
	if err == nil {
		err = errors.Join(replaceFile(s.KeepFile, body.Bytes()), replaceFile(s.nodeFile, body.Bytes()))
	}
	if err != nil {
		s.Log.Warn("settings not kept: a restart reads --config again", "error", err)
	}
}

// replaceFile writes a file so that a power failure leaves either the old or the new contents.
func replaceFile(path string, body []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return atomicfile.Write(path, body, atomicfile.Options{Sync: true})
}

// FallBackIf restarts this program with the node's last working settings if the error "cause" is not nil. It
// does nothing if the current settings have worked before, or if another agent is running.
//
// The restarted agent forwards frames but never becomes ready. This makes the wrong settings visible, and
// lets a rollout replace the pod.
func (s *Settings) FallBackIf(cause error) {
	if cause == nil || s.KeepFile == "" {
		return
	}
	if s.restored || s.worked || os.Getenv(fallbackKey) != "" {
		return
	}
	if _, err := os.Stat(s.nodeFile); err != nil {
		return
	}
	if who, _ := control.FindRunningAgent(); who != nil {
		return
	}
	s.Log.Error("the last settings that worked are not used", "error", supervise.Reexec(fallbackKey+"="+cause.Error()))
}
