// SPDX-License-Identifier: Apache-2.0

package capture

import (
	"bytes"
	"encoding/binary"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/gopacket/gopacket/pcapgo"

	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

// frames returns four test frames of different lengths.
func frames() [][]byte {
	var all [][]byte
	for i, n := range []int{60, 61, 1514, 9014} {
		all = append(all, bytes.Repeat([]byte{byte(i + 1)}, n))
	}
	return all
}

func info(b []byte, length int) gopacket.CaptureInfo {
	return gopacket.CaptureInfo{Timestamp: time.Unix(1, 0), CaptureLength: len(b), Length: length}
}

func pcapFile(t testing.TB, kind layers.LinkType, all ...[]byte) []byte {
	t.Helper()
	var file bytes.Buffer
	w := pcapgo.NewWriter(&file)
	testkit.Must(t, w.WriteFileHeader(1<<16, kind))
	for _, b := range all {
		testkit.Must(t, w.WritePacket(info(b, len(b)), b))
	}
	return file.Bytes()
}

func pcapngFile(t testing.TB, kind layers.LinkType, all ...[]byte) []byte {
	t.Helper()
	var file bytes.Buffer
	w, err := pcapgo.NewNgWriter(&file, kind)
	testkit.Must(t, err)
	for _, b := range all {
		testkit.Must(t, w.WritePacket(info(b, len(b)), b))
	}
	testkit.Must(t, w.Flush())
	return file.Bytes()
}

// bigEndian converts a little-endian pcap file of frames() to big-endian.
func bigEndian(b []byte) []byte {
	b = bytes.Clone(b)
	turn := func(at, n int) {
		for i := range n / 2 {
			b[at+i], b[at+n-1-i] = b[at+n-1-i], b[at+i]
		}
	}
	for _, f := range [][2]int{{0, 4}, {4, 2}, {6, 2}, {8, 4}, {12, 4}, {16, 4}, {20, 4}} {
		turn(f[0], f[1])
	}
	for at := 24; at < len(b); {
		n := int(binary.LittleEndian.Uint32(b[at+8:]))
		for i := range 4 {
			turn(at+4*i, 4)
		}
		at += 16 + n
	}
	return b
}

// block returns a pcapng block in the given byte order.
func block(o binary.AppendByteOrder, kind uint32, body []byte) []byte {
	for len(body)%4 != 0 {
		body = append(body, 0)
	}
	b := o.AppendUint32(o.AppendUint32(nil, kind), uint32(len(body)+12))
	return o.AppendUint32(append(b, body...), uint32(len(body)+12))
}

// oldBlocks returns a pcapng file that uses Simple Packet Blocks and obsolete Packet Blocks.
func oldBlocks(o binary.AppendByteOrder, all ...[]byte) []byte {
	const (
		ngSection    = 0x0a0d0d0a
		ngOrder      = 0x1a2b3c4d
		ngInterface  = 1
		ngPacketOld  = 2
		ngSimple     = 3
		linkEthernet = 1
	)
	section := append(o.AppendUint16(o.AppendUint32(nil, ngOrder), 1), 0, 0, 255, 255, 255, 255, 255, 255, 255, 255)
	file := block(o, ngSection, section)
	file = append(file, block(o, ngInterface, o.AppendUint32(append(o.AppendUint16(nil, linkEthernet), 0, 0), 0))...)
	for i, b := range all {
		n := uint32(len(b))
		if i%2 == 0 {
			file = append(file, block(o, ngSimple, append(o.AppendUint32(nil, n), b...))...)
			continue
		}
		head := append(o.AppendUint16(nil, 0), 0, 0, 0, 0, 0, 0, 0, 0, 0, 0)
		file = append(file, block(o, ngPacketOld, append(o.AppendUint32(o.AppendUint32(head, n), n), b...))...)
	}
	return file
}

func captures(t testing.TB) map[string][]byte {
	all := frames()
	little := pcapFile(t, layers.LinkTypeEthernet, all...)
	ng := pcapngFile(t, layers.LinkTypeEthernet, all...)
	return map[string][]byte{
		"pcap": little, "pcap, big-endian": bigEndian(little), "pcapng": ng,
		"pcapng, old blocks":    oldBlocks(binary.LittleEndian, all...),
		"pcapng, big-endian":    oldBlocks(binary.BigEndian, all...),
		"pcapng, two sections":  append(oldBlocks(binary.BigEndian, all[:2]...), pcapngFile(t, layers.LinkTypeEthernet, all[2:]...)...),
		"pcapng, unknown block": append(append(bytes.Clone(ng[:0]), ng...), block(binary.LittleEndian, 0x0bad, []byte("what"))...),
	}
}

func TestReadFrame(t *testing.T) {
	for name, file := range captures(t) {
		for i, want := range frames() {
			got, err := ReadFrame(bytes.NewReader(file), i+1, "va")
			if err != nil || !bytes.Equal(got, want) {
				t.Errorf("%s: frame %d was read wrongly: %d bytes, %v", name, i+1, len(got), err)
			}
		}
		_, err := ReadFrame(bytes.NewReader(file), 5, "va")
		if !errors.Is(err, ErrNoFrame) || !strings.Contains(err.Error(), "frame 5 does not exist: the file has 4") {
			t.Errorf("%s: for the missing frame 5, got %v, want ErrNoFrame with the number of frames", name, err)
		}
	}
}

// A trace of the whole packet would report that it is too big.
func TestReadFrameReturnsTheFirstSegmentOfAWholePacket(t *testing.T) {
	whole := walktest.UDPFrame(walktest.MACB, walktest.MACA, false, 7, 30000)
	var file bytes.Buffer
	w, err := pcapgo.NewNgWriter(&file, layers.LinkTypeEthernet)
	testkit.Must(t, err)
	comment := pcapgo.NgPacketOptions{Comments: []string{"verdict=local segments=25 segment-length=1242"}}
	testkit.Must(t, w.WritePacketWithOptions(info(whole, len(whole)), whole, comment))
	testkit.Must(t, w.Flush())
	got, err := ReadFrame(&file, 1, "va")
	testkit.Must(t, err)
	var l packet.Layout
	if len(got) != 1242 || !packet.Parse(got, &l) || !l.Plain {
		t.Errorf("got %d bytes that begin with %.50x, want a datagram of 1242 bytes", len(got), got)
	}
}

func TestReadFrameRefusesAFrameThatWasGoingOut(t *testing.T) {
	const forwarded = "verdict=remote port=va endpoint=default/a to=udp"
	for _, x := range []struct{ comment, in, say string }{
		{forwarded, "va", ""},
		{forwarded, "udp", "frame 1 left through udp"},
		{"verdict=answered port=va endpoint=default/a to=va to-endpoint=default/a", "default/a", ""},
		{"verdict=generated to=va to-endpoint=default/a", "default/a", "picot itself sent it"},
		{"verdict=dropped reason=policy_ingress port=vb to=va", "va", "trace it on vb"},
	} {
		var file bytes.Buffer
		w, err := pcapgo.NewNgWriter(&file, layers.LinkTypeEthernet)
		testkit.Must(t, err)
		frame := frames()[0]
		testkit.Must(t, w.WritePacketWithOptions(info(frame, len(frame)), frame, pcapgo.NgPacketOptions{Comments: []string{x.comment}}))
		testkit.Must(t, w.Flush())
		_, err = ReadFrame(&file, 1, x.in)
		if (err == nil) != (x.say == "") || (err != nil && !strings.Contains(err.Error(), x.say)) {
			t.Errorf("%q on %s: got %v, want %q", x.comment, x.in, err, x.say)
		}
	}
}

func TestReadFrameSaysWhatIsWrong(t *testing.T) {
	one := frames()[0]
	var cut bytes.Buffer
	w := pcapgo.NewWriter(&cut)
	testkit.Must(t, w.WriteFileHeader(60, layers.LinkTypeEthernet))
	testkit.Must(t, w.WritePacket(info(one, 1514), one))
	long := make([]byte, walk.MaxLen+1)
	file := pcapFile(t, layers.LinkTypeEthernet, one)
	ng := pcapngFile(t, layers.LinkTypeEthernet, one)
	damaged := bytes.Clone(file)
	binary.LittleEndian.PutUint32(damaged[24+8:], 1<<30)
	for _, c := range []struct {
		name string
		file []byte
		n    int
		say  string
	}{
		{"empty", nil, 1, "too short"},
		{"text", []byte("hello, world"), 1, "neither pcap nor pcapng"},
		{"number 0", file, 0, "the first is 1"},
		{"cooked", pcapFile(t, layers.LinkTypeLinuxSLL, one), 1, "link type 113, not Ethernet"},
		{"cooked, pcapng", pcapngFile(t, layers.LinkTypeLinuxSLL, one), 1, "link type 113, not Ethernet"},
		{"cut by the snaplen", cut.Bytes(), 1, "only 60 of 1514 bytes"},
		{"too long", pcapFile(t, layers.LinkTypeEthernet, long), 1, "at most"},
		{"cut off", file[:len(file)-1], 1, "truncated"},
		{"cut off, pcapng", ng[:len(ng)-1], 1, "truncated"},
		{"damaged", damaged, 1, "damaged"},
	} {
		_, err := ReadFrame(bytes.NewReader(c.file), c.n, "va")
		if !errors.Is(err, ErrNoFrame) || !strings.Contains(err.Error(), c.say) {
			t.Errorf("%s: %v, want %q", c.name, err, c.say)
		}
	}
}

// For any file, ReadFrame returns either a frame that can be traced or an ErrNoFrame.
func FuzzReadFrame(f *testing.F) {
	for _, file := range captures(f) {
		f.Add(file[:min(len(file), 512)], 1)
		f.Add(file, 3)
	}
	f.Fuzz(func(t *testing.T, file []byte, n int) {
		n = n % 8
		if n < 0 {
			n = -n
		}
		got, err := ReadFrame(bytes.NewReader(file), n, "va")
		if (err != nil && !errors.Is(err, ErrNoFrame)) || len(got) > walk.MaxLen {
			t.Errorf("got %d bytes and %v, want a traceable frame or ErrNoFrame", len(got), err)
		}
	})
}

func TestAPcapngBlockOverTheLimitIsRefused(t *testing.T) {
	const unknownKind = 0x7777
	file := append(pcapngFile(t, layers.LinkTypeEthernet), block(binary.LittleEndian, unknownKind, make([]byte, maxBlock+1<<16))...)
	if _, err := ReadFrame(bytes.NewReader(file), 1, ""); !errors.Is(err, ErrNoFrame) || !strings.Contains(err.Error(), "limit of 16 MiB") {
		t.Errorf("got %v, want an error that names the limit", err)
	}
}
