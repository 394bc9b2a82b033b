// SPDX-License-Identifier: Apache-2.0

// Package report defines the status that the OVN gateway serves, and prints it. It does not depend on the
// rest of the gateway, so that "picot show gateway" needs no OVSDB library.
package report

import (
	"fmt"
	"io"
	"text/tabwriter"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/finding"
)

// Status is the state that "picot show gateway" prints.
type Status struct {
	Node       string           `json:"node"`
	Gate       bool             `json:"disableUDNARPNDPFlood"`
	OVNVersion string           `json:"ovnVersion,omitempty"`
	Static     bool             `json:"staticNodeBindings"`
	Databases  []DatabaseStatus `json:"databases,omitempty"`
	Groups     []GroupStatus    `json:"groups,omitempty"`
	Findings   finding.List     `json:"findings,omitempty"`
	// StaticLeft is the number of static bindings that picot wrote and has left to another program, which
	// now suppresses flooding.
	StaticLeft int64 `json:"staticLeftToAnotherProgram,omitempty"`
	// These fields measure, in milliseconds, how long the controller took from the latest change until it had
	// written all resulting MAC_Binding rows (MirrorLag) or Static_MAC_Binding rows (StaticLag). The Max
	// fields hold the longest such time so far.
	MirrorLagMs    float64 `json:"mirrorLagMs"`
	MirrorLagMaxMs float64 `json:"mirrorLagMaxMs"`
	StaticLagMs    float64 `json:"staticLagMs"`
	StaticLagMaxMs float64 `json:"staticLagMaxMs"`
}

// DatabaseStatus describes one OVSDB connection.
type DatabaseStatus struct {
	Name     string `json:"name"`
	Remote   string `json:"remote"`
	Up       bool   `json:"up"`
	Error    string `json:"error,omitempty"`
	Sessions uint64 `json:"sessions"`
}

// GroupStatus describes the gateway routers of one bridge.
type GroupStatus struct {
	Bridge  string `json:"bridge"`
	Default bool   `json:"default"`
	Owner   string `json:"owner"` // who suppresses ARP and NDP flooding on the bridge: "picot" or "another program"
	// Source names the network whose router receives the bridge's external ARP and NDP. The cluster default
	// network is named "default".
	Source    string           `json:"source,omitempty"`
	Ingress   []string         `json:"ingress,omitempty"`
	Followers []FollowerStatus `json:"followers,omitempty"`
	Bindings  int              `json:"bindings"` // the number of MAC bindings that are copied from one router to the others
	Lacking   int              `json:"lacking"`  // the number of MAC_Binding rows that have yet to be copied to the bridge's routers
	// Saved estimates how many flow table look-ups (OpenFlow resubmits) the switch saves for each external
	// ARP reply, because only one router receives the reply. It is the number measured for that router,
	// multiplied by the number of other routers.
	Saved int `json:"resubmitsSavedPerPacket"`
}

// FollowerStatus describes a gateway router that receives no external ARP and NDP, and gets copies of another
// router's MAC bindings instead.
type FollowerStatus struct {
	Network string `json:"network"`
	Port    string `json:"port,omitempty"`
	OFPort  int    `json:"ofport"`
}

// Print writes the status as tables, without its findings and the errors of its databases.
func (s Status) Print(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	gate, bindings := "off", "copied"
	if s.Gate {
		gate = "on"
	}
	if s.Static {
		bindings = "static"
	}
	cli.Rowf(w, "node %s  gate %s  OVN %s  node bindings %s\n", s.Node, gate, s.OVNVersion, bindings)
	fmt.Fprintf(w, "lag  mirror %.1f ms (max %.1f)  static %.1f ms (max %.1f)\n\n", s.MirrorLagMs, s.MirrorLagMaxMs, s.StaticLagMs, s.StaticLagMaxMs)
	fmt.Fprintln(w, "DATABASE\tREMOTE\tSTATE\tSESSIONS")
	for _, d := range s.Databases {
		state := "up"
		if !d.Up {
			state = "down"
		}
		cli.Rowf(w, "%s\t%s\t%s\t%d\n", d.Name, d.Remote, state, d.Sessions)
	}
	fmt.Fprintln(w, "\nBRIDGE\tOWNER\tSOURCE\tFOLLOWERS\tINGRESS\tBINDINGS\tLACKING\tSAVED")
	for _, g := range s.Groups {
		cli.Rowf(w, "%s\t%s\t%s\t%d\t%s\t%d\t%d\t%d\n", g.Bridge, g.Owner, g.Source, len(g.Followers), fmt.Sprint(g.Ingress), g.Bindings, g.Lacking, g.Saved)
	}
	if s.StaticLeft > 0 {
		fmt.Fprintf(w, "note: %d static bindings of picot are left to the other program, which must maintain them\n", s.StaticLeft)
	}
	return w.Flush()
}
