// SPDX-License-Identifier: Apache-2.0

package capture

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/gopacket/gopacket/pcapgo"

	"picot.dev/picot/agent/remedy"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
)

// Names gives a Writer the names of ports, networks and nodes.
type Names interface {
	// Snapshot returns the newest forwarding tables.
	Snapshot() *table.Snapshot
	// Endpoint returns the name of a port's endpoint, or "" if the name is not known.
	Endpoint(id table.PortID) string
	// Uplink returns the device name of the uplink with the given number.
	Uplink(number int) string
}

// Writer writes captured frames as a pcapng file, with one pcapng interface for each device and a comment on
// each frame.
type Writer struct {
	ng        *pcapgo.NgWriter
	out       *bufio.Writer
	names     Names
	maxFrames uint64
	snaplen   int
	devices   map[ledger.Device]*device
	order     []*device // the captured devices, in the order of their pcapng interface numbers
	frames    uint64
	// comments holds the recent comments, by the fields that they describe. Formatting one costs more than the rest
	// of writing a frame.
	comments map[commentKey][]string
	snapshot *table.Snapshot // the tables from which the comments have their names
}

// commentKey holds the fields of a [ledger.Captured] that its comment describes.
type commentKey struct {
	from, to                                 ledger.Device
	network                                  table.NetworkID
	verdict                                  walk.Verdict
	reason                                   walk.DropReason
	reply                                    bool
	sid                                      packet.IP
	segments, segmentLen, delivered, counted int
}

const (
	// segmentLengthKey is the key in the comment of a whole packet whose value is the length of its first segment's frame.
	segmentLengthKey = "segment-length"
	maxComments      = 4096
	// bufferSize is large, because each write to the control socket wakes the reader.
	bufferSize = 256 << 10
)

// device is a port or uplink in the capture file.
type device struct {
	of             ledger.Device
	name, endpoint string
	// number is the device's interface number in the pcapng file, or -1 if the file does not list the device
	// yet.
	number int
	frames uint64
}

// NewWriter returns a Writer for a valid request and writes the file header to out. A pcapng file
// must begin with an interface, so NewWriter adds one for the device given as first.
func NewWriter(out io.Writer, r Request, names Names, node string, first ledger.Device) (*Writer, error) {
	w := &Writer{
		names: names, maxFrames: r.Count, snaplen: r.Snaplen,
		devices: map[ledger.Device]*device{}, comments: map[commentKey][]string{},
	}
	section := pcapgo.NgWriterOptions{SectionInfo: pcapgo.NgSectionInfo{
		OS: "Linux", Application: "picot pcap", Comment: "frames received by node " + node + ", with their verdicts",
	}}
	d := w.device(first)
	w.out = bufio.NewWriterSize(out, bufferSize)
	var err error
	w.ng, err = pcapgo.NewNgWriterInterface(w.out, w.describe(d), section)
	if err != nil {
		return nil, err
	}
	w.devices[first] = d
	w.order = []*device{d}
	return w, w.Flush()
}

// describe gives a device the next free interface number in the pcapng file, and returns the pcapng
// description of that interface.
func (w *Writer) describe(d *device) pcapgo.NgInterface {
	d.number = len(w.order)
	i := pcapgo.NgInterface{Name: d.name, LinkType: layers.LinkTypeEthernet, SnapLength: uint32(w.snaplen), TimestampResolution: 9}
	if d.endpoint != "" {
		i.Description = "endpoint " + d.endpoint
	}
	return i
}

// device returns the device name and endpoint name of a port or uplink. The result can be cached because a
// port's ID is never reused. Names that are still unknown are looked up again on the next call.
func (w *Writer) device(of ledger.Device) *device {
	if d := w.devices[of]; d != nil {
		if d.endpoint == "" && of.Port != 0 {
			d.endpoint = w.names.Endpoint(of.Port)
		}
		return d
	}
	d := &device{of: of, number: -1}
	if n, ok := of.Uplink(); ok {
		d.name = w.names.Uplink(n)
		w.devices[of] = d
		return d
	}
	s, i := w.names.Snapshot(), of.Port.Index()
	if i < len(s.Ports) && s.Ports[i].ID == of.Port && s.Ports[i].Name != "" {
		d.name, d.endpoint = s.Ports[i].Name, w.names.Endpoint(of.Port)
		w.devices[of] = d
		return d
	}
	d.name = fmt.Sprintf("#%d", i)
	return d
}

// Full reports whether the requested number of frames has been written.
func (w *Writer) Full() bool { return w.maxFrames != 0 && w.frames >= w.maxFrames }

// Frames returns the number of frames written.
func (w *Writer) Frames() uint64 { return w.frames }

// Write adds a frame to the output, unless the output is full. Its interface is the device that received it, or for a
// frame that picot generated the device that got it.
func (w *Writer) Write(c *ledger.Captured) error {
	if w.Full() {
		return nil
	}
	from := w.device(cmp.Or(c.From, c.To))
	if from.number < 0 {
		if _, err := w.ng.AddInterface(w.describe(from)); err != nil {
			return err
		}
		w.devices[from.of] = from
		w.order = append(w.order, from)
	}
	from.frames++
	w.frames++
	return w.ng.WritePacketWithOptions(gopacket.CaptureInfo{
		Timestamp: time.Unix(0, c.Time), CaptureLength: len(c.Data), Length: c.Len, InterfaceIndex: from.number,
	}, c.Data, pcapgo.NgPacketOptions{Comments: w.cachedComment(c, from)})
}

// cachedComment returns the comment of a frame, as the only element of a list.
func (w *Writer) cachedComment(c *ledger.Captured, from *device) []string {
	if s := w.names.Snapshot(); s != w.snapshot || len(w.comments) == maxComments {
		w.snapshot = s
		clear(w.comments)
	}
	key := commentKey{c.From, c.To, c.Network, c.Verdict, c.Reason, c.Reply, c.SID, c.Segments, c.SegmentLen, c.Delivered, c.Counted}
	comment := w.comments[key]
	if comment == nil {
		comment = []string{w.comment(c, from)}
		if w.isNamed(c.From) && w.isNamed(c.To) {
			w.comments[key] = comment
		}
	}
	return comment
}

// isNamed reports whether the names of a device are final.
func (w *Writer) isNamed(of ledger.Device) bool {
	return of.Port == 0 || (w.devices[of] != nil && w.devices[of].endpoint != "")
}

// comment returns a frame's verdict and its details as key=value pairs.
func (w *Writer) comment(c *ledger.Captured, from *device) string {
	var b strings.Builder
	w.explain(c, from, func(key, value string) {
		if value != "" {
			b.WriteByte(' ')
			b.WriteString(key)
			b.WriteByte('=')
			b.WriteString(value)
		}
	})
	return b.String()[1:]
}

// explain describes what happened to a captured frame as key-value pairs, such as the verdict, the port and
// the drop reason. It passes each pair to the callback "say". A value may be empty.
func (w *Writer) explain(c *ledger.Captured, from *device, say func(key, value string)) {
	if c.From == (ledger.Device{}) {
		say("verdict", "generated")
	} else {
		say("verdict", c.Verdict.String())
		if c.Reason != walk.ReasonNone {
			say("reason", c.Reason.String())
		}
		say("policies", w.policies(c))
		say("port", from.name)
		say("endpoint", from.endpoint)
	}
	say("network", w.network(c.Network))
	if c.To != (ledger.Device{}) {
		to := w.device(c.To)
		say("to", to.name)
		say("to-endpoint", to.endpoint)
	}
	if c.SID != (packet.IP{}) {
		say("node", w.node(c.SID))
		say("sid", c.SID.String())
	}
	if c.Reply {
		say("icmp-error", "sent")
	}
	if c.Segments != 0 {
		say("segments", strconv.Itoa(c.Segments))
		say(segmentLengthKey, strconv.Itoa(c.SegmentLen))
	}
	if c.Delivered != 0 {
		say("segments-sent", strconv.Itoa(c.Delivered))
	}
	if c.Counted != 0 {
		say("counted", strconv.Itoa(c.Counted))
	}
}

// policies returns the policies that isolate the port at which a frame was denied, or "" for any other frame.
func (w *Writer) policies(c *ledger.Captured) string {
	var id table.PortID
	switch c.Reason {
	case walk.ReasonPolicyIngress:
		id = c.To.Port
	case walk.ReasonPolicyEgress:
		id = c.From.Port
	default:
		return ""
	}
	return remedy.DenyingPolicies(w.names.Snapshot().PortByID(id), c.Reason)
}

func (w *Writer) network(id table.NetworkID) string {
	if id == 0 {
		return ""
	}
	s := w.names.Snapshot()
	if n, ok := s.NetworkByID(id); ok {
		return s.Networks[n].Name
	}
	return fmt.Sprint(uint32(id))
}

func (w *Writer) node(sid packet.IP) string {
	s := w.names.Snapshot()
	if n, ok := s.NodeBySource(sid.Hi); ok {
		return s.Nodes[n].Name
	}
	return ""
}

// Flush writes buffered data to the output.
func (w *Writer) Flush() error { return errors.Join(w.ng.Flush(), w.out.Flush()) }

// Close ends the pcapng file with statistics for each interface: how many frames were written, and how many
// the capture missed. It does not close the underlying io.Writer.
//
// Close passes a callback to the argument "missed". For each port or uplink on which the capture missed
// frames, "missed" must call the callback once with the number of these frames.
func (w *Writer) Close(missed func(func(uplink bool, index int, frames uint64))) error {
	lost := map[*device]uint64{}
	missed(func(uplink bool, index int, frames uint64) {
		for _, d := range w.order {
			n, is := d.of.Uplink()
			sameUplink := uplink && is && n == index
			samePort := !uplink && !is && d.of.Port.Index() == index
			if sameUplink || samePort {
				// The workers keep one count of uncaptured frames for each port index. If an index was reused
				// during the capture, every port that had this index gets the whole count.
				lost[d] = frames
			}
		}
	})
	now := time.Now()
	for _, d := range w.order {
		err := w.ng.WriteInterfaceStats(d.number, pcapgo.NgInterfaceStatistics{
			LastUpdate: now, PacketsReceived: d.frames + lost[d], PacketsDropped: lost[d],
		})
		if err != nil {
			return err
		}
	}
	return w.Flush()
}
