// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/learning"
	"picot.dev/picot/learning/learner"
)

// If a new agent's configuration cannot work, the new agent reports that before it requests a takeover.
func TestPreflight(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	missing := filepath.Join(t.TempDir(), "kubeconfig")
	full := t.TempDir() // a non-empty directory will occupy the socket's path in this directory
	if err := os.MkdirAll(filepath.Join(full, "takeover.sock", "x"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		config Config
		want   string
	}{
		"run directory is gone":       {Config{Manifests: "x", RunDir: missing}, "--run-dir"},
		"a directory blocks a socket": {Config{Manifests: "x", RunDir: full}, "takeover.sock is a directory"},
		"fine":                        {Config{Manifests: "x", MetricsAddr: "127.0.0.1:0"}, ""},
		"port is not a port":          {Config{Manifests: "x", MetricsAddr: "127.0.0.1:b"}, "--metrics-addr"},
		"port is taken":               {Config{Manifests: "x", MetricsAddr: l.Addr().String()}, "--metrics-addr"},
		"no kubeconfig":               {Config{Kubeconfig: missing}, "--kubeconfig"},
	} {
		if c.config.RunDir == "" {
			c.config.RunDir = t.TempDir()
		}
		err := preflight(&c.config)
		refused := err != nil && strings.Contains(err.Error(), c.want)
		if (c.want == "" && err != nil) || (c.want != "" && !refused) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

// Validate rejects impossible values in the learning settings.
func TestLearningSettings(t *testing.T) {
	for _, l := range []learner.Config{
		{Expiry: time.Minute},
		{ShortSlot: time.Hour},
		{Observations: -1},
	} {
		c := optiontest.Override(DefaultConfig(), Config{NodeName: "node1", Manifests: "x", Learning: l})
		if err := c.Validate(); err == nil {
			t.Errorf("Validate accepted %+v, want an error", l)
		}
	}
	ms := time.Millisecond
	c := optiontest.Override(DefaultConfig(), Config{NodeName: "node1", Manifests: "x", Learning: learner.Config{Options: learning.Options{
		ReReport: 30 * ms, Refresh: 60 * ms, Probe: 100 * ms, Expiry: 300 * ms, BackoffMin: ms, BackoffMax: 30 * ms, ClockSkew: 30 * ms,
		AskTimeout: 10 * ms}}})
	c.Learning.ShortSlot = 30 * ms
	if err := c.Validate(); err != nil {
		t.Errorf("Validate rejected times in milliseconds: %v", err)
	}
}
