// SPDX-License-Identifier: Apache-2.0

package e2egateway

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/gateway/gatewaytest"
	"picot.dev/picot/gateway/report"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/ovn"
)

// The chart's memory request must be enough for the default size (docs/guides/ovn-gateway.md#memory).
var (
	followers  = flag.Int("networks", 500, "user-defined networks in the memory test")
	hosts      = flag.Int("neighbours", 20, "external neighbours in the memory test")
	otherNodes = flag.Int("nodes", 50, "other nodes in the memory test")
)

// The gateway stays within the memory that the chart requests, both when it writes all bindings and when it
// restarts and reads them. The databases are real, but there is no northd and no switch.
func TestMemoryFitsTheRequest(t *testing.T) {
	if !testkit.Long() {
		t.Skip("writes many bindings: set PICOT_LONG=1")
	}
	ovn.Default.Require(t)
	s, err := gatewaytest.New("node0")
	testkit.Must(t, err)
	defer s.Close()
	testkit.Must(t, s.AddBridge("breth0", "eth0"))
	testkit.Must(t, s.Map("physnet:breth0"))
	testkit.Must(t, s.AddNetwork("breth0", "", "172.17.0.1/12"))
	for i := range *followers {
		testkit.Must(t, s.AddNetwork("breth0", fmt.Sprint("net", i), "172.17.0.1/12"))
	}
	ip := func(i int) string { return fmt.Sprintf("172.16.%d.%d", i/250, 1+i%250) }
	mac := func(i int) string { return fmt.Sprintf("02:00:00:00:%02x:%02x", i/256, i%256) }
	testkit.Must(t, s.LearnMany("", *hosts, ip, mac, time.Now()))

	// The last node joins during the restart, so that the second process also has rows to write.
	first := peakMiB(t, s, *otherNodes-1)
	second := peakMiB(t, s, *otherNodes)
	t.Logf("peak memory: %d MiB at the first start, %d MiB at a restart", first, second)
	if request := requestedMiB(t); max(first, second) > request {
		t.Errorf("the chart requests only %d MiB", request)
	}
	rows, err := s.Static()
	testkit.Must(t, err)
	if want := *followers * *otherNodes; len(rows) != want {
		t.Errorf("got %d static bindings, want %d", len(rows), want)
	}
}

// peakMiB runs a gateway until it has written all bindings, and returns its largest resident memory.
func peakMiB(t *testing.T, s *gatewaytest.Site, nodes int) int64 {
	t.Helper()
	runDir := "--run-dir=" + s.Dir()
	gateway := exec.Command(picotGateway, runDir, "--node-name=node0", "--manifests="+nodeManifests(t, nodes),
		"--disable-udn-arp-ndp-flood", "--enable-network-segmentation", "--static=always",
		"--ovs-db="+s.OVS.Remote(), "--nb-db="+s.NB.Remote(), "--sb-db="+s.SB.Remote(), "--ovs-run-dir="+s.Dir())
	gateway.Env = []string{} // without the caller's GOGC
	testkit.Must(t, gateway.Start())
	defer func() {
		_ = gateway.Process.Kill()
		_ = gateway.Wait()
	}()
	testkit.Eventually(t, "all bindings are written", func() error {
		out, err := exec.Command(picot, "show", "gateway", "-o", "json", runDir).Output()
		if err != nil {
			return err
		}
		var st report.Status
		testkit.Must(t, json.Unmarshal(out, &st))
		copied := len(st.Groups) == 1 && st.Groups[0].Bindings == *hosts && st.Groups[0].Lacking == 0
		if !copied || st.StaticLagMs == 0 {
			return fmt.Errorf("copied: %v; findings: %v", copied, st.Findings)
		}
		return nil
	})
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", gateway.Process.Pid))
	testkit.Must(t, err)
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	var kib int64
	_, err = fmt.Sscan(peak, &kib)
	testkit.Must(t, err)
	return kib >> 10
}

// nodeManifests returns a directory with the gateway's own Node and the given number of others.
func nodeManifests(t *testing.T, others int) string {
	t.Helper()
	const node = `---
apiVersion: v1
kind: Node
metadata:
  name: node%d
  annotations: {k8s.ovn.org/l3-gateway-config: '{"default":{"mode":"shared","mac-address":"%s","ip-addresses":["%s/12"]}}'}
status: {addresses: [{type: InternalIP, address: %[3]s}]}
`
	text := fmt.Appendf(nil, node, 0, gatewaytest.MAC, "172.17.0.1")
	for i := 1; i <= others; i++ {
		mac := fmt.Sprintf("02:00:00:01:%02x:%02x", i/256, i%256)
		text = fmt.Appendf(text, node, i, mac, fmt.Sprintf("172.17.%d.%d", i/250, 1+i%250))
	}
	dir := t.TempDir()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "nodes.yaml"), text, 0o600))
	return dir
}

func requestedMiB(t *testing.T) int64 {
	t.Helper()
	text, err := os.ReadFile("../../deploy/chart/values.yaml")
	testkit.Must(t, err)
	var values struct {
		Gateway struct{ Resources corev1.ResourceRequirements }
	}
	testkit.Must(t, yaml.Unmarshal(text, &values))
	return values.Gateway.Resources.Requests.Memory().Value() >> 20
}
