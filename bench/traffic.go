// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"time"

	"picot.dev/picot/internal/netns"
)

// traffic is the kind of traffic that one pod sends to the other. Its value is its name in the report.
type traffic string

const (
	oneStream       traffic = "one TCP stream"
	fourStreams     traffic = "four TCP streams"
	eightStreams    traffic = "eight TCP streams"
	manyStreams     traffic = "64 TCP streams"
	tunnelledStream traffic = "one TCP stream in the pods' VXLAN"
	besideCapture   traffic = "one TCP stream beside a capture"
	capturedStream  traffic = "one captured TCP stream"
	segmentedUDP    traffic = "UDP with segmentation offload"
	smallSegments   traffic = "200-byte UDP with segmentation offload"
	cubicStreams    traffic = "four cubic streams"
	bbrStreams      traffic = "four BBR streams"
	oneFlow         traffic = "64-byte frames in one flow"
	manyFlows       traffic = "64-byte frames in 64 flows"
	datagrams       traffic = "64-byte UDP"
	pings           traffic = "ping"
	otherPods       traffic = "ping of other pods"
	busyPods        traffic = "ping of the busy pods"
	oneClient       traffic = "one Redis client"
	longAnswers     traffic = "one client with 4 KiB answers"
	someClients     traffic = "16 clients with 128-byte answers"
	manyClients     traffic = "50 Redis clients"
	newConnections  traffic = "10 clients with new connections"
	groupCost       traffic = "25,000 copies/s"
	groupPeak       traffic = "highest rate"
	arpRequests     traffic = "an ARP request"
	loopAmongAll    traffic = "each to all"
	loopInPairs     traffic = "in pairs"
)

const (
	// congestionControl is the default of most distributions. The pods use it whatever the machine's default is.
	congestionControl = "cubic"
	datagramSize      = 64 // the length of the UDP payload in bytes
	// segmentHeaders is the length of the IP header and of the TCP header with its timestamp option.
	segmentHeaders = 52
	// pingInterval lets the node become idle between two requests. With 10 ms or less, ping itself does not
	// sleep.
	pingInterval = 20 * time.Millisecond
)

// unit returns the unit of result.value.
func (t traffic) unit() string {
	if t.usesRedis() {
		return "requests/s"
	}
	switch t {
	case datagrams:
		return "datagrams/s"
	case arpRequests:
		return "CPU us"
	case oneFlow, manyFlows, loopAmongAll, loopInPairs:
		return "frames/s"
	case cubicStreams, bbrStreams:
		return "Mbit/s"
	case pings, otherPods, busyPods:
		return "us"
	case groupCost:
		return "CPU us/copy"
	case groupPeak:
		return "copies/s"
	default:
		return "Gbit/s"
	}
}

func (t traffic) usesRedis() bool { return t.requests().clients > 0 }

func (t traffic) usesCapture() bool { return t == besideCapture || t == capturedStream }

// result holds the measurements of one run of iperf3 or ping.
type result struct {
	value       float64 // the rate at the receiver, the median round-trip time, or the CPU time of a copy or a request
	frames      float64 // the number of frames that the pods got for each ARP request
	cpu         float64 // the CPU seconds of the whole machine per GB of received payload; 0 for ping
	retransmits float64 // the number of TCP segments that were sent again, of 10,000
	missed      float64 // the percentage of packets that a capture has missed
	// pings holds the round-trip times of otherPods and busyPods in microseconds. The value is then the bulk rate.
	pings map[traffic][]float64
}

// send sends traffic from the first pod to the second for d. iperf3, ping and groups run for whole seconds.
func (p *podPair) send(ctx context.Context, t traffic, d time.Duration) (result, error) {
	if p.fault != "" {
		d *= lossyRuns
	}
	if !t.usesRedis() && !slices.Contains([]traffic{oneFlow, manyFlows, segmentedUDP, smallSegments}, t) && p.size == 0 {
		d = max(d.Round(time.Second), time.Second)
	}
	ctx, cancel := context.WithTimeout(ctx, d+2*patience)
	defer cancel()
	if t.usesRedis() {
		return p.request(ctx, d, t.requests())
	}
	switch t {
	case pings:
		return p.ping(ctx, d)
	case otherPods:
		return p.pingBesideStreams(ctx, d)
	case segmentedUDP:
		return p.segments(ctx, d, quicSegment)
	case smallSegments:
		return p.segments(ctx, d, smallSegment)
	case besideCapture, capturedStream:
		return p.streamWithCapture(ctx, t, d)
	case tunnelledStream:
		return p.streamInTunnel(ctx, d)
	case groupCost, groupPeak:
		return p.asFirstPod(func() (result, error) { return p.sendToGroup(ctx, t, d) })
	case arpRequests:
		return p.asFirstPod(func() (result, error) { return p.ask(ctx, d) })
	case loopAmongAll, loopInPairs:
		return p.circulate(ctx, t, d/2)
	case datagrams:
		r, err := p.iperf(ctx, d, "--udp", "--bitrate", "0", "--length", strconv.Itoa(datagramSize))
		r.value *= 1e9 / 8 / datagramSize
		return r, err
	case oneFlow:
		return p.asFirstPod(func() (result, error) { return p.flood(ctx, d, 1) })
	case manyFlows:
		return p.asFirstPod(func() (result, error) { return p.flood(ctx, d, 64) })
	case cubicStreams:
		return p.slowStreams(ctx, d, "cubic")
	case bbrStreams:
		return p.slowStreams(ctx, d, "bbr")
	case fourStreams:
		return p.iperf(ctx, d, "--parallel", "4")
	case eightStreams:
		return p.iperf(ctx, d, "--parallel", "8")
	case manyStreams:
		return p.iperf(ctx, d, "--parallel", "64")
	default:
		return p.iperf(ctx, d)
	}
}

// iperf runs iperf3 with the additional client arguments args. The result's value is in Gbit/s.
func (p *podPair) iperf(ctx context.Context, d time.Duration, args ...string) (result, error) {
	return p.iperfTo(ctx, d, portAddr(1).Addr(), args...)
}

// iperfTo is like iperf, for the given address of the second pod.
func (p *podPair) iperfTo(ctx context.Context, d time.Duration, to netip.Addr, args ...string) (result, error) {
	server := p.pod(1).command(ctx, "iperf3", "--server", "--one-off", "--forceflush")
	banner, err := server.StdoutPipe()
	if err == nil {
		err = server.Start()
	}
	if err != nil {
		return result{}, fmt.Errorf("start the iperf3 server: %w", err)
	}
	// The server's exit status is ignored, because the client reports every failure.
	defer kill(server)
	// The server prints its first line once it listens.
	if _, err := banner.Read(make([]byte, 1)); err != nil {
		return result{}, fmt.Errorf("wait for the iperf3 server: %w", err)
	}
	args = append(args, "--client", to.String(), "--json", "--time", strconv.Itoa(int(d.Seconds())))
	before := busyTime()
	out, err := p.pod(0).command(ctx, "iperf3", args...).Output()
	cpu := busyTime() - before
	var report struct {
		Error string
		End   struct {
			Sent     struct{ Bytes, Retransmits float64 } `json:"sum_sent"`
			Received struct{ Bytes, Seconds float64 }     `json:"sum_received"`
			Control  string                               `json:"sender_tcp_congestion"`
		}
	}
	err = errors.Join(err, json.Unmarshal(out, &report))
	sent, received := report.End.Sent, report.End.Received
	if err != nil || received.Bytes == 0 {
		return result{}, fmt.Errorf("run iperf3: %s: %w", report.Error, errors.Join(err, errNothingArrived))
	}
	if used := report.End.Control; used != "" && used != congestionControl && !slices.Contains(args, used) {
		return result{}, fmt.Errorf("%w: TCP used the congestion control %s", errWrongPath, used)
	}
	return result{
		value:       received.Bytes * 8 / 1e9 / received.Seconds,
		cpu:         cpu.Seconds() / (received.Bytes / 1e9),
		retransmits: 1e4 * sent.Retransmits / (sent.Bytes / float64(p.mtu()-segmentHeaders)),
	}, nil
}

var pingTime = regexp.MustCompile(`time=([0-9.]+) ms`)

// ping runs ping. The result's value is the median round-trip time in microseconds.
func (p *podPair) ping(ctx context.Context, d time.Duration) (result, error) {
	out, err := netns.Output(p.pod(0).command(ctx, "ping", "-n", "-i", fmt.Sprint(pingInterval.Seconds()),
		"-c", strconv.Itoa(int(d/pingInterval)), portAddr(1).Addr().String()))
	var times []float64
	for _, match := range pingTime.FindAllStringSubmatch(out, -1) {
		if ms, err := strconv.ParseFloat(match[1], 64); err == nil {
			times = append(times, 1e3*ms)
		}
	}
	if len(times) == 0 {
		return result{}, errors.Join(err, errNothingArrived)
	}
	return result{value: quantile(times, 0.5)}, err
}
