// SPDX-License-Identifier: Apache-2.0

//go:build vm

// These tests need a kernel with CVE-2025-40290, and crash it if they fail. "scripts/test-kernels unsafe" runs them in
// test/lab/vm.

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

func TestUnsafeXDPLeavesPodsWorking(t *testing.T) {
	for name, spec := range map[string]string{"default": "", "auto": "portDriver: Auto"} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, defaults, lab.Routed)
			c.must(c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, spec))
			node := c.node(lab.NodeOptions{})
			from := c.pod(node, 1)
			plain := podOptions(node, 2)
			plain.PlainVeth = true
			to, err := c.AddPod(plain)
			c.must(err)
			before := c.examine(node)
			c.start(2)
			c.ping(from, 3, "-i", "0.1", to.IP4().String())
			c.transfer(from, to, to.IP6(), false)
			for _, p := range c.status(node).Ports {
				if p.Driver != status.DriverPacket {
					t.Errorf("%s has the driver %s", p.Device, p.Driver)
				}
			}
			for when, found := range map[string]finding.List{"without an agent": before, "with an agent": c.examine(node)} {
				notes := found.WithCode(finding.KernelXDPUnsafe)
				if len(notes) != 1 || len(found.AtLeast(finding.Problem)) > 0 {
					t.Errorf("%s, doctor finds %q, want the note KernelXDPUnsafe and no problem", when, found.Strings())
				}
			}
		})
	}
}

func TestUnsafeXDPRefusesANativeUplinkOnAVeth(t *testing.T) {
	p := newPair(t, lab.Options{Underlay: lab.Routed, Transport: model.Native})
	refused := func(found finding.List) error {
		text := strings.Join(found.WithCode(finding.UplinkUnsuitable).Strings(), "\n")
		if !strings.Contains(text, "CVE-2025-40290") || !strings.Contains(text, "transport udp") {
			return fmt.Errorf("the findings are %q, want the kernel's bug and the other transport", found.Strings())
		}
		return nil
	}
	p.must(refused(p.examine(p.n1)))
	p.must(p.n1.Launch(p.ctx))
	testkit.Eventually(t, "the agent refuses its uplink", func() error {
		s, err := p.n1.Status(p.ctx)
		if err != nil {
			return err
		}
		return refused(s.Findings)
	})
}
