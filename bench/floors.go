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
// default --pairs and --duration, on the machine that docs/benchmarks.md describes. That machine's kernel has no SRv6,
// so the rows of "srv6" are from an emulator. Two zeros mean that no one has measured the row yet, except for a count.
func baselines() []baseline {
	return []baseline{
		{"stream", "one TCP stream, af_xdp / bridge", 0.243, 0.243},
		{"stream", "one TCP stream, af_xdp / ovs+tso", 0.427, 0.427},
		{"stream", "one TCP stream, af_packet / bridge", 0.652, 0.652},
		{"stream", "one TCP stream, af_packet / ovs+tso", 1.241, 1.241},
		{"streams", "four TCP streams, af_xdp / bridge", 0.226, 0.226},
		{"streams", "four TCP streams, af_packet / bridge", 0.661, 0.661},
		{"nodes", "one TCP stream, af_xdp+udp / bridge+vxlan", 0.421, 0.421},
		{"nodes", "one TCP stream, af_xdp+native / bridge+vxlan", 0.392, 0.392},
		{"nodes", "one TCP stream, af_packet+udp / bridge+vxlan", 0.550, 0.550},
		{"nodes", "one TCP stream, af_packet+udp / routed+wireguard-go", 1.733, 1.733},
		{"datagrams", "64-byte UDP, af_xdp / bridge", 0.809, 0.809},
		{"datagrams", "64-byte UDP, af_packet / bridge", 0.249, 0.249},
		{"frames", "64-byte frames in one flow, af_xdp+udp / bridge+vxlan", 1.88, 1.88},
		{"frames", "64-byte frames in 64 flows, af_xdp+udp / bridge+vxlan", 0.93, 0.93},
		{"frames", "64-byte frames in 64 flows, af_packet+udp / bridge+vxlan", 0.75, 0.75},
		{"lossy", "delay, loss and reordering, four cubic streams, af_xdp+udp / bridge+vxlan", 0, 0},
		{"lossy", "delay, loss and 100 Mbit/s, four BBR streams, af_xdp+udp / bridge+vxlan", 0.87, 0.87},
		{"policies", "one TCP stream, af_xdp+policies / af_xdp", 0.866, 0.866},
		{"policies", "64-byte UDP, af_xdp+policies / af_xdp", 0.976, 0.976},
		{"groups", "group of 16, 25,000 copies/s, af_xdp+udp / bridge+vxlan", 2.803, 2.803},
		{"groups", "group of 16, highest rate, af_xdp+udp / bridge+vxlan", 0.256, 0.256},
		{"ping", "ping, af_xdp / bridge", 3.039, 3.039},
		{"ping", "ping, af_xdp+polling / bridge", 1.364, 1.364},
		{"neighbours", "ping of other pods, af_xdp / bridge", 5.081, 5.081},
		{"neighbours", "ping of other pods, af_xdp / ovs+tso", 1.010, 1.010},
		{"neighbours", "ping of other pods, af_xdp+udp / bridge+vxlan", 17.5, 17.5},
		{"neighbours", "ping of other pods, af_packet / bridge", 3.351, 3.351},
		{"neighbours", "ping of the busy pods, af_packet / bridge", 44.4, 44.4},
		{"requests", "one Redis client, af_xdp / bridge", 0.820, 0.820},
		{"requests", "one Redis client, af_xdp+udp / bridge+vxlan", 0.338, 0.338},
		{"requests", "one Redis client, af_packet / bridge", 0.542, 0.542},
		{"requests", "50 Redis clients, af_xdp / bridge", 0.888, 0.888},
		{"requests", "a connection for each request, af_xdp / bridge", 0.811, 0.811},
		{"overload", "rate at 3 x the peak load / peak", 0.974, 0.974},
		{"veth", "picot / bare AF_XDP", 0.904, 0.904},
		{"veth", "picot / bare AF_XDP in bursts of 256", 0.861, 0.861},
		{"veth", "bare AF_XDP / kernel bridge", 1.042, 1.042},
		{"veth", "picot / kernel bridge", 0.858, 0.858},
		{"veth", "picot / XDP redirect", 0.549, 0.549},
		{"veth", "picot / asavie/xdp", 0.950, 0.950},
		{"veth", "picot / OVS netdev-afxdp", 0.985, 0.985},
		{"srv6", "picot / kernel seg6 l2encap", 2.335, 2.335},
		{"srv6", "picot / kernel seg6 l2encap.red", 1.544, 1.544},
		{"arp", "ARP answers / bare AF_XDP reflector", 0.923, 0.923},
		{"cost", "CPU time per frame, picot / bare, 100,000 frames/s", 1.154, 1.154},
		{"burst", "frames lost of a burst to a stopped agent", 0, 0},
		{"ports", "alongside idle ports / alone", 0.982, 0.982},
		{"ports", "memory per port", 1.987, 1.987},
		{"manyports", "CPU time per frame, many ports / one port", 1.771, 1.771},
		{"agent", "CPU time of an idle agent", 0.158, 0.158},
		{"restart", "process start to the first frame", 103, 103},
		{"restart", "process start to the first frame of every port", 642, 642},
		{"upgrade", "pause of an upgrade", 1.849, 1.849},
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
	// Lowest and Highest are the spread of the medians from which Limit is derived.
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
