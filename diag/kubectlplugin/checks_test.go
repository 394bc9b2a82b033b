// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"bytes"
	"encoding/xml"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"picot.dev/picot/internal/model"
)

// The connectivity report has a row for each pair of nodes and IP family, and prints the cause of each failure. The
// returned error and the JUnit file agree with the report.
func TestFailedChecksHaveTheirCause(t *testing.T) {
	good := []check{
		{from: "node1", to: "node2", family: "IPv4", name: "ping", detail: "50µs", transport: "udp"},
		{from: "node1", to: "node2", family: "IPv4", name: "mtu", detail: "1446"},
		{from: "node1", to: "node2", family: "IPv6", name: "ping", detail: "60µs"},
	}
	bad := append(good,
		check{from: "node1", to: "node2", family: "IPv6", name: "mtu", problem: "no answer to packets of 1446 bytes", causes: []model.Fault{{Cause: "the MTU of the underlay"}}},
		check{from: "node3", to: "node3", name: "start", problem: "the pod is Pending", causes: []model.Fault{{Cause: "no agent"}}},
		check{from: "node2", to: "node1", family: "IPv4", name: "ping", problem: "no answer", causes: []model.Fault{{Cause: "a firewall"}}},
		check{from: "node2", to: "node1", family: "IPv4", name: "tcp", problem: "no answer", causes: []model.Fault{{Cause: "a firewall"}}},
		check{from: "node2", to: "node1", family: "IPv4", name: "udp", problem: "no answer", causes: []model.Fault{{Cause: "another"}}})
	for name, x := range map[string]struct {
		checks   []check
		failures int
		has      []string
	}{
		"good": {good, 0, []string{"node1  node2  IPv4    50µs  -    -    1446  -          udp\n", "3 checks, 0 failed"}},
		"bad": {bad, 5, []string{"node1  node2  IPv6    60µs  -     -     FAIL", "8 checks, 5 failed",
			"FAIL mtu from node1 to node2, IPv6\n  no answer to packets of 1446 bytes\n  cause: the MTU of the underlay\n",
			"FAIL start of the pod on node3\n  the pod is Pending\n  cause: no agent\n",
			"FAIL ping, tcp from node2 to node1, IPv4\n  no answer\n  cause: a firewall\n",
			"FAIL udp from node2 to node1, IPv4\n  no answer\n  cause: another\n"}},
	} {
		t.Run(name, func(t *testing.T) {
			var out bytes.Buffer
			if err := printChecks(&out, x.checks); errors.Is(err, ErrReported) != (x.failures > 0) {
				t.Errorf("%d failures, error %v", x.failures, err)
			}
			for _, s := range x.has {
				if !strings.Contains(out.String(), s) {
					t.Errorf("no %q in\n%s", s, &out)
				}
			}
			file := filepath.Join(t.TempDir(), "junit.xml")
			if err := writeJUnit(file, x.checks); err != nil {
				t.Fatal(err)
			}
			body, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			var suite struct {
				Tests    int `xml:"tests,attr"`
				Failures int `xml:"failures,attr"`
			}
			if err := xml.Unmarshal(body, &suite); err != nil || suite.Tests != len(x.checks) || suite.Failures != x.failures {
				t.Errorf("%v, %+v\n%s", err, suite, body)
			}
		})
	}
}
