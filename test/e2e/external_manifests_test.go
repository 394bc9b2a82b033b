// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

func TestExternalPortWorksWithManifests(t *testing.T) {
	t.Parallel()
	s := buildSite(t, defaults)
	sw, err := s.AddSwitch()
	s.must(err)
	server, err := sw.AddHost("server", "02:00:00:00:01:01", "10.0.0.200", "fd00:10::200")
	s.must(err)
	s.must(s.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"},
		"allocation: {ranges: [10.0.0.0/26]}\nexternal: {device: "+lab.ExternalDevice+"}"))
	// node2 starts after node1 has died, and then node1 returns.
	for _, p := range []*lab.Pod{s.a1, s.b1, s.a2} {
		s.must(p.Node.Start(s.ctx))
		for _, a := range p.Addresses {
			testkit.Eventually(t, "the server reaches "+a.String(), func() error {
				_, err := server.Run(s.ctx, "ping", "-c1", "-W1", a.String())
				return err
			})
		}
		s.must(p.Node.Kill())
	}
}
