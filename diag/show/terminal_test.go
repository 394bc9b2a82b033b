// SPDX-License-Identifier: Apache-2.0

package show

import (
	"context"
	"encoding/json"
	"regexp"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/gateway/report"
	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
)

// exampleAnswers returns an agent's answers by path. They have the longest names of the examples, and a fault wherever
// one can be.
func exampleAnswers() map[string]any {
	const (
		network  = "machines"
		endpoint = "default/virt-launcher-fedora-x7k2p.pod16477688c0e"
		device   = "picot78aaf8f119"
		mac      = "e6:3f:0e:c7:c4:0e"
		address  = "fd00:100::e43f:eff:fec7:c40e"
		many     = 123456789
	)
	long := strings.Repeat("this goes on ", 12) + "for long"
	fault := finding.Finding{Code: finding.NodeSilent, Object: finding.Node("node2"), Severity: finding.Problem, Cause: long, Remedy: "repair it, " + long}
	traffic := status.Traffic{
		RX: many, TX: many, Local: many, Remote: many, Dropped: 123456,
		Drops:      map[string]uint64{"unanswered_unknown_address": 123456},
		ConsumedAs: map[string]uint64{"external_not_flooded": 123456},
	}
	return map[string]any{
		"/status": status.Status{
			Node: "node1", Transport: "native", Findings: finding.List{fault}, Workers: []status.Worker{{Frames: many}},
			Ports: []status.Port{{
				Device: device, Endpoint: endpoint, Network: network, MAC: mac, MTU: 1500, Traffic: traffic, Error: fault.String(), ErrorDetail: fault.Detail(),
				IngressLimit: 1e8, EgressLimit: 1e8, Remedies: map[string][]string{"unanswered_unknown_address": {fault.Remedy}},
			}},
			Uplinks: []status.Uplink{{
				Device: "enp129s0f0np0", Traffic: traffic, Error: long,
				Between: map[string]string{"unanswered_unknown_address": "tiers/app-5d4db4d6f4-dtfcl to tiers/db-8679d477c7-pxk5j"},
			}},
			Nodes: []status.Node{{
				Node: "node2", Locator: "fd70:6963:6f74:342d::/64", MTU: 8946, RTT: 0.012345, Error: fault.String(), ErrorDetail: fault.Detail(),
				NextHops: []string{"enp129s0f0np0 " + mac, "enp129s0f1np1 " + mac},
			}},
		},
		"/fdb":       []status.FDBEntry{{Network: network, MAC: mac, Kind: "remote", Where: device}},
		"/neighbors": []status.Neighbor{{Network: network, IP: address, MAC: mac}},
		"/routes":    []status.Route{{Network: "picot-transit", To: "2001:db8:100::/48", Via: address, State: "unchecked", MAC: mac, Where: device, Reason: long}},
		"/policies": []status.PortPolicies{{
			Device: device, Endpoint: endpoint, Network: network, Ingress: []string{"closed", "database"}, Egress: []string{"database"},
			Labels: "kubevirt.io=virt-launcher,vm.kubevirt.io/name=fedora",
		}},
		"/groups": []status.GroupMember{{Network: network, Group: "ff02::1:ffc7:c40e", Endpoint: endpoint, Node: "node1", MAC: mac, State: "waiting"}},
		"/moves":  []status.Move{{Time: time.Now(), Network: network, Key: address, FromNode: "node1", FromEndpoint: endpoint, Node: "node2", Endpoint: endpoint}},
		"/gateway": report.Status{
			Node: "node1", Findings: finding.List{fault},
			Databases: []report.DatabaseStatus{{Name: "OVN_Southbound", Remote: "unix:/var/run/ovn/ovnsb_db.sock", Error: long}},
			Groups:    []report.GroupStatus{{Bridge: "breth0", Owner: "another program", Source: "default", Ingress: []string{"enp129s0f0np0", "LOCAL"}}},
		},
	}
}

// printExample returns a view's output for the example answers.
func printExample(t *testing.T, v *View, o Options) string {
	t.Helper()
	answer, found := exampleAnswers()[v.Path]
	if !found {
		t.Fatalf("add an answer for %s to exampleAnswers", v.Path)
	}
	get := func(context.Context, string) ([]byte, error) { return json.Marshal(answer) }
	var out strings.Builder
	testkit.Must(t, v.Print(t.Context(), &out, get, o))
	return out.String()
}

func TestEachViewFits120Columns(t *testing.T) {
	for _, v := range Views() {
		t.Run(v.Name, func(t *testing.T) { testkit.FitsTerminal(t, printExample(t, &v, Options{Output: cli.Table})) })
	}
	body, err := json.Marshal(exampleAnswers()["/status"])
	testkit.Must(t, err)
	var top strings.Builder
	testkit.Must(t, printTop(&top, body, 10))
	testkit.FitsTerminal(t, top.String())
}

func TestARemedyHasItsOwnLine(t *testing.T) {
	remedy := regexp.MustCompile(`(?m)^ +=> repair it`)
	for _, name := range []string{"status", "ports", "nodes", "drops", "gateway"} {
		if out := printExample(t, Named(name), Options{}); !remedy.MatchString(out) {
			t.Errorf("show %s prints\n%s", name, out)
		}
	}
}

func TestFlagsChooseColumnsAndProblems(t *testing.T) {
	for _, x := range []struct {
		options Options
		text    string
		printed bool
	}{
		{Options{}, "LIMITS", false},
		{Options{Output: cli.Wide}, "LIMITS", true},
		{Options{Sort: "limits"}, "LIMITS", true},
		{Options{Network: "machines"}, "repair it", true},
		{Options{Network: "red"}, "repair it", false},
	} {
		if out := printExample(t, Named("ports"), x.options); strings.Contains(out, x.text) != x.printed {
			t.Errorf("%+v: want %q printed: %t, got\n%s", x.options, x.text, x.printed, out)
		}
	}
}

func TestRoutesExplainEachDownNextHopOnce(t *testing.T) {
	routes := []status.Route{
		{Network: "red", To: "0.0.0.0/0", Via: "10.0.0.2", State: "down", Reason: "its pod is not ready"},
		{Network: "red", To: "10.1.0.0/16", Via: "10.0.0.2", State: "down", Reason: "its pod is not ready"},
		{Network: "red", To: "10.1.0.0/16", Via: "10.0.0.3", State: "active", Reason: "it answers ARP"},
	}
	get := func(context.Context, string) ([]byte, error) { return json.Marshal(routes) }
	var out strings.Builder
	testkit.Must(t, Named("routes").Print(t.Context(), &out, get, Options{}))
	if _, below, _ := strings.Cut(out.String(), "\n\n"); below != "next hop 10.0.0.2 of red: its pod is not ready\n" {
		t.Errorf("show routes prints\n%s", &out)
	}
}

func TestAnErrorIsSplitByItsFieldsAndNotByItsColons(t *testing.T) {
	withDetail := func(d finding.Detail) (n status.Node) {
		n.SetError(d)
		return n
	}
	for want, node := range map[string]status.Node{
		"Node b: open: busy\n    => Stop it: it is stuck\n": withDetail(finding.Detail{Object: finding.Node("b"), Cause: "open: busy", Remedy: "Stop it: it is stuck"}),
		"b: Device eth0: reach b: no route\n":               withDetail(finding.Detail{Object: finding.Device("eth0"), Cause: "reach b: no route"}),
	} {
		node.Node = "b"
		body, err := json.Marshal(status.Status{Nodes: []status.Node{node}})
		testkit.Must(t, err)
		var out strings.Builder
		testkit.Must(t, Named("nodes").Write(&out, Options{}, body))
		if _, below, _ := strings.Cut(out.String(), "\n\n"); below != want {
			t.Errorf("got %q, want %q", below, want)
		}
	}
}

func TestTextCannotAddARowOrAColumn(t *testing.T) {
	// Names and messages of the examples get a tab, a newline and an escape sequence.
	value := regexp.MustCompile(`:"([a-z][^"]*[ ./:][^"]*|machines|node\d)"`)
	for _, v := range Views() {
		body, err := json.Marshal(exampleAnswers()[v.Path])
		testkit.Must(t, err)
		var out strings.Builder
		testkit.Must(t, v.Write(&out, Options{}, value.ReplaceAll(body, []byte(`:"$1\tx\nforged\u001b[2J"`))))
		if text := out.String(); strings.Contains(text, "\nforged") || strings.Contains(text, "\x1b") {
			t.Errorf("show %s prints %q", v.Name, text)
		}
	}
}
