// SPDX-License-Identifier: Apache-2.0

package show

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control/status"
)

// Top prints the busiest ports and the most frequent drops, at most rows of each, until ctx ends.
func Top(ctx context.Context, out io.Writer, get Getter, interval time.Duration, rows int) error {
	if err := cmp.Or(cli.Positive("--interval", interval), cli.Positive("--rows", rows)); err != nil {
		return err
	}
	o := Options{Watch: interval}
	return o.watch(ctx, out, get, &View{Path: "/status", firstCounter: "RX"}, func(body []byte) error { return printTop(out, body, rows) })
}

func printTop(out io.Writer, body []byte, rows int) error {
	var s status.Status
	if err := json.Unmarshal(body, &s); err != nil {
		return err
	}
	dropped, ports := drops(&s), s.Ports
	for _, u := range s.AllUplinks() {
		ports = append(ports, status.Port{Device: u.Device, Endpoint: uplinkRow, Network: "-", Traffic: u.Traffic})
	}
	slices.SortStableFunc(ports, func(a, b status.Port) int { return cmp.Compare(b.RX+b.TX, a.RX+a.TX) })
	slices.SortStableFunc(dropped, func(a, b drop) int { return cmp.Compare(b.Frames, a.Frames) })

	w := cli.NewTable(out)
	fmt.Fprintln(w, "DEVICE\tENDPOINT\tNETWORK\tRX\tTX\tDROPPED")
	for _, p := range ports[:min(rows, len(ports))] {
		cli.Rowf(w, "%s\t%s\t%s\t%d\t%d\t%d\n", p.Device, p.Endpoint, p.Network, p.RX, p.TX, p.Dropped)
	}
	fmt.Fprintln(w, "\nDEVICE\tREASON\tDROPPED")
	for _, d := range dropped[:min(rows, len(dropped))] {
		cli.Rowf(w, "%s\t%s\t%d\n", d.Device, d.Reason, d.Frames)
	}
	return w.Flush()
}
