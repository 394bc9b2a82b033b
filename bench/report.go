// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Outcome states whether a row has failed; see [Report.Judge].
type Outcome string

// These are the possible outcomes of a report row.
const (
	Pass    Outcome = "pass"
	Fail    Outcome = "FAIL"
	Skipped Outcome = "skipped" // a required program or kernel feature is missing
)

// countUnit is the unit of the rows that count lost frames.
const countUnit = "frames"

// Row is one result in a report. In a comparison, Ours and Peer are the results of the two forwarders, and Figure is
// their ratio, computed for each pair of runs.
type Row struct {
	Benchmark string `json:"benchmark"`
	Name      string `json:"name"`
	// Unit is the unit of the fields Ours and Peer. It also applies to the field Figure, except in a
	// comparison, where Figure is a ratio.
	Unit   string `json:"unit"`
	Ours   Spread `json:"ours"`
	Peer   Spread `json:"peer"`
	Figure Spread `json:"figure"`
	// Outcome is set by Report.Judge, unless the row was skipped or its benchmark did not finish.
	Outcome Outcome `json:"outcome"`
	// Invalid names a precondition of the measurement that did not hold. The row then fails.
	Invalid string `json:"invalid,omitempty"`
	Note    string `json:"note,omitempty"`
	// OursCPU and PeerCPU are the CPU seconds that the whole machine used per GB of payload. Only the rows of
	// iperf3 have them.
	OursCPU float64 `json:"ours_cpu_seconds_per_gb,omitempty"`
	PeerCPU float64 `json:"peer_cpu_seconds_per_gb,omitempty"`
	// OursFrames and PeerFrames are the frames that the pods got for each request. Only the rows of "arp" have them.
	OursFrames float64 `json:"ours_frames_per_request,omitempty"`
	PeerFrames float64 `json:"peer_frames_per_request,omitempty"`
	// OursRuns and PeerRuns hold the result of each run of the two compared forwarders. Entries with the same
	// index were measured in the same round.
	OursRuns []float64 `json:"ours_runs,omitempty"`
	PeerRuns []float64 `json:"peer_runs,omitempty"`

	// AgainstPrevious is true if the peer is the previous build. A regression then fails the row.
	AgainstPrevious bool `json:"against_previous,omitempty"`
}

// compared returns a report row that compares two forwarders. The slices ours and peer hold their
// measurements, one value per run.
func compared(benchmark, name, unit string, ours, peer []float64) Row {
	return Row{
		Benchmark: benchmark, Name: name, Unit: unit, Ours: spreadOf(ours), Peer: spreadOf(peer),
		Figure: spreadOf(ratios(ours, peer)), OursRuns: ours, PeerRuns: peer,
	}
}

// single returns the report row for a measurement that is not a comparison of two forwarders.
func single(benchmark, name, unit string, s Spread) Row {
	return Row{Benchmark: benchmark, Name: name, Unit: unit, Ours: s, Figure: s}
}

func skipped(benchmark, name, why string) Row {
	return Row{Benchmark: benchmark, Name: name, Outcome: Skipped, Note: why}
}

// Machine describes the machine on which a report was made, and its load at that time.
type Machine struct {
	Date     string  `json:"date"`
	Kernel   string  `json:"kernel"`
	CPU      string  `json:"cpu"`
	CPUs     int     `json:"cpus"`
	Go       string  `json:"go"`
	Load     float64 `json:"load"`     // the 1-minute load average at the start of the run
	LoadEnd  float64 `json:"load_end"` // the 1-minute load average at the end of the run
	Caches   string  `json:"caches,omitempty"`
	Governor string  `json:"governor,omitempty"`
	Steal    float64 `json:"steal"` // the share of CPU time that the hypervisor took, 0 to 1
}

// Report holds the results of one call of Run.
type Report struct {
	Machine Machine  `json:"machine"`
	Pairs   int      `json:"pairs"`
	Run     string   `json:"run"` // the duration of each run of a forwarder
	Rows    []Row    `json:"rows"`
	Setup   []string `json:"setup"` // descriptions of how each benchmark was set up
}

func machine() Machine {
	m := Machine{
		Date: time.Now().UTC().Format("2006-01-02 15:04 UTC"), CPUs: runtime.NumCPU(), Go: runtime.Version(), Load: loadAverage(),
	}
	var u unix.Utsname
	if unix.Uname(&u) == nil {
		m.Kernel = unix.ByteSliceToString(u.Release[:])
	}
	// An error in reading /proc/cpuinfo is ignored, because the CPU model in the report is only informative.
	info, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(info)) {
		if name, ok := strings.CutPrefix(line, "model name"); ok {
			m.CPU = strings.Trim(name, " \t:\n")
			break
		}
	}
	const cpu0 = "/sys/devices/system/cpu/cpu0/"
	caches, _ := filepath.Glob(cpu0 + "cache/index*")
	for i, dir := range caches {
		caches[i] = fmt.Sprintf("L%s %s %s", firstLine(dir+"/level"), strings.ToLower(firstLine(dir+"/type")), firstLine(dir+"/size"))
	}
	m.Caches = strings.Join(caches, ", ")
	m.Governor = firstLine(cpu0 + "cpufreq/scaling_governor")
	return m
}

func (m Machine) String() string {
	return fmt.Sprintf("%s, Linux %s, %d x %s, %s\ncaches: %s; governor: %s\nload average %.1f at the start, %.1f at the end; %.1f %% of CPU time stolen",
		m.Date, m.Kernel, m.CPUs, m.CPU, m.Go, cmp.Or(m.Caches, "unknown"), cmp.Or(m.Governor, "none"), m.Load, m.LoadEnd, 100*m.Steal)
}

// firstLine returns the first line of a file, or "" if the file cannot be read.
func firstLine(path string) string {
	b, _ := os.ReadFile(path)
	line, _, _ := strings.Cut(string(b), "\n")
	return line
}

// stolenTime returns the total time for which the hypervisor has withheld the CPUs from this machine.
func stolenTime() time.Duration { return machineTime(8) }

// busyTime returns the total time that all CPUs have spent in processes, in the kernel and in interrupts.
func busyTime() time.Duration { return machineTime(1, 2, 3, 6, 7) }

// machineTime returns the sum of the given columns of the line "cpu" in /proc/stat (proc_stat(5)).
func machineTime(columns ...int) (sum time.Duration) {
	fields := strings.Fields(firstLine("/proc/stat"))
	for _, c := range columns {
		var ticks time.Duration
		if c < len(fields) {
			_, _ = fmt.Sscan(fields[c], &ticks)
		}
		sum += ticks * time.Second / 100
	}
	return sum
}

// loadAverage returns the 1-minute load average, or 0 if it cannot be read.
func loadAverage() float64 {
	var load float64
	_, _ = fmt.Sscan(firstLine("/proc/loadavg"), &load)
	return load
}
