// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"picot.dev/picot/agent"
	"picot.dev/picot/agent/kernel/cpus"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/lifecycle/upgrade"
	"picot.dev/picot/agent/node/keys"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/model"
)

// NewConfig validates the agent settings a, and returns doctor's configuration for them. The function "given"
// reports whether the user set a flag.
//
// If an agent is running in this network namespace, its settings are used for the flags that the user did not
// set. Its node name and directories are used even if the user set others.
func NewConfig(ctx context.Context, a agent.Config, workloads []string, given func(flag string) bool) (*Config, error) {
	c := &Config{Workloads: workloads}
	err := c.askRunningAgent(ctx, &a, given)
	if err != nil {
		return nil, err
	}
	a.NodeName, err = control.NodeName(a.NodeName)
	if err != nil {
		return nil, err
	}
	if err := validate(&a, workloads); err != nil {
		return nil, err
	}
	a.BPFFS, err = filepath.Abs(a.BPFFS)
	if err != nil {
		return nil, fmt.Errorf("--bpffs: %w", err)
	}
	c.Node = a.NodeName
	c.Uplinks = a.Uplinks
	c.BPFFS = a.BPFFS
	c.RunDir = a.RunDir
	c.Owner = a.Owner
	c.Manifests = a.Manifests
	c.MaxPorts = a.MaxPorts
	c.HugePages = a.HugePages
	c.Polling = a.Polling
	c.FixedSource = a.FixedSource
	c.Transport = a.Transport
	c.askedUDP = given("transport") && a.Transport == model.UDP
	c.UDPPort = a.UDPPort
	if a.StateDir != "" {
		c.keyFile = keys.Path(a.StateDir, a.NodeName)
		c.stored = new(a).StoredManifests
	}
	// Do not look for leftovers in the agent's state directory, because its files are meant to outlive the
	// agent.
	a.StateDir = ""
	c.leftovers = func(report func(string)) error {
		err := agent.Cleanup(a, true, report)
		if errors.Is(err, upgrade.ErrRuns) {
			return fmt.Errorf("%w: %w", ErrElsewhere, err)
		}
		return err
	}
	// If no running agent has reported its workers, find out where an agent in this process would put them.
	if c.Workers == 0 {
		c.setPlacement(a.PlaceWorkers())
		c.tryCPUs = true
	}
	return c, nil
}

func (c *Config) setPlacement(p cpus.Placement) {
	c.Workers = p.Workers
	c.CPUs = p.CPUs
	c.PlacementFindings = p.Findings
}

// askRunningAgent asks the agent in this network namespace for its node name and directories, and makes
// doctor use them. With wrong values, doctor would miss the agent's BPF pins and suggest fixes that harm a
// working node. Flags that the user set to other values are overridden and listed in c.Corrected.
func (c *Config) askRunningAgent(ctx context.Context, a *agent.Config, given func(flag string) bool) error {
	living, err := control.FindRunningAgent()
	if living == nil {
		return err
	}
	c.Living = living
	if living.Node == "" {
		c.Silent = err
		return nil
	}
	for _, x := range []struct {
		flag   string
		value  *string
		actual string
	}{
		{"node-name", &a.NodeName, living.Node}, {"bpffs", &a.BPFFS, living.BPFFS}, {"run-dir", &a.RunDir, living.RunDir},
	} {
		if given(x.flag) && filepath.Clean(*x.value) != filepath.Clean(x.actual) {
			c.Corrected = append(c.Corrected, fmt.Sprintf("--%s %s", x.flag, *x.value))
		}
		*x.value = x.actual
	}
	c.useAgentSettings(ctx, a, given)
	return nil
}

// useAgentSettings asks the running agent for its settings, and copies those that the user did not set.
func (c *Config) useAgentSettings(ctx context.Context, a *agent.Config, given func(flag string) bool) {
	var s agent.Settings
	if body, err := control.Get(ctx, a.RunDir, "/settings"); err != nil || json.Unmarshal(body, &s) != nil {
		// The agent gave no usable answer, so keep the user's settings. A separate check reports that the
		// agent does not answer.
		return
	}
	c.useAgentResources(&s, a, given)
	if !given("udp-port") {
		a.UDPPort = s.UDPPort
	}
	if a.Owner == routes.DefaultOwner() {
		a.Owner = s.Owner
	}
}

// useAgentResources copies the running agent's settings for CPUs and memory, unless the user set others.
func (c *Config) useAgentResources(s *agent.Settings, a *agent.Config, given func(flag string) bool) {
	if !given("workers") && !given("cpus") {
		c.setPlacement(s.Placement)
	}
	if !given("polling") {
		a.Polling = s.Polling
	}
	if !given("huge-pages") {
		a.HugePages = s.HugePages
	}
	if !given("max-ports") {
		a.MaxPorts = s.MaxPorts
	}
	if !given("fixed-source") {
		a.FixedSource = s.FixedSource
	}
	c.OnNormalPages = s.OnNormalPages
}

// validate rejects settings with which no check could run.
func validate(a *agent.Config, workloads []string) error {
	if err := a.ValidateValues(); err != nil {
		return err
	}
	if err := agent.CheckDeviceNames(workloads); err != nil {
		return fmt.Errorf("--workload: %w", err)
	}
	for _, name := range workloads {
		if slices.Contains(a.Uplinks, name) {
			return fmt.Errorf("--workload: %s is also an uplink: remove it from one of them", name)
		}
	}
	if a.Manifests != "" {
		if _, err := os.Stat(a.Manifests); err != nil {
			return fmt.Errorf("--manifests: %w", err)
		}
	}
	return nil
}
