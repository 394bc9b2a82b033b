// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/test/lab/testnet"
)

func someReport() *Report {
	r := &Report{Machine: Machine{Date: "2026-01-02", CPUs: 2}, Pairs: 3, Run: "1s", Setup: []string{"how"}}
	row := compared("veth", "ours / <peer>", "frames/s", []float64{1e6, 2e6, 3e6}, []float64{1e6, 1e6, 1e6}, atLeast(2.5))
	row.OursName = "ours"
	row.PeerName = "<peer>"
	r.Rows = []Row{row, single("agent", "alone", "ns", spreadOf([]float64{24.94}), atMost(25)), skipped("veth", "absent", "why")}
	return r
}

func TestReportAsText(t *testing.T) {
	var b bytes.Buffer
	if err := someReport().WriteText(&b); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"2.000 [1.000..3.000]", ">= 2.5", "FAIL", "24.9", "pass", "skipped", "why", "* how"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, b.String())
		}
	}
}

func TestMissedCountsFailuresOnly(t *testing.T) {
	if n := someReport().Missed(); n != 1 {
		t.Errorf("missed %d, want 1", n)
	}
}

func TestReportDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "out")
	if err := someReport().WriteDir(dir); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(filepath.Join(dir, "report.json"))
	if err != nil {
		t.Fatal(err)
	}
	var back Report
	if err := json.Unmarshal(data, &back); err != nil || len(back.Rows) != 3 || back.Rows[0].Figure.Median != 2 {
		t.Errorf("%v: %+v", err, back)
	}
	plots, err := filepath.Glob(filepath.Join(dir, "*.svg"))
	if err != nil || len(plots) != 1 {
		t.Fatalf("plots %v, %v: want one, of the comparison", plots, err)
	}
	svg, err := os.ReadFile(plots[0])
	if err != nil {
		t.Fatal(err)
	}
	for d := xml.NewDecoder(bytes.NewReader(svg)); ; {
		if _, err := d.Token(); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatalf("the plot is not valid XML: %v", err)
		}
	}
	if n := bytes.Count(svg, []byte("<circle")); n != 2*3+2 {
		t.Errorf("the plot has %d dots, want one per run and two in the legend", n)
	}
}

func rowOf(unit string, runs ...float64) Row {
	return compared("veth", "a <b>", unit, runs, slices.Repeat([]float64{1}, len(runs)), atLeast(1))
}

func TestGoFormatHasALineForEachRun(t *testing.T) {
	r := someReport()
	r.Machine.CPU = "Xeon"
	r.Machine.Kernel = "6.12"
	r.Rows[1].Unit = "% of a core"
	var out strings.Builder
	testnet.Must(t, r.WriteGoFormat(&out))
	const want = `cpu: Xeon
kernel: 6.12
BenchmarkPicot/veth/ours-peer 1 1e+06 frames/s 1 ratio
BenchmarkPicot/veth/ours-peer 1 2e+06 frames/s 2 ratio
BenchmarkPicot/veth/ours-peer 1 3e+06 frames/s 3 ratio
BenchmarkPicot/agent/alone 1 24.94 %-of-a-core
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}

func TestReportHasNoVerdictWithoutASoundMeasurement(t *testing.T) {
	s := &session{report: &Report{}}
	s.add(rowOf("Gbit/s", 0.1, 0.9, 1, 1.1, 5)) // two outliers do not make a measurement too noisy
	s.add(rowOf("Gbit/s", 0.7, 0.8, 1, 1.2, 1.3))
	s.add(rowOf("Gbit/s", 7, 8, 10, 12, 13)) // these runs are noisy, but every run is far above the goal
	s.add(memory{user: 1 << 20, kernel: 1 << 10}.row(1))
	s.add(memory{user: 2 << 20, kernel: -1 << 20}.row(1))
	for i, want := range []Outcome{Pass, NotMeaningful, Pass, Pass, NotMeaningful} {
		if got := s.report.Rows[i]; got.Outcome != want {
			t.Errorf("row %d: %s (%s), want %s", i, got.Outcome, got.Note, want)
		}
	}
}

func TestRateOfTheSourceIsALowerBound(t *testing.T) {
	run := func(offered, delivered uint64) []sample {
		return []sample{{offered: offered, delivered: delivered, elapsed: time.Second}}
	}
	for name, c := range map[string]struct {
		ours, peer []sample
		want       Outcome
	}{
		"both saturated, faster":                     {run(30, 20), run(30, 10), Pass},
		"both saturated, slower":                     {run(30, 10), run(30, 20), Fail},
		"picot is limited by the source, and faster": {run(20, 20), run(30, 10), Pass},
		"picot is limited by the source, and slower": {run(10, 10), run(30, 20), NotMeaningful},
		"the peer is limited by the source":          {run(30, 20), run(10, 10), NotMeaningful},
	} {
		if r := comparedRates("veth", name, "frames/s", c.ours, c.peer, atLeast(1)); r.Outcome != c.want {
			t.Errorf("%s: %s (%s), want %s", name, r.Outcome, r.Note, c.want)
		}
	}
}

func TestReportPageHasPlotsAndEscapesNames(t *testing.T) {
	var page strings.Builder
	testnet.Must(t, (&Report{Rows: []Row{rowOf("", 0.5)}}).WriteHTML(&page))
	if p := page.String(); !strings.Contains(p, "<svg") || !strings.Contains(p, `class="FAIL"`) || strings.Contains(p, "a <b>") {
		t.Error(p)
	}
}
