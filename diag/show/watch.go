// SPDX-License-Identifier: Apache-2.0

package show

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control/status"
)

// watch asks the agent for the data of a "picot show" subcommand at the --watch interval until ctx ends, and
// passes each answer to the callback "print". From the second answer on, it replaces the frame counters with
// rates per second.
func (o *Options) watch(ctx context.Context, out io.Writer, get Getter, v *View, print func(body []byte) error) error {
	var before *status.Status
	var at time.Time
	for {
		body, err := get(ctx, v.Path)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		now := time.Now()
		title := now.Format(time.TimeOnly)
		if v.firstCounter != "" {
			s := &status.Status{}
			if err := json.Unmarshal(body, s); err != nil {
				return err
			}
			rates := *s
			if before != nil {
				rates = perSecond(s, before, now.Sub(at))
				title += ", frames per second"
			} else {
				title += ", frames since the start"
			}
			body, err = json.Marshal(rates)
			if err != nil {
				return err
			}
			before, at = s, now
		}
		if cli.IsTerminal(out) {
			fmt.Fprint(cli.Unescaped(out), "\x1b[H\x1b[2J")
		}
		fmt.Fprintln(out, title)
		if err := print(body); err != nil {
			return err
		}
		fmt.Fprintln(out)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(o.Watch):
		}
	}
}

// perSecond returns a copy of the status s in which each traffic counter is replaced by its rate per second
// since the earlier status "before". The counters of a new or reset port are taken to have started at zero.
func perSecond(s, before *status.Status, took time.Duration) status.Status {
	old := map[string]status.Traffic{}
	for _, p := range before.Ports {
		old[p.Device] = p.Traffic
	}
	for _, u := range before.AllUplinks() {
		old[u.Device] = u.Traffic
	}
	r := *s
	r.Ports = slices.Clone(s.Ports)
	r.Uplinks = slices.Clone(s.AllUplinks())
	r.UDP = nil
	for i := range r.Ports {
		r.Ports[i].Traffic = trafficRate(r.Ports[i].Traffic, old[r.Ports[i].Device], took)
	}
	for i := range r.Uplinks {
		r.Uplinks[i].Traffic = trafficRate(r.Uplinks[i].Traffic, old[r.Uplinks[i].Device], took)
	}
	return r
}

func trafficRate(t, old status.Traffic, took time.Duration) status.Traffic {
	if t.RX < old.RX {
		old = status.Traffic{}
	}
	rate := func(n, old uint64) uint64 { return uint64(float64(n-min(n, old))/took.Seconds() + 0.5) }
	byReason := func(counts, old map[string]uint64) map[string]uint64 {
		rates := map[string]uint64{}
		for reason, n := range counts {
			if now := rate(n, old[reason]); now > 0 {
				rates[reason] = now
			}
		}
		return rates
	}
	r := status.Traffic{
		RX: rate(t.RX, old.RX), TX: rate(t.TX, old.TX), Local: rate(t.Local, old.Local), Remote: rate(t.Remote, old.Remote),
		Answered: rate(t.Answered, old.Answered), Dropped: rate(t.Dropped, old.Dropped), TXBusy: rate(t.TXBusy, old.TXBusy),
		Socket: status.SocketStats{
			RXDropped: rate(t.Socket.RXDropped, old.Socket.RXDropped), RingFull: rate(t.Socket.RingFull, old.Socket.RingFull),
			FillEmpty: rate(t.Socket.FillEmpty, old.Socket.FillEmpty), VethDropped: rate(t.Socket.VethDropped, old.Socket.VethDropped),
		},
		Consumed: rate(t.Consumed, old.Consumed), ConsumedAs: byReason(t.ConsumedAs, old.ConsumedAs),
		Drops: byReason(t.Drops, old.Drops),
	}
	if t.XDP != nil {
		was := status.XDP{}
		if old.XDP != nil {
			was = *old.XDP
		}
		r.XDP = &status.XDP{DroppedEmpty: rate(t.XDP.DroppedEmpty, was.DroppedEmpty), Errors: rate(t.XDP.Errors, was.Errors)}
	}
	return r
}
