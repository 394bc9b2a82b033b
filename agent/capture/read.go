// SPDX-License-Identifier: Apache-2.0

package capture

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/gopacket/gopacket/pcapgo"

	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/walk"
)

// ErrNoFrame is wrapped by the errors of [ReadFrame] for a damaged file or a missing frame.
var ErrNoFrame = errors.New("no frame in the capture")

// maxBlock limits the bytes that are read for one frame, because a damaged pcapng block can claim 4 GiB.
const maxBlock = 16 << 20

// ReadFrame returns frame number n of a pcap or pcapng file. The first frame is number 1. It returns an error
// unless the file holds that frame completely, as an Ethernet frame. Of a whole packet that "picot pcap" has captured,
// it returns the first segment, as that is what the workers decide.
//
// "in" is the device or endpoint on which the caller assumes that the frame arrives. It is an error if the frame's
// comment shows that it left through that device.
func ReadFrame(r io.Reader, n int, in string) (frame []byte, err error) {
	if n < 1 {
		return nil, fmt.Errorf("%w: frame %d: the first is 1", ErrNoFrame, n)
	}
	limited := &io.LimitedReader{R: r, N: maxBlock}
	file, link, err := openCapture(limited)
	if err != nil {
		return nil, fmt.Errorf("%w: the file is too short, or neither pcap nor pcapng: %w", ErrNoFrame, err)
	}
	var info gopacket.CaptureInfo
	var options pcapgo.NgPacketOptions
	for seen := range n {
		limited.N = maxBlock
		if ng, ok := file.(*pcapgo.NgReader); ok {
			frame, info, options, err = ng.ReadPacketDataWithOptions()
		} else {
			frame, info, err = file.ReadPacketData()
		}
		switch {
		case err != nil && limited.N == 0:
			return nil, fmt.Errorf("%w: frame %d exceeds the limit of %d MiB: the file is damaged, so capture again", ErrNoFrame, seen+1, maxBlock>>20)
		case errors.Is(err, io.EOF):
			return nil, fmt.Errorf("%w: frame %d does not exist: the file has %d", ErrNoFrame, n, seen)
		case err != nil:
			return nil, fmt.Errorf("%w: the file is truncated or damaged after frame %d: %w", ErrNoFrame, seen, err)
		}
	}
	if len(info.AncillaryData) > 0 { // in a pcapng file, each interface has its own link type
		link, _ = info.AncillaryData[0].(layers.LinkType)
	}
	switch {
	case link != layers.LinkTypeEthernet:
		return nil, fmt.Errorf("%w: frame %d has link type %d, not Ethernet (1): capture on the device itself, not on \"any\"", ErrNoFrame, n, link)
	case len(frame) < info.Length:
		return nil, fmt.Errorf("%w: frame %d: only %d of %d bytes were captured: capture whole frames (picot pcap without --snaplen, tcpdump -s 0)", ErrNoFrame, n, len(frame), info.Length)
	}
	comment := parseComment(options.Comments)
	if err := comment.checkArrival(in); err != nil {
		return nil, fmt.Errorf("frame %d %w", n, err)
	}
	if length, _ := strconv.Atoi(comment[segmentLengthKey]); length != 0 {
		var p offload.Packet
		if !p.AcceptCaptured(frame, length) {
			return nil, fmt.Errorf("%w: frame %d has many segments, but is not TCP or UDP: choose a single frame of its flow", ErrNoFrame, n)
		}
		frame = make([]byte, p.Len(0))
		p.CutFirst(frame)
	}
	if len(frame) > walk.MaxLen {
		return nil, fmt.Errorf("%w: frame %d has %d bytes: at most %d", ErrNoFrame, n, len(frame), walk.MaxLen)
	}
	return frame, nil
}

// frameComment holds the values of [Writer.explain] by their keys. It is empty for the frames of other programs.
type frameComment map[string]string

func parseComment(comments []string) frameComment {
	c := frameComment{}
	for word := range strings.FieldsSeq(strings.Join(comments, " ")) {
		if key, value, ok := strings.Cut(word, "="); ok {
			c[key] = value
		}
	}
	return c
}

// checkArrival returns an error, without its subject, if the frame was going out through the named device or endpoint.
func (c frameComment) checkArrival(in string) error {
	isTarget := in != "" && (in == c["to"] || in == c["to-endpoint"])
	switch {
	case !isTarget || c["port"] == c["to"]:
		return nil
	case c["port"] == "":
		return fmt.Errorf("left through %s, because picot itself sent it: use --number to choose a frame that arrived there", in)
	case c["reason"] != "":
		return fmt.Errorf("was dropped on its way out through %s (%s): capture and trace it on %s, where it arrived", in, c["reason"], c["port"])
	}
	return fmt.Errorf("left through %s: use --number to choose a frame that arrived there, or capture and trace this one on %s, where it arrived", in, c["port"])
}

// openCapture reads the header of a pcap or pcapng file. The link type is valid only for a pcap file.
func openCapture(r io.Reader) (gopacket.PacketDataSource, layers.LinkType, error) {
	// maxRecord limits the size of a frame in a pcap file. It replaces the header's snap length, which some
	// programs exceed.
	const maxRecord, ngMagic = 1 << 20, "\n\r\r\n"
	in := bufio.NewReader(r)
	if magic, _ := in.Peek(len(ngMagic)); string(magic) == ngMagic {
		file, err := pcapgo.NewNgReader(in, pcapgo.NgReaderOptions{WantMixedLinkType: true})
		return file, 0, err
	}
	file, err := pcapgo.NewReader(in)
	if err != nil {
		return nil, 0, err
	}
	file.SetSnaplen(maxRecord)
	return file, file.LinkType(), nil
}
