// SPDX-License-Identifier: Apache-2.0

package trace

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/cli"
)

// Print writes r as text that begins with the verdict. Unless verbose is true, the text fits a screen.
func Print(w io.Writer, r *Result, verbose bool) error {
	var rows cli.Rows
	row := rows.Add
	printAnswer(r, &rows)
	row("frame", "%s", r.Frame.Text)
	// The lookups explain a drop, but are only details of a frame that passes.
	if verbose || r.Reason != "" {
		for _, s := range r.Steps {
			if s.Step != "verdict" {
				row(s.Step, "%s", s.Found)
			}
		}
	}
	switch o := r.Out; {
	case o == nil:
	case verbose:
		row("sent on", "%s", o.Where())
		printOuter(o, row)
		row("as", "%s", o.Frame.Text)
	case r.Verdict == walk.Local.String(), r.Verdict == walk.Remote.String():
		row("sent on", "%s", o.Where())
	default:
		row("response", "%s", o.Frame.Text)
	}
	for _, n := range r.Notes {
		row("note", "%s", n)
	}
	if verbose {
		printDetails(r, row)
	}
	return rows.Print(w, verbose)
}

// addRow adds one labelled line to the text of a trace.
type addRow func(label, format string, a ...any)

// printAnswer prints the verdict, the copies for a group, and all known causes of losses on the frame's path.
func printAnswer(r *Result, rows *cli.Rows) {
	row := rows.Add
	verdict := strings.TrimSpace(r.Verdict + " " + r.Reason)
	if len(r.Faults) > 0 && r.Reason == "" {
		verdict += ", but with a fault"
	}
	row("VERDICT", "%s: %s", verdict, r.Meaning)
	for _, d := range r.Rules {
		row(d.Layer, "%s", d.Text)
	}
	if r.Remedy != "" {
		row("remedy", "%s", r.Remedy)
	} else if r.Check != "" {
		row("check", "%s", r.Check)
	}
	for _, f := range r.FaultDetails {
		rows.AddFault("FAULT", f.Fault())
	}
	for _, w := range r.WarningDetails {
		rows.AddFault("warning", w.Fault())
	}
	for _, line := range r.CopyLines() {
		row("copy", "%s", line)
	}
	for _, c := range r.LastMinute {
		for _, d := range Drops(c) {
			row("DROPS", "from %s: %s", c.Origin(d.Reason), d)
		}
	}
}

// printDetails prints the reports to learning, the counters and the limits of the trace.
func printDetails(r *Result, row addRow) {
	for _, c := range r.Claims {
		who := c.MAC
		if c.IP != "" {
			who += " with " + c.IP
		}
		row("learning", "reports %s on this port, %s evidence, unless reported a moment ago", who, c.Evidence)
	}
	for _, c := range r.LastMinute {
		from := cmp.Or(c.Endpoint, "uplink "+c.Device)
		row("counted", "%s in the last minute: %d frames forwarded from it, %d sent to it", from, c.Forwarded, c.Delivered)
	}
	for _, n := range r.Caveats {
		row("note", "%s", n)
	}
}

// Where names the device on which the frame leaves, and the endpoint or node behind it.
func (o *Out) Where() string {
	switch {
	case o.Endpoint != "":
		return fmt.Sprintf("%s (%s)", o.Device, o.Endpoint)
	case o.Node != "":
		return o.Device + ", to node " + o.Node
	}
	return o.Device
}

// printOuter prints the transport and the outer headers of a frame that goes to another node.
func printOuter(o *Out, row addRow) {
	x := o.Outer
	if x == nil {
		return
	}
	if o.UDP != nil {
		row("udp", "to %s, source port by flow, encrypted (ESP)", o.UDP.To)
		row("outer", "%s > %s, flow label %#05x, %d bytes of IP", x.Source, x.SID, x.FlowLabel, x.Length)
		return
	}
	row("outer", "%s > %s, flow label %#05x, next hop %s, %d bytes of IP, MTU %d", x.Source, x.SID, x.FlowLabel, x.NextHop, x.Length, o.MTU)
	if len(x.Segments) > 0 {
		row("", "via %s", strings.Join(x.Segments, ", "))
	}
}
