// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
)

func denied() status.Flow {
	at := time.Date(2026, 1, 1, 12, 0, 5, 0, time.Local)
	return status.Flow{
		Time: at, First: at.Add(-5 * time.Second), Frames: 3, Node: "node2", Device: "udp", Network: "red",
		Verdict: status.Dropped, Reason: "policy_ingress", Policies: "data/closed", Protocol: "TCP",
		From: status.End{Namespace: "shop", Pod: "web", Endpoint: "web.net1", IP: "fd00::5"},
		To:   status.End{Namespace: "data", Pod: "virt-launcher-db-x", VM: "db", Endpoint: "virt-launcher-db-x.net1", IP: "fd00::9", Port: 22},
	}
}

func TestLineNamesBothEnds(t *testing.T) {
	for want, change := range map[string]func(*status.Flow){
		"12:00:05.000 node2 red: shop/web (fd00::5) -> vm/data/db ([fd00::9]:22) TCP DROPPED policy_ingress by data/closed (3 frames since 12:00:00)\n": func(*status.Flow) {},
		"-> 10.0.0.9 at 02:00:00:00:00:09 TCP DROPPED unknown_unicast": func(f *status.Flow) {
			f.Reason = "unknown_unicast"
			f.To = status.End{IP: "10.0.0.9", MAC: "02:00:00:00:00:09"}
		},
		"node2: device udp DROPPED udp_replayed\n": func(f *status.Flow) {
			*f = status.Flow{Node: "node2", Device: "udp", Verdict: status.Dropped, Reason: "udp_replayed"}
		},
		"(other senders) -> (other flows)": func(f *status.Flow) { *f = status.Flow{Node: "node1", Others: true} },
		"(fd00::5) -> (other flows) TCP":   func(f *status.Flow) { f.Others = true },
		`shop/\u001b[2J;  (fd00::5)`:       func(f *status.Flow) { f.From.Pod = "\x1b[2J\n" },
	} {
		f := denied()
		change(&f)
		var out strings.Builder
		testkit.Must(t, new(Options).Print(&out, &f))
		if !strings.Contains(out.String(), want) {
			t.Errorf("got %q, want %q in it", &out, want)
		}
	}
}

func TestFlagsSelectFlows(t *testing.T) {
	for args, want := range map[string]string{
		"": "match", "--namespace shop": "match", "--namespace data": "match", "--namespace other": "none",
		"--pod web": "match", "--pod shop/web": "match", "--pod data/web": "none", "--pod we": "match", "--pod eb": "none",
		"--pod virt-": "match", "--pod we --exact": "none", "--pod web --exact": "match",
		"--pod data/db": "match", "--pod vm/data/db": "match", "--pod virt-launcher-db-x": "match",
		"--network red": "match", "--network blue": "none",
		"-f --verdict DROPPED,answered": "match", "-f --verdict forwarded": "none",

		"--verdict denied":                `--verdict: unknown verdict "denied": use dropped, forwarded, answered or consumed`,
		"--verdict forwarded":             "add --follow",
		"--last -1":                       "must be positive",
		"-l =":                            "write it like app=web",
		"--pod=":                          "--pod is given, but empty",
		"--pod shop/":                     "write NAME or NAMESPACE/NAME",
		"--pod Web":                       `--pod: invalid name "Web"`,
		"--pod shop/web --namespace data": "means the pod or VM web in namespace shop, but --namespace is data",
		"--since -1m":                     "--since -1m0s: must be positive",
	} {
		var o Options
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		o.AddFlags(flags)
		flags.StringVar(&o.Namespace, "namespace", "", "")
		flags.StringVar(&o.Pod, "pod", "", "")
		flags.BoolVar(&o.Exact, "exact", false, "")
		testkit.Must(t, flags.Parse(strings.Fields(args)))
		got := "none"
		if err := o.Complete(flags); err != nil {
			got = err.Error()
		} else if atAgent, err := status.ParseFilter(o.Query()); err == nil && atAgent.Matches(new(denied())) {
			got = "match"
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", args, got, want)
		}
	}
}
