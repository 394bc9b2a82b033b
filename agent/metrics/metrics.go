// SPDX-License-Identifier: Apache-2.0

// Package metrics defines the agent's Prometheus metrics; docs/reference/metrics.md is generated from it.
//
// Only the histograms in [Timings] keep values. A scrape computes all other metrics from a [status.Status].
// Everything here is safe for concurrent use.
package metrics

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding/publish"
)

//go:generate go test -run TestMetricsDocument -update

// NewCollector returns the collector of picot's metrics. It calls read at each scrape and never
// before, with a deadline of five seconds. An error of read fails the scrape.
func NewCollector(read func(context.Context) (status.Status, error), took Timings) prometheus.Collector {
	m := newCollector(newDesc)
	m.read, m.took = read, took
	return m
}

type collector struct {
	read func(context.Context) (status.Status, error)
	took Timings

	frames, bytes, drops, consumed, kernel, xdp, icmp, marked *prometheus.Desc
	up, ready, snapshot, rounds, handoffs                     *prometheus.Desc
	received, busy                                            *prometheus.Desc
	fdb, neighbors                                            *prometheus.Desc
	fill, routeHops, info                                     *prometheus.Desc
	portsUsed, portsMax, restarts                             *prometheus.Desc
	learning                                                  learningMetrics
	peers                                                     peerMetrics
	api                                                       apiMetrics
	findings                                                  publish.Metrics
}

// describe creates the description of a metric, and adds the prefix picot_ to its name.
type describe func(name, help string, labels ...string) *prometheus.Desc

func newDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("picot_"+name, help, labels, nil)
}

func newCollector(desc describe) *collector {
	return &collector{
		learning:  newLearningMetrics(desc),
		peers:     newPeerMetrics(desc),
		api:       newAPIMetrics(desc),
		findings:  publish.NewMetrics(desc),
		frames:    desc("port_frames_total", "Frames by port and kind: rx and tx; each rx frame also counts as one of local, remote, answered, consumed or dropped.", "device", "network", "kind"),
		bytes:     desc("port_bytes_total", "Bytes received and sent by port.", "device", "network", "kind"),
		drops:     desc("drops_total", "Dropped frames by port and reason, see docs/reference/drop-reasons.md. The sum over all reasons equals kind=dropped of picot_port_frames_total.", "device", "network", "reason"),
		consumed:  desc("consumed_total", "Frames that end at picot by design and are no loss, by port and reason. The sum over all reasons equals kind=consumed of picot_port_frames_total.", "device", "network", "reason"),
		kernel:    desc("socket_losses_total", "Frames lost at a port's sockets, by cause. For the driver af_packet, ring_full counts the packets that found the socket's receive buffer full.", "device", "network", "cause"),
		xdp:       desc("xdp_frames_total", "Frames by action of the XDP program.", "device", "network", "action"),
		marked:    desc("ecn_marked_total", "Frames from a port that got an ECN congestion mark because they waited too long for a worker.", "device", "network"),
		icmp:      desc("icmp_errors_total", "ICMP errors sent to a port.", "device", "network"),
		up:        desc("port_up", "1 if the port is up.", "device", "network"),
		info:      desc("port_info", "Always 1. Its labels join the metrics of a workload port to its pod or NetworkEndpoint, see docs/reference/history.md.", "device", "network", "pod_uid", "endpoint_uid"),
		fill:      desc("port_fill_chunks", "Chunks in the fill rings of a port: the frames it can receive before its worker runs.", "device", "network"),
		ready:     desc("ready", "1 if the agent is ready."),
		snapshot:  desc("snapshot_version", "Version of the tables that the workers use."),
		rounds:    desc("worker_rounds_total", "Polling rounds of each worker.", "worker"),
		handoffs:  desc("worker_handoffs_total", "Frames that a worker handed off to another one.", "worker"),
		received:  desc("worker_frames_total", "Frames that a worker has read from ports and uplinks.", "worker"),
		busy:      desc("worker_busy_seconds_total", "Time in which a worker had frames to forward. Its rate is the worker's busy share, also with --polling.", "worker"),
		fdb:       desc("fdb_entries", "FDB entries."),
		neighbors: desc("neighbors", "Neighbour entries."),

		portsUsed: desc("ports_used", "Workload ports that the node's endpoints ask for."),
		portsMax:  desc("ports_max", "Workload ports that the node can have: --max-ports."),
		restarts:  desc("agent_restarts_total", "Restarts of the node's agent that interrupted forwarding, by cause: failure (it crashed, hung or was killed) or stop (it was asked to stop, and no agent took over). The count continues across containers and pods, until the node reboots.", "cause"),
		routeHops: desc("route_next_hops", "Next hops of a Network's routes by state: alive, down or absent. picot show routes names them.", "network", "state"),
	}
}

// Describe implements prometheus.Collector. It sends no metric descriptions, so the Prometheus registry does
// not check this collector. The usual way to get the descriptions is to collect the metrics once, but that
// needs the agent's event loop, which is not running yet when the collector is registered.
func (*collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (m *collector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	s, err := m.read(ctx)
	if err != nil {
		ch <- prometheus.NewInvalidMetric(m.ready, err)
		return
	}
	// A repeated series would fail the whole scrape, and so would a label that is not UTF-8. Both can come from
	// a user's mistake, such as an endpoint that names an uplink. The first of the repeated series counts.
	type series struct {
		desc   *prometheus.Desc
		labels string
	}
	sent := map[series]bool{}
	send := func(d *prometheus.Desc, kind prometheus.ValueType, v float64, labels []string) {
		for i, l := range labels {
			labels[i] = strings.ToValidUTF8(l, "?")
		}
		if x := (series{d, strings.Join(labels, "\xff")}); !sent[x] {
			sent[x] = true
			ch <- prometheus.MustNewConstMetric(d, kind, v, labels...)
		}
	}
	counter := func(d *prometheus.Desc, v uint64, labels ...string) {
		send(d, prometheus.CounterValue, float64(v), labels)
	}
	gauge := func(d *prometheus.Desc, v float64, labels ...string) { send(d, prometheus.GaugeValue, v, labels) }
	port := func(device, network string, up bool, t status.Traffic) {
		for kind, v := range map[string]uint64{
			"rx": t.RX, "tx": t.TX, "local": t.Local, "remote": t.Remote, "answered": t.Answered, "consumed": t.Consumed, "dropped": t.Dropped,
		} {
			counter(m.frames, v, device, network, kind)
		}
		counter(m.bytes, t.RXBytes, device, network, "rx")
		counter(m.bytes, t.TXBytes, device, network, "tx")
		for reason, v := range t.ConsumedAs {
			counter(m.consumed, v, device, network, reason)
		}
		for reason, v := range t.Drops {
			counter(m.drops, v, device, network, reason)
		}
		for cause, v := range map[string]uint64{
			"rx_dropped": t.Socket.RXDropped, "ring_full": t.Socket.RingFull, "fill_empty": t.Socket.FillEmpty,
			"tx_busy": t.TXBusy, "tx_invalid": t.Socket.TXInvalid, "bogus": t.Bogus,
		} {
			counter(m.kernel, v, device, network, cause)
		}
		if n := t.Socket.VethDropped; n > 0 {
			counter(m.kernel, n, device, network, "veth_dropped")
		}
		if x := t.XDP; x != nil {
			for action, v := range map[string]uint64{
				"redirected": x.Redirected, "dropped_empty": x.DroppedEmpty, "passed": x.Passed, "error": x.Errors,
			} {
				counter(m.xdp, v, device, network, action)
			}
		}
		counter(m.marked, t.ECNMarked, device, network)
		counter(m.icmp, t.ICMPErrors, device, network)
		gauge(m.up, number(up), device, network)
	}
	for _, u := range s.AllUplinks() {
		port(u.Device, "", u.Up, u.Traffic)
	}
	for _, p := range s.Ports {
		port(p.Device, p.Network, p.Up, p.Traffic)
		if p.EndpointUID != "" {
			gauge(m.info, 1, p.Device, p.Network, p.PodUID, p.EndpointUID)
		}
		filled := 0
		for _, k := range p.Sockets {
			filled += k.Filled
		}
		if len(p.Sockets) > 0 && p.Driver != status.DriverPacket { // a packet socket has no fill ring
			gauge(m.fill, float64(filled), p.Device, p.Network)
		}
	}
	for _, w := range s.Workers {
		worker := strconv.Itoa(w.Worker)
		counter(m.rounds, w.Rounds, worker)
		counter(m.handoffs, w.Handoffs, worker)
		counter(m.received, w.Frames, worker)
		send(m.busy, prometheus.CounterValue, w.BusySeconds, []string{worker})
	}
	hops := map[[2]string]float64{}
	for _, h := range s.NextHops {
		hops[[2]string{h.Network, "alive"}] += 0 // an alert needs this series when no next hop is alive
		hops[[2]string{h.Network, h.State}]++
	}
	for labels, n := range hops {
		gauge(m.routeHops, n, labels[:]...)
	}
	gauge(m.ready, number(s.Ready))
	counter(m.restarts, s.Restarts.AfterFailure, "failure")
	counter(m.restarts, s.Restarts.AfterStop, "stop")
	gauge(m.snapshot, float64(s.Snapshot))
	gauge(m.fdb, float64(s.FDBSize))
	gauge(m.neighbors, float64(s.Neighbors))
	gauge(m.portsUsed, float64(s.PortsUsed))
	gauge(m.portsMax, float64(s.MaxPorts))
	m.findings.Collect(ch, s.Findings)
	m.peers.collect(&s, counter, gauge)
	m.api.collect(s.API, counter, gauge)
	m.learning.collect(s.Learning, counter, gauge)
	m.took.collect(ch)
}

func number(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
