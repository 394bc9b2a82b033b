// SPDX-License-Identifier: Apache-2.0

package status

// These are the tests of "kubectl picot connectivity perf".
const (
	PerfTCP        = "tcp"
	PerfPackets    = "packets"
	PerfRoundTrips = "round-trips"
)

// These are the values of [Measurement.Network].
const (
	PerfPicot   = "picot"
	PerfPrimary = "primary"
)

// Perf is the result of "kubectl picot connectivity perf".
type Perf struct {
	Pairs        int           `json:"pairs"`
	Streams      int           `json:"streams"` // of each pair
	Seconds      float64       `json:"seconds"` // of each measurement
	Measurements []Measurement `json:"measurements"`
	// Notes names the circumstances that limit the result, such as a CPU limit of the pods.
	Notes []string `json:"notes,omitempty"`
}

// Measurement is the result of one test on one path. Its rates are the sums of all pairs and streams.
type Measurement struct {
	Test    string `json:"test"`    // "tcp", "packets" or "round-trips"
	Network string `json:"network"` // "picot" or "primary"
	From    string `json:"from"`    // the node of the senders
	To      string `json:"to"`      // the node of the receivers
	Family  string `json:"family,omitempty"`
	Error   string `json:"error,omitempty"`

	// Seconds is the time that the rates refer to. It exceeds [Perf.Seconds] if a sender had to wait for a CPU.
	Seconds              float64 `json:"seconds,omitempty"`
	BitsPerSecond        float64 `json:"bitsPerSecond,omitempty"`    // the TCP payload that arrived
	PacketsPerSecond     float64 `json:"packetsPerSecond,omitempty"` // the packets that the receiving programs read
	SentPacketsPerSecond float64 `json:"sentPacketsPerSecond,omitempty"`
	RoundTripsPerSecond  float64 `json:"roundTripsPerSecond,omitempty"`
	MedianSeconds        float64 `json:"medianSeconds,omitempty"` // of a round trip
	P99Seconds           float64 `json:"p99Seconds,omitempty"`

	// BusiestWorker and Drops are absent for the primary network. Drops counts, by reason, the frames that were
	// dropped at the ports of the test's pods and at the uplinks of their nodes.
	BusiestWorker *BusyWorker       `json:"busiestWorker,omitempty"`
	Drops         map[string]uint64 `json:"drops,omitempty"`
}

// BusyWorker is a worker with its busy share during a measurement, from 0 to 1.
type BusyWorker struct {
	Node      string  `json:"node"`
	Worker    int     `json:"worker"`
	BusyShare float64 `json:"busyShare"`
}

// Transfer counts the bytes, packets or round trips of one pod in a measurement. "picot measure" prints it for
// kubectl picot.
type Transfer struct {
	// Start and End are Unix times in nanoseconds. All senders run on one node, so they share a clock.
	Start    int64  `json:"start"`
	End      int64  `json:"end"`
	Sent     uint64 `json:"sent"` // only for packets
	Received uint64 `json:"received"`
	// Micros counts the round trips by their duration in microseconds.
	Micros map[int64]uint64 `json:"micros,omitempty"`
}

// Add adds the counts of another transfer, and extends t's time so that it covers both. So senders that did not run
// at the same time cannot inflate a rate.
func (t *Transfer) Add(other Transfer) {
	if t.Micros == nil {
		t.Micros = map[int64]uint64{}
	}
	if t.Start == 0 || other.Start < t.Start {
		t.Start = other.Start
	}
	t.End = max(t.End, other.End)
	t.Sent += other.Sent
	t.Received += other.Received
	for micros, n := range other.Micros {
		t.Micros[micros] += n
	}
}
