// SPDX-License-Identifier: Apache-2.0

package capture

import (
	"bytes"
	"errors"
	"io"
	"net/netip"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gopacket/gopacket/pcapgo"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/filter"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

func TestRequestTravels(t *testing.T) {
	for _, r := range []Request{
		{Snaplen: ledger.MaxSnaplen},
		{
			ID: "x&y", Port: "default/a", Network: "red", Filter: filter.Set{
				Verdicts: []string{"dropped", "consumed"}, Reasons: []string{"runt", "spoofed_ip"}, Dropped: true,
				MAC: "02:00:00:00:00:0a", IP: "fd00::a", Protocol: "tcp", L4Port: "80",
			},
			Snaplen: 64, Count: 7, Duration: 90 * time.Second,
		},
	} {
		q, err := url.ParseQuery(r.Query().Encode())
		if err != nil {
			t.Fatal(err)
		}
		if got, err := ParseQuery(q); err != nil || !reflect.DeepEqual(got, r) {
			t.Errorf("%+v, %v, want %+v", got, err, r)
		}
	}
}

func TestWrongRequestsAreNamed(t *testing.T) {
	for query, say := range map[string]string{
		"reason=nosuch":   `--reason: unknown drop reason "nosuch"`,
		"reason=none":     `--reason: unknown drop reason "none"`,
		"mac=02:00":       "--mac: not a MAC address",
		"ip=10.0.0.0/24":  `--ip "10.0.0.0/24": give an address`,
		"ip=fe80::1%25lo": "give an address",
		"snaplen=-1":      "--snaplen -1: give 1 to 262144 bytes",
		"snaplen=300000":  "give 1 to 262144 bytes",
		"snaplen=x":       `--snaplen: invalid value "x"`,
		"count=-1":        `--count: invalid value "-1"`,
		"duration=-1s":    "--duration -1s: give a time",
		"dropped=perhaps": `--dropped: invalid value "perhaps"`,
		// If the agent ignored these mistakes, the capture would have no filter and show every frame.
		"prot=v-a":                       `unknown parameter "prot": choose one of id, port,`,
		"port=v-a&port=v-b":              `parameter "port" is given 2 times: give it once`,
		"ip=10.0.0.1&ip=10.0.0.1":        `parameter "ip" is given 2 times`,
		"port=":                          "--port is given, but empty: give a value, or leave it out",
		"dropped=":                       "--dropped is given, but empty",
		"reason=runt&reason=":            "--reason is given, but empty",
		"protocol=quic":                  `--protocol: unknown protocol "quic": use tcp,`,
		"l4-port=0":                      `--l4-port "0": give a number from 1 to 65535`,
		"l4-port=65536":                  "give a number from 1 to 65535",
		"l4-port=80&protocol=icmp":       "the protocol icmp has no ports",
		"verdict=bogus":                  `unknown verdict "bogus"`,
		"verdict=forwarded&dropped=true": "--dropped contradicts --verdict",
	} {
		q, err := url.ParseQuery(query)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := ParseQuery(q); !errors.Is(err, ErrRequest) || !strings.Contains(err.Error(), say) {
			t.Errorf("%s: %v, want %q", query, err, say)
		}
	}
}

func FuzzParseQuery(f *testing.F) {
	f.Add("reason=runt&reason=spoofed_ip&snaplen=512&ip=fd00::a&mac=02:00:00:00:00:0a&count=1&duration=1s&dropped=1")
	f.Fuzz(func(t *testing.T, s string) {
		q, err := url.ParseQuery(s)
		if err != nil {
			return
		}
		r, err := ParseQuery(q)
		if err != nil {
			return
		}
		if again, err := ParseQuery(r.Query()); err != nil || !reflect.DeepEqual(again.Options(), r.Options()) {
			t.Fatalf("the request %+v was encoded and parsed again as %+v, %v", r, again, err)
		}
	})
}

// named is a fake source of the names that a capture shows. It has names for the port v-a (endpoint default/a, network
// red), the uplink up0 and the node node2.
type named struct {
	*table.Builder
	a table.PortID
}

func (n named) Endpoint(id table.PortID) string {
	if id == n.a {
		return "default/a"
	}
	return ""
}
func (n named) Uplink(int) string { return "up0" }

func newNamed(t *testing.T) named {
	t.Helper()
	n := named{Builder: table.NewBuilder()}
	self, err := srv6.LocatorFrom(netip.MustParsePrefix("2001:db8:0:1::/64"))
	other, err2 := srv6.LocatorFrom(netip.MustParsePrefix("2001:db8:0:2::/64"))
	n.SetSelf(self, srv6.DefaultFunction, packet.HashKey{1, 2})
	id, err3 := n.NewPortID()
	n.a = id
	if err := errors.Join(err, err2, err3, n.SetNetwork(model.Network{ID: 100, Name: "red"}),
		n.SetNode(table.Node{Name: "node2", Locator: other, Alive: true}),
		n.SetPort(table.Port{ID: id, Name: "v-a", Network: 100, MAC: packet.MAC{2, 0, 0, 0, 0, 1}}),
	); err != nil {
		t.Fatal(err)
	}
	return n
}

// An independent pcapng reader must find three things in the file: an interface for each device, each frame with its
// comment, and the number of frames that the capture missed.
func TestFileIsWhole(t *testing.T) {
	n := newNamed(t)
	a, up := ledger.PortDevice(n.a), ledger.UplinkDevice(0)
	gone := ledger.PortDevice(table.NewPortID(9, 3))
	sid := packet.IPFromAddr(netip.MustParseAddr("2001:db8:0:2:d20:0:6400:7"))
	frames := []struct {
		ledger.Captured
		device, comment string
	}{
		{ledger.Captured{From: a, To: up, Network: 100, Verdict: walk.Remote, SID: sid}, "v-a",
			"verdict=remote port=v-a endpoint=default/a network=red to=up0 node=node2 sid=2001:db8:0:2:d20:0:6400:7"},
		{ledger.Captured{From: up, To: a, Network: 100, Verdict: walk.Local}, "up0", "verdict=local port=up0 network=red to=v-a to-endpoint=default/a"},
		{ledger.Captured{From: a, Network: 100, Reason: walk.ReasonTooBig, Reply: true}, "v-a",
			"verdict=dropped reason=too_big port=v-a endpoint=default/a network=red icmp-error=sent"},
		{ledger.Captured{From: up, Reason: walk.ReasonOuterSource}, "up0", "verdict=dropped reason=outer_source_unknown port=up0"},
		{ledger.Captured{From: gone, Network: 300, Reason: walk.ReasonNetwork}, "#9", "verdict=dropped reason=network_unknown port=#9 network=300"},
		{ledger.Captured{To: a, Network: 100, Verdict: walk.Answered}, "v-a", "verdict=generated network=red to=v-a to-endpoint=default/a"},
		{ledger.Captured{From: up, To: a, Network: 100, Verdict: walk.Local, Segments: 3, SegmentLen: 70}, "up0",
			"verdict=local port=up0 network=red to=v-a to-endpoint=default/a segments=3 segment-length=70"},
		{ledger.Captured{From: up, To: a, Network: 100, Reason: walk.ReasonTXFull, Segments: 3, SegmentLen: 70, Delivered: 2}, "up0",
			"verdict=dropped reason=" + walk.ReasonTXFull.String() + " port=up0 network=red to=v-a to-endpoint=default/a segments=3 segment-length=70 segments-sent=2"},
	}
	var file bytes.Buffer
	w, err := NewWriter(&file, Request{Snaplen: 64}, n, "node1", up)
	if err != nil {
		t.Fatal(err)
	}
	start := time.Unix(1_700_000_000, 123)
	for i := range frames {
		c := &frames[i].Captured
		c.Time = start.Add(time.Duration(i)).UnixNano()
		c.Data = bytes.Repeat([]byte{byte(i)}, 20+i)
		c.Len = 100
		if err := w.Write(c); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(func(f func(bool, int, uint64)) {
		f(false, n.a.Index(), 5)
		f(true, 0, 6)
		f(false, 77, 7)
	}); err != nil {
		t.Fatal(err)
	}
	r, err := pcapgo.NewNgReader(&file, pcapgo.NgReaderOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if s := r.SectionInfo(); s.Application != "picot pcap" || !strings.Contains(s.Comment, "node1") {
		t.Errorf("the section header lacks the application or the node: %+v", s)
	}
	for i, f := range frames {
		data, info, o, err := r.ReadPacketDataWithOptions()
		if err != nil {
			t.Fatal(err)
		}
		device, err := r.Interface(info.InterfaceIndex)
		if err != nil || device.Name != f.device || device.SnapLength != 64 {
			t.Errorf("frame %d: interface %+v, %v, want %s", i, device, err, f.device)
		}
		if len(o.Comments) != 1 || o.Comments[0] != f.comment {
			t.Errorf("frame %d: %q, want %q", i, o.Comments, f.comment)
		}
		if !bytes.Equal(data, f.Data) || info.Length != 100 || !info.Timestamp.Equal(start.Add(time.Duration(i))) {
			t.Errorf("frame %d has the wrong data, length or time: %x %+v", i, data, info)
		}
	}
	if _, _, err := r.ReadPacketData(); !errors.Is(err, io.EOF) {
		t.Errorf("after the last frame: got %v, want EOF", err)
	}
	for i, want := range []struct{ received, dropped uint64 }{{4 + 6, 6}, {3 + 5, 5}, {1, 0}} {
		d, err := r.Interface(i)
		if err != nil || d.Statistics.PacketsReceived != want.received || d.Statistics.PacketsDropped != want.dropped {
			t.Errorf("interface %d: %+v, %v, want %+v", i, d.Statistics, err, want)
		}
	}
}

// late works like named, but returns an endpoint's name only after several calls.
type late struct {
	named
	questions *int
}

func (l late) Endpoint(id table.PortID) string {
	*l.questions++
	if *l.questions <= 2 {
		return ""
	}
	return l.named.Endpoint(id)
}

// A port's endpoint may be unknown during the port's first frames. The writer repeats the lookup until the endpoint's
// name is known, and from then on puts that name in the frames' comments.
func TestEndpointsAreAskedForUntilKnown(t *testing.T) {
	var file bytes.Buffer
	questions := 0
	n := late{newNamed(t), &questions}
	up, a := ledger.UplinkDevice(0), ledger.PortDevice(n.a)
	w, err := NewWriter(&file, Request{Snaplen: 64}, n, "node1", up)
	if err != nil {
		t.Fatal(err)
	}
	const frames = 6
	for i := range frames {
		c := ledger.Captured{From: a, To: up, Verdict: walk.Remote, Data: make([]byte, 20), Len: 20}
		if i%2 == 1 {
			c.From = up
			c.To = a
			c.Verdict = walk.Local
		}
		if err := w.Write(&c); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	r, err := pcapgo.NewNgReader(&file, pcapgo.NgReaderOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for i := range frames {
		_, _, o, err := r.ReadPacketDataWithOptions()
		if err != nil {
			t.Fatal(err)
		}
		if known := i >= 2; strings.Contains(o.Comments[0], "endpoint=default/a") != known {
			t.Errorf("frame %d: the comment is %q, want the endpoint only from frame 2 on", i, o.Comments)
		}
	}
	if questions != 3 {
		t.Errorf("the writer asked for the endpoint %d times, want 3", questions)
	}
}

func TestCountEndsTheFile(t *testing.T) {
	n := newNamed(t)
	a := ledger.PortDevice(n.a)
	w, err := NewWriter(io.Discard, Request{Snaplen: 64, Count: 2}, n, "node1", a)
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []uint64{1, 2, 2} {
		if err := w.Write(&ledger.Captured{From: a, Data: make([]byte, 20), Len: 20}); err != nil {
			t.Fatal(err)
		}
		if w.Full() != (want == 2) || w.Frames() != want {
			t.Errorf("after frame %d: wrong state of the writer: full %t, %d frames", i, w.Full(), w.Frames())
		}
	}
}
