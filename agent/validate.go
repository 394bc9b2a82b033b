// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"picot.dev/picot/agent/kernel/cpus"
	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/lifecycle/upgrade"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/model"
)

// ErrConfig is wrapped by every error about an invalid setting.
var ErrConfig = errors.New("bad configuration")

var nodeNamePattern = regexp.MustCompile(`^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$`)

// configErrors collects an error for each invalid setting.
type configErrors []error

func (e *configErrors) add(setting, format string, args ...any) {
	*e = append(*e, fmt.Errorf("%w: %s: %s", ErrConfig, setting, fmt.Sprintf(format, args...)))
}

const sourceFlags = "--manifests, --kubeconfig, --in-cluster"

// Validate returns an error that lists every setting with which an agent cannot start on this host. It
// also sets NodeName if that is empty.
func (c *Config) Validate() error {
	var errs configErrors
	c.completeNodeName(&errs)
	c.maxMTU, c.placement = fastpath.KernelMTU(), c.PlaceWorkers()
	if c.sources() == 0 {
		errs.add(sourceFlags, "none given: set exactly one")
	}
	if err := cpus.Try(c.CPUs); err != nil {
		errs.add("--cpus", "%v", err)
	}
	return errors.Join(append(errs, c.ValidateValues())...)
}

// ValidateValues returns an error that lists every setting that is out of range or contradicts another
// setting. Unlike [Config.Validate], it does not inspect the host or require a source of objects.
func (c *Config) ValidateValues() error {
	var errs configErrors
	c.validateLocation(&errs)
	c.validateDataPath(&errs)
	c.validateDurations(&errs)
	c.Learning.Validate(errs.add)
	c.Leases.validate(errs.add)
	if n := c.sources(); n > 1 {
		errs.add(sourceFlags, "%d given: set exactly one", n)
	}
	if c.RemoveStartupTaint && (!c.CNI || c.fromManifests()) {
		errs.add("--remove-startup-taint", "needs the CNI plugin: remove it, or use an API server and --cni")
	}
	if c.NAT && c.fromManifests() {
		errs.add("--nat", "picot runs routers only in a cluster: remove it, or use an API server")
	}
	if c.MetricsAddr != "" {
		_, port, err := net.SplitHostPort(c.MetricsAddr)
		if _, perr := strconv.ParseUint(port, 10, 16); err != nil || perr != nil {
			errs.add("--metrics-addr", "invalid address %q: want ADDR:PORT", c.MetricsAddr)
		}
	}
	if !slices.Contains([]upgrade.Mode{upgrade.Auto, upgrade.Always, upgrade.Never}, c.Takeover) {
		errs.add("--takeover", "%q: give auto, always or never", c.Takeover)
	}
	c.ControllerSettings().Check(errs.add)
	if c.locatorPool() != "" && c.fromManifests() {
		errs.add("--locator-pool", "needs the API server: with --manifests write the SRv6Nodes into the directory")
	}
	return errors.Join(errs...)
}

// sources returns how many sources of objects are selected.
func (c *Config) sources() (n int) {
	for _, selected := range []bool{c.Manifests != "", c.Kubeconfig != "", c.InCluster} {
		if selected {
			n++
		}
	}
	return n
}

func (c *Config) completeNodeName(errs *configErrors) {
	var err error
	c.NodeName, err = control.NodeName(c.NodeName)
	if err != nil {
		errs.add("--node-name", "%v", err)
	}
}

// validateLocation checks the settings that locate an agent's files, pins and routes.
func (c *Config) validateLocation(errs *configErrors) {
	if c.NodeName != "" && (len(c.NodeName) > 253 || !nodeNamePattern.MatchString(c.NodeName)) {
		errs.add("--node-name", "invalid DNS name %q: use the name of the SRv6Node object", c.NodeName)
	}
	if c.BPFFS == "" {
		errs.add("--bpffs", "must not be empty")
	}
	if c.RunDir == "" {
		errs.add("--run-dir", "must not be empty")
	}
	if n := len(c.ControlPath()); n > 107 {
		errs.add("--run-dir", "the path of the control socket has %d bytes, more than 107: use a shorter --run-dir", n)
	}
	c.Owner.Validate(errs.add)
}

func (c *Config) validateDataPath(errs *configErrors) {
	if c.Transport != model.UDP && c.Transport != model.Native {
		errs.add("--transport", "unknown transport %.50q: use udp or native", c.Transport)
	}
	if c.UDPPort == 0 {
		errs.add("--udp-port", "0: use a port from 1 to 65535, such as %d", model.DefaultUDPPort)
	}
	if _, err := device.ParseSelectors(c.Uplinks); err != nil {
		errs.add("--uplink", "%v", err)
	}
	c.validateWorkers(errs)
	if c.MaxPorts < 1 || c.MaxPorts > 16384 {
		errs.add("--max-ports", "%d: give 1 to 16384", c.MaxPorts)
	}
	for _, x := range []struct {
		flag  string
		value uint32
	}{
		{"--sid-function", uint32(c.Function)}, {"--answer-rate", c.Limits.AnswerRate}, {"--icmp-error-rate", c.Limits.ErrorRate},
	} {
		if x.value == 0 {
			errs.add(x.flag, "0: must be positive")
		}
	}
}

func (c *Config) validateWorkers(errs *configErrors) {
	if c.Workers == cpus.Auto {
		if len(c.CPUs) > cpus.MaxWorkers {
			errs.add("--cpus", "%d CPUs: list at most %d", len(c.CPUs), cpus.MaxWorkers)
		}
		return
	}
	if c.Workers < 1 || c.Workers > cpus.MaxWorkers {
		errs.add("--workers", "%d: give 1 to %d, or auto", c.Workers, cpus.MaxWorkers)
	}
	if c.CPUs != nil && len(c.CPUs) != c.Workers {
		errs.add("--cpus", "%d CPUs for %d workers: list one CPU per worker", len(c.CPUs), c.Workers)
	}
}

func (c *Config) validateDurations(errs *configErrors) {
	for _, x := range []struct {
		flag            string
		value, min, max time.Duration
	}{
		{"--key-lifetime", c.KeyLifetime, time.Second, 30 * time.Minute},
		{"--refresh", c.Refresh, minRefresh, time.Hour},
		{"--sweep-grace", c.SweepGrace, 0, 24 * time.Hour},
		{"--deletion-hold", c.DeletionHold, 0, 10 * time.Minute},
	} {
		if x.value < x.min || x.value > x.max {
			errs.add(x.flag, "invalid duration %v: give %v to %v", x.value, x.min, x.max)
		}
	}
}

// CheckDeviceNames returns an error if a name is not a valid network device name or occurs twice.
func CheckDeviceNames(names []string) error {
	for i, name := range names {
		if name == "" || len(name) > 15 || strings.ContainsAny(name, "/ ") {
			return fmt.Errorf("invalid device name %q", name)
		}
		if slices.Contains(names[:i], name) {
			return fmt.Errorf("%s is given twice: list it once", name)
		}
	}
	return nil
}
