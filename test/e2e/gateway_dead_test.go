// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// The agent keeps forwarding when the OVN gateway's databases are missing or never answer, and when the gateway
// crashes. The agent can also still change ports and restart.
func TestDeadDatabasesNeverStopL2(t *testing.T) {
	t.Parallel()
	for name, address := range map[string]func(t *testing.T, dir, db string) string{
		"not there": func(_ *testing.T, dir, db string) string { return filepath.Join(dir, db) },
		"silent": func(t *testing.T, dir, db string) string {
			path := filepath.Join(dir, db)
			l, err := net.Listen("unix", path)
			testkit.Must(t, err)
			t.Cleanup(func() { testkit.Must(t, l.Close()) })
			return path
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s := newSite(t, defaults, lab.NodeOptions{})
			args := []string{"--node-name", s.n1.Name, "--run-dir", s.n1.RunDir(), "--manifests", s.Manifests(),
				"--disable-udn-arp-ndp-flood", "--enable-network-segmentation", "--ovs-run-dir", dir}
			for _, db := range []string{"ovs", "nb", "sb"} {
				args = append(args, "--"+db+"-db", "unix:"+address(t, dir, db))
			}
			gateway := exec.CommandContext(t.Context(), testkit.Program(t, "picot-gateway"), args...)
			s.must(gateway.Start())
			inTrouble := func(want string) {
				s.at(s.n1, "the agent is ready and reports the gateway's problem", func(st status.Status) error {
					if !st.Ready || st.GatewayReady == nil || *st.GatewayReady {
						return fmt.Errorf("ready %t, gateway %v", st.Ready, st.GatewayReady)
					}
					if text := strings.Join(st.Findings.AtLeast(finding.Problem).Strings(), "\n"); !strings.Contains(text, want) {
						return fmt.Errorf("no %q in %q", want, text)
					}
					return nil
				})
				s.reachAll()
			}
			inTrouble("Database OVN_Southbound")
			s.must(gateway.Process.Kill())
			_ = gateway.Wait()
			inTrouble("OVN gateway's process has crashed")
			s.must(s.DeletePod(s.ctx, s.a2))
			s.a2 = s.addPod(s.n1, 4)
			s.ready()
			s.reachAll()
			s.must(s.n1.Kill())
			s.must(s.n1.Start(s.ctx))
			s.ready()
			s.reachAll()
		})
	}
}
