// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// baseline holds the lowest and the highest median that repeated runs gave for one row.
type baseline struct {
	benchmark, row  string
	lowest, highest float64
}

// baselines returns the measurements from which floorOf derives the floor of each row. They are from runs with the
// default --pairs and --duration, on the two machines that docs/benchmarks.md describes. Their kernels have no SRv6,
// so the rows of "srv6" are from one run in an emulator. A row with two zeros has not been measured yet and fails,
// unless it counts lost frames.
func baselines() []baseline {
	return []baseline{
		{"stream", "one TCP stream, af_xdp / bridge", 0.175, 0.243},
		{"stream", "one TCP stream, af_xdp / ovs+tso", 0.306, 0.427},
		{"stream", "one TCP stream, af_packet / bridge", 0.574, 0.652},
		{"stream", "one TCP stream, af_packet / ovs+tso", 0.991, 1.24},
		{"streams", "four TCP streams, af_xdp / bridge", 0.128, 0.226},
		{"streams", "four TCP streams, af_packet / bridge", 0.512, 0.661},
		{"nodes", "one TCP stream, af_xdp+udp / bridge+vxlan", 0.236, 0.421},
		{"nodes", "one TCP stream, af_xdp+native / bridge+vxlan", 0.274, 0.392},
		{"nodes", "one TCP stream, af_packet+udp / bridge+vxlan", 0.378, 0.55},
		{"nodes", "one TCP stream, af_packet+udp / routed+wireguard-go", 1.73, 1.91},
		{"datagrams", "64-byte UDP, af_xdp / bridge", 0.448, 0.809},
		{"datagrams", "64-byte UDP, af_packet / bridge", 0.249, 0.402},
		{"frames", "64-byte frames in one flow, af_xdp+udp / bridge+vxlan", 1.66, 2.22},
		{"frames", "64-byte frames in 64 flows, af_xdp+udp / bridge+vxlan", 0.901, 1.18},
		{"frames", "64-byte frames in 64 flows, af_packet+udp / bridge+vxlan", 0.811, 1.13},
		{"lossy", "delay, loss and reordering, four cubic streams, af_xdp+udp / bridge+vxlan", 0.685, 0.816},
		{"lossy", "delay, loss and 100 Mbit/s, four BBR streams, af_xdp+udp / bridge+vxlan", 0.893, 0.912},
		{"policies", "one TCP stream, af_xdp+policies / af_xdp", 0.866, 0.89},
		{"policies", "64-byte UDP, af_xdp+policies / af_xdp", 0.871, 1.2},
		{"groups", "group of 16, 25,000 copies/s, af_xdp+udp / bridge+vxlan", 1.98, 2.8},
		{"groups", "group of 16, highest rate, af_xdp+udp / bridge+vxlan", 0.256, 0.763},
		{"ping", "ping, af_xdp / bridge", 3.04, 4.43},
		{"ping", "ping, af_xdp+polling / bridge", 1.36, 2.41},
		{"neighbours", "ping of other pods, af_xdp / bridge", 5.07, 6.02},
		{"neighbours", "ping of other pods, af_xdp / ovs+tso", 0.749, 1.01},
		{"neighbours", "ping of other pods, af_xdp+udp / bridge+vxlan", 11.1, 32.3},
		{"neighbours", "ping of other pods, af_packet / bridge", 3.35, 4.78},
		{"neighbours", "ping of the busy pods, af_packet / bridge", 38, 47.6},
		{"requests", "one Redis client, af_xdp / bridge", 0.608, 0.82},
		{"requests", "one Redis client, af_xdp+udp / bridge+vxlan", 0.313, 0.372},
		{"requests", "one Redis client, af_packet / bridge", 0.368, 0.543},
		{"requests", "50 Redis clients, af_xdp / bridge", 0.602, 0.888},
		{"requests", "a connection for each request, af_xdp / bridge", 0.676, 0.811},
		{"overload", "rate at 3 x the peak load / peak", 0.974, 0.99},
		{"veth", "picot / bare AF_XDP", 0.892, 0.919},
		{"veth", "picot / bare AF_XDP in bursts of 256", 0.839, 0.864},
		{"veth", "bare AF_XDP / kernel bridge", 1.04, 1.32},
		{"veth", "picot / kernel bridge", 0.858, 1.03},
		{"veth", "picot / XDP redirect", 0.505, 0.633},
		{"veth", "picot / asavie/xdp", 0.936, 1.07},
		{"veth", "picot / OVS netdev-afxdp", 0.985, 1.28},
		{"srv6", "picot / kernel seg6 l2encap", 2.33, 2.33},
		{"srv6", "picot / kernel seg6 l2encap.red", 1.54, 1.54},
		{"arp", "ARP answers / bare AF_XDP reflector", 0.765, 0.923},
		{"cost", "CPU time per frame, picot / bare, 100,000 frames/s", 1.15, 1.17},
		{"burst", "frames lost of a burst to a stopped agent", 0, 0},
		{"ports", "alongside idle ports / alone", 0.941, 1.02},
		{"ports", "memory per port", 1.98, 1.99},
		{"manyports", "CPU time per frame, many ports / one port", 1.77, 3.02},
		{"agent", "CPU time of an idle agent", 0.158, 0.249},
		{"restart", "process start to the first frame", 103, 225},
		{"restart", "process start to the first frame of every port", 642, 1353},
		{"upgrade", "pause of an upgrade", 1.85, 8.1},
		{"upgrade", "frames lost, twice or late in all upgrades", 0, 0},
	}
}

// A floor is the worst median of a row's baseline times one of these factors. A count of frames has no margin.
const (
	rateMargin = 0.85
	costMargin = 1.2 // for CPU time per frame, and for memory
	timeMargin = 1.5 // for latencies, pauses and an idle agent's CPU time, which all depend on the scheduler
)

// countUnit is the unit of the rows that count lost frames.
const countUnit = "frames"

// Floor is the worst figure of a row that is not yet a regression.
type Floor struct {
	Limit float64 `json:"limit"`
	// Upper is true if a lower figure is better, as for a time or a cost. The figure must then not exceed Limit.
	Upper bool `json:"upper"`
	// Lowest and Highest are the lowest and the highest of the medians from which Limit is derived.
	Lowest  float64 `json:"lowest"`
	Highest float64 `json:"highest"`
}

// floorOf returns the floor of a row with the given unit.
func floorOf(b baseline, unit string) *Floor {
	f := &Floor{Upper: true, Lowest: b.lowest, Highest: b.highest}
	switch {
	case strings.HasSuffix(unit, "/s"):
		f.Upper = false
		f.Limit = rateMargin * b.lowest
	case unit == countUnit:
		f.Limit = b.highest
	case unit == "us", unit == "ms", unit == idleUnit:
		f.Limit = timeMargin * b.highest
	default:
		f.Limit = costMargin * b.highest
	}
	return f
}

func (f Floor) allows(figure float64) bool {
	if f.Upper {
		return figure <= f.Limit
	}
	return figure >= f.Limit
}

func (f Floor) String() string {
	if f.Upper {
		return "<= " + number(f.Limit)
	}
	return ">= " + number(f.Limit)
}

// baselineOf returns the baseline of a row. All comparisons with the previous build have the baseline 1, which is the
// ratio of two equal builds.
func baselineOf(r Row) (b baseline, ok bool) {
	if strings.HasSuffix(r.Name, " / "+previousName) {
		return baseline{lowest: 1, highest: 1}, true
	}
	all := baselines()
	i := slices.IndexFunc(all, func(b baseline) bool { return b.benchmark == r.Benchmark && b.row == r.Name })
	if i < 0 {
		return b, false
	}
	return all[i], true
}

// Judge sets the floor and the outcome of each row that has no outcome yet. Its error has one line for each row that
// fails: its figure is worse than its floor, its measurement is invalid, or it has no floor.
func (r *Report) Judge() error {
	var failures []error
	for i := range r.Rows {
		row := &r.Rows[i]
		if row.Outcome != "" {
			continue
		}
		row.Outcome = Pass
		if err := judge(row); err != nil {
			row.Outcome = Fail
			failures = append(failures, fmt.Errorf("%s: %s: %w", row.Benchmark, row.Name, err))
		}
	}
	return errors.Join(failures...)
}

// judge sets the row's floor, and returns the reason why the row fails, or nil.
func judge(r *Row) error {
	b, ok := baselineOf(*r)
	if !ok || (b.lowest == 0 && r.Unit != countUnit) {
		return fmt.Errorf("the figure %s has no floor: add the medians of repeated runs to bench/floors.go", number(r.Figure.Median))
	}
	r.Floor = floorOf(b, r.Unit)
	switch {
	case r.Invalid != "":
		return fmt.Errorf("the measurement is invalid: %s", r.Invalid)
	case r.Figure.N == 0:
		return errors.New("no run gave a figure")
	case !r.Floor.allows(r.Figure.Median):
		return fmt.Errorf("the figure %s is worse than its floor: want %s", number(r.Figure.Median), r.Floor)
	}
	return nil
}
