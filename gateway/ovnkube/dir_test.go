// SPDX-License-Identifier: Apache-2.0

package ovnkube

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const foreign = `apiVersion: v1
kind: Node
metadata:
  name: node2
  labels: {a: b}
  annotations:
    k8s.ovn.org/l3-gateway-config: '{"default":{"mode":"shared","mac-address":"06:38:d6:00:00:02","ip-addresses":["172.18.0.3/16"]}}'
spec: {podCIDR: 10.1.0.0/24}
status:
  addresses:
  - {type: InternalIP, address: 172.18.0.3}
  images: [{names: [a], sizeBytes: 3}]
---
apiVersion: k8s.ovn.org/v1alpha1
kind: UplinkState
metadata: {name: fast-node2}
spec: {uplinkName: fast, nodeName: node2}
status: {macAddress: "06:38:d6:00:00:03", ipAddresses: [172.19.0.3/16], ovsBridge: {name: br-up1}}
`

func readDir(t *testing.T, r *dirReader, text string) Update {
	t.Helper()
	if err := os.WriteFile(filepath.Join(r.dir, "nodes.yaml"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return r.read()
}

// The reader of a manifest directory returns Nodes and UplinkStates. It skips other kinds, and the fields that picot
// does not need.
func TestDirectoryIsRead(t *testing.T) {
	list := "apiVersion: v1\nkind: List\nitems:\n- " + strings.ReplaceAll(strings.ReplaceAll(foreign, "\n", "\n  "), "  ---\n  ", "- ")
	for name, text := range map[string]string{"documents": foreign + "---\n---\napiVersion: picot.dev/v1alpha1\nkind: Network\n", "list": list} {
		r := &dirReader{dir: t.TempDir()}
		u := readDir(t, r, text)
		if got := fmt.Sprintf("%+v", u); !u.Synced || len(u.Findings) > 0 || !strings.Contains(got, "{Name:node2 InternalIPs:[172.18.0.3] L3Gateway:{") ||
			!strings.Contains(got, "{Name:fast Node:node2 Bridge:br-up1 MAC:06:38:d6:00:00:03 Addresses:[172.19.0.3/16]}") {
			t.Errorf("%s: got %s", name, got)
		}
		if u := readDir(t, r, ""); len(u.Nodes)+len(u.Uplinks) > 0 {
			t.Errorf("%s: objects remain after they were removed from the file: %+v", name, u)
		}
	}
}

func TestMissingDirectoryRemovesNothing(t *testing.T) {
	if u := (&dirReader{dir: filepath.Join(t.TempDir(), "missing")}).read(); u.Synced || u.Findings.Ready() {
		t.Errorf("directory missing from the start: got %+v, want not synced and not ready", u)
	}
	r := &dirReader{dir: t.TempDir()}
	readDir(t, r, foreign)
	if err := os.RemoveAll(r.dir); err != nil {
		t.Fatal(err)
	}
	if u := r.read(); !u.Synced || len(u.Nodes) != 1 || len(u.Findings) != 1 {
		t.Errorf("directory removed later: got %+v, want the last node and one finding", u)
	}
}

func TestInvalidManifestKeepsItsLastValidState(t *testing.T) {
	for _, c := range []struct{ old, new, where, want string }{
		{"172.18.0.3}", "172.18.0}", "nodes.yaml:1: Node node2", "status.addresses[0].address"},
		{`"mode"`, `"made"`, "nodes.yaml:1: Node node2", "k8s.ovn.org/l3-gateway-config"},
		{"apiVersion: v1\n", "apiVersion: picot.dev/v1alpha1\n", "nodes.yaml:1:", "write v1"},
		{"k8s.ovn.org/v1alpha1", "v1", "nodes.yaml:14:", "k8s.ovn.org/"},
		{"[172.19.0.3/16]", "[172.19.0.3]", "nodes.yaml:14: UplinkState fast-node2", "status.ipAddresses[0]"},
		{"uplinkName: fast, ", "", "nodes.yaml:14: UplinkState fast-node2", "spec.uplinkName"},
		{"{a: b}", "{a: b", "nodes.yaml", "line"},
	} {
		r := &dirReader{dir: t.TempDir()}
		readDir(t, r, foreign)
		u := readDir(t, r, strings.Replace(foreign, c.old, c.new, 1))
		if len(u.Findings) != 1 || !strings.Contains(u.Findings[0].Cause, c.where) || !strings.Contains(u.Findings[0].Cause, c.want) {
			t.Errorf("problems %q, want %s and %s", u.Findings, c.where, c.want)
		}
		if len(u.Nodes) != 1 || len(u.Uplinks) != 1 || u.Nodes[0].InternalIPs[0].String() != "172.18.0.3" {
			t.Errorf("%s: the last valid state is gone: %+v", c.want, u)
		}
	}
}
