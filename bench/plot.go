// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// WriteDir writes the report into a directory as report.txt, report.json, report.html, benchstat.txt and
// plot.svg.
func (r *Report) WriteDir(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("directory for the report: %w", err)
	}
	var text, page, runs bytes.Buffer
	err := errors.Join(r.WriteText(&text), r.WriteHTML(&page), r.WriteGoFormat(&runs))
	data, jerr := json.MarshalIndent(r, "", "  ")
	err = errors.Join(err, jerr)
	if err != nil {
		return err
	}
	files := map[string][]byte{
		"report.txt":    text.Bytes(),
		"report.html":   page.Bytes(),
		"report.json":   append(data, '\n'),
		"benchstat.txt": runs.Bytes(),
		"plot.svg":      r.plot(),
	}
	for name, data := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), data, 0o644))
	}
	return err
}

// plotted is a row that the plot shows, with labels for a reader who does not know picot.
type plotted struct {
	section        string
	benchmark, row string
	label, hint    string
	ours, peer     string
}

// plottedRows returns the rows of the plot, from top to bottom. All of them use the default port driver.
func plottedRows() []plotted {
	const (
		userSpace = "Against other forwarders in user space"
		kernel    = "Against the kernel"
		sealed    = "picot, encrypted"
		linux     = "Linux bridge"
		vxlan     = "VXLAN, not encrypted"
		ovs       = "Open vSwitch"
	)
	return []plotted{
		{userSpace, "pinned", pinnedRow + "asavie/xdp", "Packets on one CPU", "64-byte frames in one flow", "picot", "asavie/xdp"},
		{userSpace, "veth", "picot / OVS netdev-afxdp", "Packets on one CPU", "64 bytes; only the data path of picot", "picot", ovs},
		{userSpace, "stream", "one TCP stream, af_xdp / ovs+tso", "TCP on one node", "one stream", "picot", ovs},
		{userSpace, "nodes", "one TCP stream, af_xdp+udp / routed+wireguard-go", "TCP between two nodes", "one stream; both encrypt", "picot", "wireguard-go"},
		{kernel, "datagrams", "64-byte UDP, af_xdp / bridge", "Packets on one node", "64-byte UDP from a socket", "picot", linux},
		{kernel, "frames", "64-byte frames in one flow, af_xdp+udp / bridge+vxlan", "Packets between two nodes", "64-byte frames from a generator", sealed, vxlan},
		{kernel, "stream", "one TCP stream, af_xdp / bridge", "TCP on one node", "one stream", "picot", linux},
		{kernel, "nodes", "one TCP stream, af_xdp+udp / bridge+vxlan", "TCP between two nodes", "one stream", sealed, vxlan},
		{kernel, "requests", "one Redis client, af_xdp / bridge", "Requests on one node", "one Redis client", "picot", linux},
		{kernel, "requests", "one Redis client, af_xdp+udp / bridge+vxlan", "Requests between two nodes", "one Redis client", sealed, vxlan},
	}
}

// plot draws the medians of picot and of its peers as pairs of bars, in SVG. It leaves out the rows that
// were not measured. The plot has a white background, so that it is readable on a dark page too.
func (r *Report) plot() []byte {
	const (
		width      = 790
		margin     = 16
		barsAt     = 360
		longestBar = 260
		barHeight  = 16
		rowHeight  = 48
	)
	var body bytes.Buffer
	text := func(x, y int, attributes, s string) {
		fmt.Fprintf(&body, `<text x="%d" y="%d" %s>%s</text>`+"\n", x, y, attributes, s)
	}
	const dark, grey = `fill="#1f2328"`, `fill="#59636e"`
	y := margin
	section := ""
	for _, p := range plottedRows() {
		i := slices.IndexFunc(r.Rows, func(row Row) bool { return row.Benchmark == p.benchmark && row.Name == p.row })
		if i < 0 || r.Rows[i].Peer.Median <= 0 {
			continue
		}
		row := r.Rows[i]
		if p.section != section {
			section = p.section
			text(margin, y+barHeight, dark+` font-size="15" font-weight="bold"`, section)
			y += 2 * barHeight
		}
		text(margin, y+13, dark, p.label)
		text(margin, y+30, grey+` font-size="11"`, p.hint)
		bar := func(top int, name, colour string, value float64) {
			length := max(1, int(longestBar*value/max(row.Ours.Median, row.Peer.Median)))
			text(barsAt-8, top+13, grey+` text-anchor="end"`, name)
			fmt.Fprintf(&body, `<rect x="%d" y="%d" width="%d" height="%d" fill="%s"/>`+"\n", barsAt, top, length, barHeight, colour)
			text(barsAt+length+6, top+13, dark, plotValue(value, row.Unit))
		}
		bar(y, p.ours, "#0969da", row.Ours.Median)
		bar(y+barHeight+2, p.peer, "#afb8c1", row.Peer.Median)
		y += rowHeight
	}
	text(margin, y+8, grey+` font-size="11"`, "Medians; more is better. Each pair of bars has its own scale.")
	return fmt.Appendf(nil, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" font-family="sans-serif" font-size="13">
<title>The speed of picot and of other forwarders</title>
<rect width="100%%" height="100%%" rx="8" fill="#fff"/>
%[3]s</svg>
`, width, y+8+margin, body.Bytes())
}

// plotValue returns a rounded value with its unit.
func plotValue(x float64, unit string) string {
	switch {
	case unit == "Gbit/s":
		return fmt.Sprintf("%.1f Gbit/s", x)
	case x < 1000:
		return fmt.Sprintf("%.0f per second", x)
	case x >= 999_500:
		return fmt.Sprintf("%.1f million per second", x/1e6)
	}
	return fmt.Sprintf("%.0f,000 per second", x/1e3)
}
