// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// agentSettings returns the output of "picot agent --print-config" for the given configuration file and flags.
func agentSettings(t *testing.T, config string, flags ...string) (string, error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "picot.yaml")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	cmd := root()
	cmd.SetArgs(append([]string{"agent", "--print-config", "--config", file}, flags...))
	cmd.SetOut(&out)
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

func TestSettingNATIsOffUnlessTheFileSetsIt(t *testing.T) {
	for file, want := range map[string]bool{"in-cluster: true\n": false, "in-cluster: true\nnat: true\n": true} {
		got, err := agentSettings(t, file)
		if err != nil || strings.Contains(got, "\nnat: true\n") != want {
			t.Errorf("%q: got the error %v and the settings:\n%s", file, err, got)
		}
	}
}

// The configuration file uses the names of the flags, and flags override the file. The output of --print-config is a
// file with the same settings.
func TestConfigurationFile(t *testing.T) {
	const file = "uplink: [eth0, eth1]\nmanifests: /etc/picot\nmax-ports: 500\nrefresh: 10s\nmark: 0x10\nfixed-source: true\nlearn-refresh-budget: 0.5\n"
	got, err := agentSettings(t, file, "--max-ports=600", "--workers", "2")
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"uplink:\n- eth0\n- eth1\n", "max-ports: 600\n", "workers: 2\n", "refresh: 10s\n", "mark: 16\n",
		"fixed-source: true\n", "learn-refresh-budget: 0.5\n", "answer-rate: 1000\n", "sweep-grace: 0s\n"} {
		if !strings.Contains("\n"+got, "\n"+want) {
			t.Errorf("the printed settings lack %q:\n%s", want, got)
		}
	}
	plain, err := agentSettings(t, "kubeconfig: /etc/picot/kubeconfig")
	if err != nil || strings.Contains(plain, "gateway") {
		t.Errorf("%v\n%s", err, plain)
	}
	for _, once := range []string{got, plain} {
		if again, err := agentSettings(t, once); again != once || err != nil {
			t.Errorf("reading the printed settings again (error: %v) gives\n%s\nwant\n%s", err, again, once)
		}
	}
	for config, say := range map[string]string{
		"max-port: 5":                `unknown setting "max-port": did you mean max-ports?`,
		"config: x":                  `unknown setting "config"`,
		"max-ports: many":            "max-ports: must be an integer",
		"cpus: 0-3":                  "cpus: give numbers with commas between them",
		"workers: auto":              "",
		"transport: srv6":            "use udp or native",
		"workers: all":               "workers: expected a number, or auto",
		"max-ports: 0":               "--max-ports: 0: give 1 to 16384",
		"max-ports: 5\nmax-ports: 6": "already set in map",
		"max-ports: [5, 6]":          "max-ports: expected one value, got a list",
		"max-ports:":                 "max-ports: expected a value",
		"uplink: {eth0: true}":       "uplink: expected a value or a list of values",
		"eth0":                       `expected "name: value" in each line`,
		"gateway-vlan: 7":            `unknown setting "gateway-vlan"`,
	} {
		if _, err := agentSettings(t, config); (err == nil) != (say == "") || (err != nil && !strings.Contains(err.Error(), say)) {
			t.Errorf("file %q: got the error %v, want one that contains %q", config, err, say)
		}
	}
}
