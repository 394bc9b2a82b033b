// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/control/status"
)

func portsOfTwoNetworks(frames uint64) status.Status {
	traffic := func(n uint64) status.Traffic {
		return status.Traffic{RX: n, Dropped: n / 2, Drops: map[string]uint64{"spoofed_ip": n / 2}}
	}
	return status.Status{
		Ports: []status.Port{
			{Port: 1, Device: "v-a", Endpoint: "default/a", Network: "red", Traffic: traffic(2 * frames)},
			{Port: 2, Device: "v-b", Endpoint: "default/b", Network: "blue", Traffic: traffic(30 * frames), Error: "queue 0: busy\nqueue 1: busy"},
			{Port: 3, Device: "v-c", Endpoint: "default/c", Network: "red", Traffic: traffic(10 * frames)},
		},
		Uplinks: []status.Uplink{{Device: "up0", Traffic: traffic(4 * frames)}},
	}
}

// picot show filters a table by network and sorts the table by a column. The totals cover only the shown ports. The
// totals exclude the uplinks, because otherwise a frame would count twice.
func TestShowArrangesTables(t *testing.T) {
	runDir := answering(t, func() any { return portsOfTwoNetworks(100) })
	for _, c := range []struct{ line, want string }{ // want has the first columns and one counter of each row
		{"ports", "1 v-a 200, 2 v-b 3000, 3 v-c 1000, uplink up0 400, total  4200"},
		{"ports --network red", "1 v-a 200, 3 v-c 1000, total  1200"},
		{"ports --sort rx", "2 v-b 3000, 3 v-c 1000, uplink up0 400, 1 v-a 200, total  4200"},
		{"ports --network red --sort RX", "3 v-c 1000, 1 v-a 200, total  1200"},
		{"ports --sort endpoint --network blue", "2 v-b 3000"},
		{"ports --sort rxx", `--sort: this view has no column "rxx": did you mean rx or tx?`},
		{"nodes --network red", "--network: the view nodes has no rows of networks"},
		{"status --sort rx", "--sort: this view is not one table"},
	} {
		t.Run(c.line, func(t *testing.T) {
			var out bytes.Buffer
			cmd := root()
			cmd.SetArgs(append([]string{"show", "-o", "wide", "--run-dir", runDir}, strings.Fields(c.line)...))
			cmd.SetOut(&out)
			if err := cmd.ExecuteContext(t.Context()); err != nil {
				if !strings.Contains(err.Error(), c.want) {
					t.Errorf("got the error %v, want %s", err, c.want)
				}
				return
			}
			table, _, _ := strings.Cut(out.String(), "\n\n")
			lines := strings.Split(strings.TrimSpace(table), "\n")
			rx := strings.Index(lines[0], "RX")
			var rows []string
			for _, l := range lines[1:] {
				device := strings.Index(lines[0], "DEVICE")
				rows = append(rows, strings.TrimSpace(l[:device])+" "+strings.TrimSpace(l[device:device+5])+" "+strings.Fields(l[rx:])[0])
			}
			if got := strings.Join(rows, ", "); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

func TestNodeWithoutMembersHasNoTotal(t *testing.T) {
	runDir := answering(t, func() any {
		return status.Status{Uplinks: []status.Uplink{{Device: "up0"}, {Device: "up1"}}}
	})
	var out bytes.Buffer
	cmd := root()
	cmd.SetArgs([]string{"show", "ports", "--run-dir", runDir})
	cmd.SetOut(&out)
	if err := cmd.ExecuteContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	if s := out.String(); !strings.Contains(s, "up1") || strings.Contains(s, "total") {
		t.Errorf("want the uplinks and no total, got\n%s", s)
	}
}

// With --watch, picot show prints the view repeatedly: first with totals, and then with rates.
func TestWatchShowsRates(t *testing.T) {
	asked := uint64(0)
	runDir := answering(t, func() any {
		asked++
		return portsOfTwoNetworks(1000 * asked)
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	out := &until{text: "frames per second", then: cancel}
	cmd := root()
	cmd.SetArgs([]string{"show", "drops", "--watch=10ms", "--run-dir", runDir})
	cmd.SetOut(out)
	if err := cmd.ExecuteContext(ctx); err != nil {
		t.Fatal(err)
	}
	if s := out.seen.String(); !strings.Contains(s, "frames since the start") || !strings.Contains(s, "frames per second") {
		t.Errorf("want totals and then rates, got\n%s", s)
	}
}

// until is a buffer that calls the function "then" after a write that contains the text.
type until struct {
	seen bytes.Buffer // not embedded, because its other methods would bypass Write
	text string
	then func()
}

func (u *until) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte(u.text)) {
		defer u.then()
	}
	return u.seen.Write(b)
}

// Shell completion asks the running agent for the possible values of a flag.
func TestFlagsAreCompletedByTheAgent(t *testing.T) {
	runDir := answering(t, func() any { return portsOfTwoNetworks(1) })
	for line, want := range map[string]string{"show ports --network": "blue\nred\n", "trace --in": "v-a\ndefault/a\n"} {
		var out bytes.Buffer
		cmd := root()
		cmd.SetArgs(append([]string{"__complete"}, append(strings.Fields(strings.Replace(line, " --", " --run-dir "+runDir+" --", 1)), "")...))
		cmd.SetOut(&out)
		cmd.SetErr(&bytes.Buffer{})
		if err := cmd.ExecuteContext(t.Context()); err != nil || !strings.HasPrefix(out.String(), want) {
			t.Errorf("%s: wrong completion (error: %v):\n%s", line, err, &out)
		}
	}
}
