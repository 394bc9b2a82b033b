// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
)

// printPerf prints a row for each measurement, followed by the reasons of the drops, the failures and the notes.
func printPerf(out io.Writer, r status.Perf) error {
	if len(r.Measurements) == 0 {
		return nil
	}
	var details []model.Fault
	w := cli.NewTable(out)
	fmt.Fprintln(w, "FROM\tTO\tTEST\tNETWORK\tFAMILY\tRESULT\tBUSIEST WORKER\tDROPS")
	for _, m := range r.Measurements {
		dropped, reasons := sumDrops(m.Drops)
		load := "-\t-"
		if b := m.BusiestWorker; b != nil {
			load = fmt.Sprintf("%.0f%% (%d on %s)\t%d", 100*b.BusyShare, b.Worker, b.Node, dropped)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", m.From, m.To, m.Test, m.Network, cmp.Or(m.Family, "-"), resultText(&m), load)
		if dropped > 0 {
			details = append(details, model.Fault{Cause: "drops of " + measurementTitle(&m) + ": " + reasons})
		}
		if m.Error != "" {
			details = append(details, model.Fault{Cause: "FAIL " + measurementTitle(&m) + ": " + m.Error, Remedy: perfRemedy(m.Network)})
		}
	}
	if err := w.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(out, "\nmeasured with --pairs %d --streams %d --duration %gs\n", r.Pairs, r.Streams, r.Seconds)
	fmt.Fprintln(out, "packets have 64 bytes; DROPS omits those lost in the underlay or at a slow receiver's socket")
	for _, note := range r.Notes {
		details = append(details, model.Fault{Cause: note})
	}
	for _, p := range details {
		fmt.Fprint(out, cli.FormatFault("", p))
	}
	return nil
}

func perfRemedy(network string) string {
	if network == status.PerfPrimary {
		return "picot does not carry the primary network: check whether a NetworkPolicy or a firewall blocks it"
	}
	return "run kubectl picot connectivity test to find the cause"
}

func sumDrops(drops map[string]uint64) (total uint64, reasons string) {
	var parts []string
	for _, reason := range slices.Sorted(maps.Keys(drops)) {
		total += drops[reason]
		parts = append(parts, fmt.Sprint(drops[reason], " ", reason))
	}
	return total, strings.Join(parts, ", ")
}

func measurementTitle(m *status.Measurement) string {
	if m.From == m.To {
		return fmt.Sprintf("%s on %s (%s)", m.Test, m.From, m.Network)
	}
	return fmt.Sprintf("%s from %s to %s (%s)", m.Test, m.From, m.To, m.Network)
}

func resultText(m *status.Measurement) string {
	switch {
	case m.Error != "":
		return "FAIL"
	case m.Test == status.PerfTCP:
		return withPrefix(m.BitsPerSecond) + "bit/s"
	case m.Test == status.PerfPackets:
		return fmt.Sprintf("%spps of %spps sent", withPrefix(m.PacketsPerSecond), withPrefix(m.SentPacketsPerSecond))
	}
	rounded := func(seconds float64) time.Duration {
		return time.Duration(seconds * float64(time.Second)).Round(time.Microsecond)
	}
	return fmt.Sprintf("%.0f/s, median %v, p99 %v", m.RoundTripsPerSecond, rounded(m.MedianSeconds), rounded(m.P99Seconds))
}

// withPrefix returns three digits of a number and its SI prefix, such as "9.41 G".
func withPrefix(n float64) string {
	prefixes := []string{"", "k", "M", "G", "T"}
	for n >= 999.5 && len(prefixes) > 1 {
		n /= 1000
		prefixes = prefixes[1:]
	}
	return fmt.Sprintf("%.3g %s", n, prefixes[0])
}
