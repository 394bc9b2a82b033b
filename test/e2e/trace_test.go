// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/agent/trace"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// privateIsApart is a Network's setting that separates the pods with the label group=private from those with group=open.
const privateIsApart = `isolation:
  deny:
  - from: [{namespaceSelector: {}, podSelector: {matchLabels: {group: open}}}]
    to: [{namespaceSelector: {}, podSelector: {matchLabels: {group: private}}}]
  - from: [{namespaceSelector: {}, podSelector: {matchLabels: {group: private}}}]
    to: [{namespaceSelector: {}, podSelector: {matchLabels: {group: open}}}]
`

// tracing is a lab with two nodes in the network red. The first node has the pods a, b and s; pod s has the port
// security MACAndIP. The second node has the pods c and x; pod x is in the isolated group "private". Pod b has the
// network's MTU, and the other pods have a larger one.
type tracing struct {
	*lab.Lab
	t             *testing.T
	n1, n2        *lab.Node
	a, b, s, c, x *lab.Pod
}

func newTracing(t *testing.T, options lab.Options) *tracing {
	t.Helper()
	d := &tracing{Lab: newLab(t, options), t: t}
	testkit.Must(t, d.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"},
		"gateway: {mac: \"02:00:00:00:00:fe\", addresses: [10.0.0.1, \"fd00:10::1\"]}\n"+privateIsApart+
			"grants: [{namespaces: [default], podLabels: {app: secured}, portSecurity: MACAndIP}]"))
	var err error
	for i, n := range []**lab.Node{&d.n1, &d.n2} {
		*n, err = d.AddNode(lab.NodeOptions{Name: fmt.Sprintf("node%d", i+1)})
		testkit.Must(t, err)
	}
	for i, p := range []struct {
		at         **lab.Pod
		node       *lab.Node
		group, app string
	}{{&d.a, d.n1, "open", "a"}, {&d.b, d.n1, "open", "b"}, {&d.s, d.n1, "open", "secured"}, {&d.c, d.n2, "open", "c"}, {&d.x, d.n2, "private", "x"}} {
		mtu := d.podMTU()
		if p.at == &d.b {
			mtu = d.MTU()
		}
		*p.at, err = d.AddPod(lab.PodOptions{
			Name: string(rune('a' + i)), Node: p.node, Network: "red", Labels: map[string]string{"group": p.group, "app": p.app}, MTU: mtu,
			MAC: fmt.Sprintf("02:00:00:00:00:1%d", i), Addresses: []string{fmt.Sprintf("10.0.0.1%d", i), fmt.Sprintf("fd00:10::1%d", i)},
		})
		testkit.Must(t, err)
	}
	for _, n := range []*lab.Node{d.n1, d.n2} {
		testkit.Must(t, n.Start(testkit.Context(t)))
	}
	testkit.Must(t, d.n1.WaitReady(testkit.Context(t), 3))
	testkit.Must(t, d.n2.WaitReady(testkit.Context(t), 2))
	awaitSessions(t, d.n1, d.n2)
	return d
}

// podMTU returns the MTU of all pods but b. It exceeds the network's.
func (d *tracing) podMTU() int { return d.MTU() + model.SRv6Overhead }

// in returns a copy of d that reports failures to the subtest t.
func (d *tracing) in(t *testing.T) *tracing {
	one := *d
	one.t = t
	return &one
}

// picot runs "picot trace" on the first node.
func (d *tracing) picot(args ...string) (string, error) {
	args = append([]string{"trace", "--run-dir", d.n1.RunDir()}, args...)
	return d.n1.Run(testkit.Context(d.t), picot, args...)
}

// trace requests a trace directly from the first node's agent, which is much faster than running "picot trace".
func (d *tracing) trace(args ...string) (r trace.Result) {
	d.t.Helper()
	query := url.Values{}
	for i := 0; i < len(args); i += 2 {
		query.Set(strings.TrimPrefix(args[i], "--"), args[i+1])
	}
	request, err := trace.ParseQuery(query)
	testkit.Must(d.t, err)
	body, err := control.Get(testkit.Context(d.t), d.n1.RunDir(), "/trace?"+request.Query())
	testkit.Must(d.t, err)
	testkit.Must(d.t, json.Unmarshal(body, &r))
	return r
}

// traffic returns the counters of a port or an uplink of the first node.
func (d *tracing) traffic(device string) status.Traffic {
	d.t.Helper()
	s := statusOf(d.t, d.n1)
	for _, p := range s.Ports {
		if p.Device == device {
			return p.Traffic
		}
	}
	for _, u := range s.Uplinks {
		if u.Device == device {
			return u.Traffic
		}
	}
	if s.UDP != nil && s.UDP.Device == device {
		return s.UDP.Traffic
	}
	d.t.Fatalf("no device %s", device)
	return status.Traffic{}
}

// cell returns the value of the counter that matches a trace's verdict and reason.
func cell(t status.Traffic, r trace.Result) uint64 {
	switch r.Verdict {
	case "local":
		return t.Local
	case "remote":
		return t.Remote
	case "answered":
		return t.Answered
	case "consumed":
		return t.ConsumedAs[r.Reason]
	case "passed":
		return t.XDP.Passed
	}
	return t.Drops[r.Reason]
}

// A trace predicts how the agent handles a frame. When the test really sends the frame, the predicted counter increases
// and the predicted output frame appears. The trace itself changes no counter.
func TestTraceComesTrue(t *testing.T) {
	t.Parallel()
	overBothTransports(t, testTraceComesTrue)
}

func testTraceComesTrue(t *testing.T, options lab.Options) {
	t.Parallel()
	d := newTracing(t, options)
	type row struct {
		want string // verdict and reason
		in   *lab.Pod
		args string
	}
	longToOtherNode := "remote" // the UDP transport carries any length
	if d.Transport() == model.Native {
		longToOtherNode = "dropped too_big"
	}
	rows := []row{
		{"dropped unknown_unicast", d.a, "--dst 10.0.0.99 --dst-mac 02:00:00:00:99:99"},
		{"dropped unknown_unicast", d.a, "--dst fd00:10::99 --dst-mac 02:00:00:00:99:99"},
		{"dropped spoofed_mac", d.s, "--dst 10.0.0.11 --src-mac 02:00:00:00:77:77"},
		{"dropped spoofed_ip", d.s, "--dst 10.0.0.11 --src 10.0.0.66"},
		{"dropped spoofed_ip", d.s, "--dst fd00:10::11 --src fd00:10::66"},
		{"dropped invalid_source_mac", d.a, "--dst 10.0.0.11 --src-mac 03:00:00:00:00:01"},
		{"dropped unanswered_unknown_address", d.a, "--arp-for 10.0.0.99"},
		{"dropped unanswered_unknown_address", d.a, "--nd-for fd00:10::99"},
		{"consumed unanswered_same_port", d.a, "--arp-for 10.0.0.10 --src 0.0.0.0"},
		{"consumed unanswered_same_port", d.a, "--nd-for fd00:10::10 --src ::"},
		{"dropped not_flooded_mdns", d.a, "--dst 224.0.0.251 --dport 5353"},
		{"dropped not_flooded_mdns", d.a, "--dst ff02::fb --dport 5353"},
		{"dropped segment_denied", d.a, "--dst 10.0.0.14"},
		{"dropped segment_denied", d.a, "--dst fd00:10::14"},
		{"dropped too_big", d.a, fmt.Sprint("--dst 10.0.0.11 --size ", d.podMTU())},
		{"dropped too_big", d.a, fmt.Sprint("--dst fd00:10::11 --size ", d.podMTU())},
		{longToOtherNode, d.a, fmt.Sprint("--dst 10.0.0.13 --size ", d.podMTU())},
		{longToOtherNode, d.a, fmt.Sprint("--dst fd00:10::13 --size ", d.podMTU())},
		{"dropped gateway_no_neighbor", d.a, "--dst 10.0.0.99 --dst-mac 02:00:00:00:00:fe"},
		{"dropped gateway_no_route", d.a, "--dst 192.0.2.1"},
		{"answered", d.a, "--arp-for 10.0.0.13"},
		{"answered", d.a, "--nd-for fd00:10::13"},
		{"answered", d.a, "--nd-for fd00:10::13 --src ::"},
		{"answered", d.a, "--dst fd00:10::1"},
		{"local", d.a, "--dst 10.0.0.11 --proto udp --dport 9"},
		{"local", d.a, "--dst fd00:10::11 --proto udp --dport 9"},
		{"remote", d.a, fmt.Sprint("--dst 10.0.0.13 --proto udp --dport 9 --size ", d.MTU())},
		{"remote", d.a, "--dst fd00:10::13 --proto tcp"},
		{"local", nil, "--from-node node2 --network red --src 10.0.0.13 --dst 10.0.0.10 --proto udp --dport 9"},
		{"local", nil, "--from-node node2 --network red --src fd00:10::13 --dst fd00:10::10 --proto udp --dport 9"},
		{"local", d.a, "--dst default/b"},
		{"remote", d.a, "--dst default/d --src fd00:10::10"},
	}
	if d.Transport() == model.Native {
		// No agent sends these packets, and the UDP transport accepts packets only from an agent.
		rows = append(rows, []row{
			{"dropped segment_denied", nil, "--from-node node2 --network red --src 10.0.0.13 --dst 10.0.0.10 --segment 0"},
			{"dropped segment_denied", nil, "--from-node node2 --network red --src fd00:10::13 --dst fd00:10::10 --segment 0"},
			{"dropped outer_network_unknown", nil, "--from-node node2 --network 4711 --src-mac 02:00:00:00:00:13 --dst-mac 02:00:00:00:00:10"},
			{"dropped destination_not_local", nil, "--from-node node2 --network red --src 10.0.0.13 --dst 10.0.0.14"},
			{"passed", nil, "--frame " + hex.EncodeToString(elsewhere(t, d))},
		}...)
	}
	captures := map[string]*capture{}
	for _, p := range []*lab.Pod{d.a, d.b, d.s, d.c} {
		captures[p.Device] = startCapture(t, p.Netns(), lab.PodDevice)
	}
	captures[lab.UplinkDevice] = startCapture(t, d.UnderlayNetns(), d.n1.RouterIf)
	// Run all traces first, and check that none changes a counter. Probes and the pods' own frames change counters
	// every few seconds, so each trace is checked alone, and is repeated if such a frame has arrived meanwhile.
	results := make([]trace.Result, len(rows))
	for i, r := range rows {
		in := uplinkName(d.Lab)
		if r.in != nil {
			in = r.in.Device
		}
		testkit.Eventually(t, "the counters do not change during the trace of "+r.args, func() error {
			before := d.books()
			results[i] = d.trace(append(strings.Fields(r.args), "--in", in)...)
			if after := d.books(); !reflect.DeepEqual(before, after) {
				return fmt.Errorf("the status changed from %+v to %+v", before, after)
			}
			return nil
		})
	}
	for i, r := range rows {
		t.Run(fmt.Sprintf("%02d %s", i, r.want), func(t *testing.T) {
			d, got := d.in(t), results[i]
			if v := strings.TrimSpace(got.Verdict + " " + got.Reason); v != r.want {
				t.Fatalf("%s: traced %q, want %q", r.args, v, r.want)
			}
			frame, err := hex.DecodeString(got.Frame.Hex)
			testkit.Must(t, err)
			netns, from := d.UnderlayNetns(), d.n1.RouterIf
			switch {
			case r.in != nil:
				netns, from = r.in.Netns(), lab.PodDevice
			case d.Transport() == model.UDP:
				// Only the second node's agent can encrypt the packet, so its pod sends the inner frame.
				netns, from = d.c.Netns(), lab.PodDevice
				frame = innerFrame(frame)
			default:
				d.addressed(frame)
			}
			before := d.traffic(got.In.Device)
			testkit.Eventually(t, "the agent handles the frame as traced: "+r.args, func() error {
				sendRaw(t, netns, from, frame)
				now := d.traffic(got.In.Device)
				if n := cell(now, got) - cell(before, got); n == 0 {
					return fmt.Errorf("%s was not counted: %+v, before %+v", r.want, now, before)
				}
				return d.leaves(got, captures)
			})
		})
	}
	t.Run("captures and errors", d.capturesAndErrors)
	t.Run("captured by picot", d.capturedByPicot)
}

// books returns the first node's status without the fields that change even when there is no traffic.
func (d *tracing) books() any {
	d.t.Helper()
	s := statusOf(d.t, d.n1)
	s.Workers = nil
	s.Applies = 0
	s.LastMinute = nil
	return s
}

// innerFrame returns the pod's frame that an SRv6 packet without an SRH carries.
func innerFrame(outer []byte) []byte { return outer[packet.EthernetLen+packet.IPv6Len:] }

// leaves returns an error if the trace predicts an output frame and the capture on the output device lacks that frame.
func (d *tracing) leaves(got trace.Result, captures map[string]*capture) error {
	if got.Out == nil {
		return nil
	}
	want, err := hex.DecodeString(got.Out.Frame.Hex)
	if err != nil {
		return err
	}
	c := captures[got.Out.Device]
	if got.Out.Device == status.UDPUplink {
		// The underlay carries only ciphertext, so look for the frame in the pod that receives it.
		c = captures[d.c.Device]
		want = innerFrame(want)
	}
	if c == nil || len(c.all(func(f captured) bool { return !f.outgoing && bytes.Equal(f.data, want) })) == 0 {
		return fmt.Errorf("%s did not get %s", got.Out.Device, got.Out.Frame.Text)
	}
	return nil
}

// addressed sets a frame's destination MAC to that of the first node's uplink.
func (d *tracing) addressed(frame []byte) {
	d.t.Helper()
	testkit.Must(d.t, d.n1.Do(func() error {
		i, err := net.InterfaceByName(lab.UplinkDevice)
		if err == nil {
			copy(frame, i.HardwareAddr)
		}
		return err
	}))
}

// elsewhere returns a frame with a UDP packet to the first node's own IPv6 address, which is not a SID.
func elsewhere(t *testing.T, d *tracing) []byte {
	t.Helper()
	f := append([]byte{2, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 2, 0x86, 0xdd, 0x60, 0, 0, 0, 0, 8, 17, 64}, d.n1.Router.AsSlice()...)
	f = append(append(f, d.n1.Address.AsSlice()...), 0, 9, 0, 9, 0, 8, 0, 0)
	return binary.BigEndian.AppendUint16(f[:len(f)-2], 1)
}

// capturesAndErrors checks that "picot trace" reads a frame from a pcap file, explains invalid arguments, and sets its
// exit status with --exit-code.
func (d *tracing) capturesAndErrors(t *testing.T) {
	d = d.in(t)
	uplink := uplinkName(d.Lab)
	frame, err := hex.DecodeString(d.trace("--in", uplink, "--from-node", "node2", "--network", "red", "--src", "10.0.0.13", "--dst", "10.0.0.10").Frame.Hex)
	testkit.Must(t, err)
	file := filepath.Join(t.TempDir(), "one.pcap")
	head := []byte{0xd4, 0xc3, 0xb2, 0xa1, 2, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 4, 0, 1, 0, 0, 0}
	record := binary.LittleEndian.AppendUint32(make([]byte, 8), uint32(len(frame)))
	record = binary.LittleEndian.AppendUint32(record, uint32(len(frame)))
	testkit.Must(t, os.WriteFile(file, append(append(head, record...), frame...), 0o600))
	var got trace.Result
	out, err := d.picot("--in", uplink, "--read", file, "-o", "json")
	testkit.Must(t, err)
	testkit.Must(t, json.Unmarshal([]byte(out), &got))
	if got.Verdict != "local" || got.Out.Device != d.a.Device {
		t.Errorf("trace of the file = %+v, want local delivery to pod a", got)
	}
	out, err = d.picot("--in", uplink, "--read", file, "-o", "yaml")
	if err != nil || !strings.Contains(out, "\nverdict: local\n") {
		t.Errorf("trace with -o yaml: %v, want the verdict local:\n%s", err, out)
	}
	for args, say := range map[string]string{
		"--in " + uplink + " --read " + file + " --number 2": "frame 2 does not exist: the file has 1",
		"--in nowhere --dst 10.0.0.10":                       "no such device or endpoint on node node1",
		"--in default/aa --dst 10.0.0.10":                    "did you mean default/a",
		"--in " + uplink + " --frame 0g":                     "not a hex digit",
	} {
		out, err := d.picot(strings.Fields(args)...)
		if err == nil || !strings.Contains(out+err.Error(), say) {
			t.Errorf("%s: %v\n%s\nwant %q", args, err, out, say)
		}
	}
	narrow := d.b
	if d.Transport() == model.Native {
		narrow = d.c // the underlay limits the path to this pod
	}
	out, err = d.picot("-v", "--in", "default/a", "--dst", narrow.IP4().String(), "--size", fmt.Sprint(d.podMTU()))
	if err != nil || !strings.Contains(out, "dropped too_big") || !strings.Contains(out, fmt.Sprint("ICMP fragmentation needed, MTU ", d.MTU())) {
		t.Errorf("trace of a packet above the MTU: %v, want the drop reason too_big and an ICMP error:\n%s", err, out)
	}
	for to, code := range map[string]int{"default/b": 0, "default/e": 2, "default/none": 1} {
		_, err := d.picot("--in", "default/a", "--dst", to, "--exit-code")
		var exit *exec.ExitError
		errors.As(err, &exit)
		if (err == nil) != (code == 0) || (exit != nil && exit.ExitCode() != code) {
			t.Errorf("to %s: %v, want exit status %d", to, err, code)
		}
	}
}

// capturedByPicot captures a dropped frame with "picot pcap", and checks that a trace of the file equals the trace of
// the original frame.
func (d *tracing) capturedByPicot(t *testing.T) {
	d = d.in(t)
	file := filepath.Join(t.TempDir(), "drops.pcapng")
	want := d.trace("--in", d.a.Device, "--dst", "fd00:10::99", "--dst-mac", "02:00:00:00:99:99")
	frame, err := hex.DecodeString(want.Frame.Hex)
	testkit.Must(t, err)
	pcap := d.n1.Command(testkit.Context(t), picot, "pcap", "--run-dir", d.n1.RunDir(), "--port", d.a.Device,
		"--reason", want.Reason, "--count", "1", "-w", file)
	testkit.Must(t, pcap.Start())
	ended := make(chan error, 1)
	go func() { ended <- pcap.Wait() }()
	testkit.Eventually(t, "a frame is captured", func() error {
		sendRaw(t, d.a.Netns(), lab.PodDevice, frame)
		select {
		case err := <-ended:
			testkit.Must(t, err)
			return nil
		case <-time.After(50 * time.Millisecond):
			return errNone
		}
	})
	var got trace.Result
	out, err := d.picot("--in", d.a.Device, "--read", file, "-o", "json")
	testkit.Must(t, err)
	testkit.Must(t, json.Unmarshal([]byte(out), &got))
	if !reflect.DeepEqual(got, want) {
		t.Errorf("traced %+v\nwant %+v", got, want)
	}
}
