// SPDX-License-Identifier: Apache-2.0

// Package observe holds the flags and the output that "picot observe" and "kubectl picot observe" share.
package observe

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/labels"

	"picot.dev/picot/diag/flags"
	"picot.dev/picot/fastpath/flowlog"
	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/filter"
)

// Help explains the output in the help of both commands.
const Help = `A line stands for the frames of one sender with the same addresses, server port and verdict. It has
the names that both ends had at that time, and no payload. Repeats are counted, and printed every
10 seconds. If a sender or the whole node has very many flows, one line sums up the rest.

An agent remembers drops for an hour, or until it restarts. It logs other frames only with
--follow, and not with --verdict dropped. Consumed frames appear only if --verdict or --reason
asks for them.

The filters --mac, --ip, --protocol and --l4-port compare the values of a line. So --l4-port must
be the server's port, and no such filter matches the line that sums up a sender's other flows.
The line for a node's other senders is filtered only by verdict and reason.

With -o json each flow is one line, and with -o yaml one document.`

// Options holds the values of the flags.
type Options struct {
	status.Filter
	Output cli.Format
}

// AddFlags adds all flags except --namespace and --pod, which differ between the two commands.
func (o *Options) AddFlags(f *pflag.FlagSet) {
	f.StringArrayVarP(&o.Labels, "label", "l", nil, "only flows from or to pods that match this `selector`, such as app=web; of several, any may match")
	f.StringVar(&o.Network, "network", "", "only flows in this `Network`")
	cli.RefuseRepeats(f, "network")
	flags.AddFilters(f, &o.Shared)
	f.DurationVar(&o.Since, "since", 0, "leave out drops that are older than this, such as 5m")
	f.IntVar(&o.Last, "last", 0, "print only this `number` of the newest recent drops (default: all)")
	f.BoolVarP(&o.Follow, "follow", "f", false, "after the recent drops, print new flows until Ctrl-C")
	cli.AddOutputFlag(f, &o.Output, cli.Text)
}

// Complete checks the parsed flags, and splits the value of --pod into a namespace and a name.
func (o *Options) Complete(f *pflag.FlagSet) error {
	if err := cli.RefuseEmpty(f, append(filter.Keys(), "pod", "label", "network")...); err != nil {
		return err
	}
	for _, selector := range o.Labels {
		if _, err := labels.Parse(selector); err != nil {
			return fmt.Errorf("--label %s: %w: write it like app=web,tier!=db", selector, err)
		}
	}
	parts := strings.Split(o.Pod, "/")
	if len(parts) == 3 && parts[0] == "vm" { // as in the output
		parts = parts[1:]
	}
	switch {
	case len(parts) == 1:
	case len(parts) > 2 || parts[0] == "" || parts[1] == "":
		return fmt.Errorf("--pod: invalid name %q: write NAME or NAMESPACE/NAME", o.Pod)
	case o.Namespace != "" && o.Namespace != parts[0]:
		return fmt.Errorf("--pod %s means the pod or VM %s in namespace %s, but --namespace is %s: give --pod only the name of a pod or VM, without a kind or a namespace", o.Pod, parts[1], parts[0], o.Namespace)
	default:
		o.Namespace = parts[0]
		o.Pod = parts[1]
	}
	if reason := flowlog.ConsumedReason(&o.Shared); reason != "" && !o.Follow {
		return fmt.Errorf("--reason %s: such frames are consumed, and the agents remember only drops: add --follow to see other frames", reason)
	}
	return cmp.Or(o.Check(), flowlog.CheckReasons(&o.Shared))
}

// Print writes one flow.
func (o *Options) Print(w io.Writer, f *status.Flow) error {
	if o.Output.IsData() {
		return o.Output.WriteItem(w, f)
	}
	_, err := fmt.Fprintln(w, cli.OneLine(text(f)))
	return err
}

func text(f *status.Flow) string {
	const clock = "15:04:05"
	words := []string{f.Time.Local().Format(clock + ".000"), strings.TrimSpace(f.Node+" "+f.Network) + ":"}
	add := func(word string) {
		if word != "" {
			words = append(words, word)
		}
	}
	if f.HasUnknownSenders() {
		add("(other senders)")
	} else {
		add(cmp.Or(endText(f.From, f.Reason == "spoofed_mac"), "device "+f.Device))
	}
	if f.Others {
		add("-> (other flows)")
	} else if to := endText(f.To, f.Reason == "unknown_unicast"); to != "" {
		add("-> " + to)
	}
	add(f.Protocol)
	add(strings.ToUpper(f.Verdict))
	add(f.Reason)
	if f.Policies != "" {
		add("by " + f.Policies)
	}
	if f.Frames > 1 {
		add(fmt.Sprintf("(%d frames since %s)", f.Frames, f.First.Local().Format(clock)))
	}
	return strings.Join(words, " ")
}

// endText returns the name of an end with its IP address. It has the MAC if that matters or is the only address.
func endText(e status.End, withMAC bool) string {
	address := e.IP
	if e.Port != 0 {
		address = net.JoinHostPort(e.IP, strconv.Itoa(int(e.Port)))
	}
	if e.MAC != "" && address == "" {
		address = e.MAC
	} else if e.MAC != "" && withMAC {
		address += " at " + e.MAC
	}
	name := e.Name()
	if name == "" && e.Node != "" {
		name = "a host on " + e.Node
	}
	if name == "" || address == "" {
		return name + address
	}
	return name + " (" + address + ")"
}

// Lines decodes an agent's output, which is written to it in pieces of any size.
type Lines struct {
	// Handle gets each flow, or nil for a heartbeat.
	Handle func(*status.Flow) error
	rest   []byte
}

// Write implements [io.Writer].
func (l *Lines) Write(b []byte) (int, error) {
	l.rest = append(l.rest, b...)
	for {
		line, rest, complete := bytes.Cut(l.rest, []byte("\n"))
		if !complete {
			return len(b), nil
		}
		l.rest = rest
		var f *status.Flow
		if len(line) > 0 {
			if err := json.Unmarshal(line, &f); err != nil {
				return 0, fmt.Errorf("decode the agent's output: %w", err)
			}
		}
		if err := l.Handle(f); err != nil {
			return 0, err
		}
	}
}
