// SPDX-License-Identifier: Apache-2.0

package trace

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/gopacket/gopacket/pcapgo"

	"picot.dev/picot/fastpath/walk"
)

// ErrCapture is wrapped by the errors of [ReadCapture] for a damaged file or a missing frame.
var ErrCapture = errors.New("no frame in the capture")

// ReadCapture returns frame number n of a pcap or pcapng file. The first frame is number 1. It returns an error
// unless the file holds that frame completely, as an Ethernet frame.
func ReadCapture(r io.Reader, n int) (frame []byte, err error) {
	if n < 1 {
		return nil, fmt.Errorf("%w: frame %d: the first is 1", ErrCapture, n)
	}
	file, link, err := openCapture(r)
	if err != nil {
		return nil, fmt.Errorf("%w: the file is too short, or neither pcap nor pcapng: %w", ErrCapture, err)
	}
	var info gopacket.CaptureInfo
	for seen := range n {
		frame, info, err = file.ReadPacketData()
		switch {
		case errors.Is(err, io.EOF):
			return nil, fmt.Errorf("%w: frame %d does not exist: the file has %d", ErrCapture, n, seen)
		case err != nil:
			return nil, fmt.Errorf("%w: the file is truncated or damaged after frame %d: %w", ErrCapture, seen, err)
		}
	}
	if len(info.AncillaryData) > 0 { // in a pcapng file, each interface has its own link type
		link, _ = info.AncillaryData[0].(layers.LinkType)
	}
	switch {
	case link != layers.LinkTypeEthernet:
		return nil, fmt.Errorf("%w: frame %d has link type %d, not Ethernet (1): capture on the device itself, not on \"any\"", ErrCapture, n, link)
	case len(frame) < info.Length:
		return nil, fmt.Errorf("%w: frame %d: only %d of %d bytes were captured: capture whole frames (picot pcap --snaplen %d, tcpdump -s 0)", ErrCapture, n, len(frame), info.Length, walk.MaxLen)
	case len(frame) > walk.MaxLen:
		return nil, fmt.Errorf("%w: frame %d has %d bytes: at most %d", ErrCapture, n, len(frame), walk.MaxLen)
	}
	return frame, nil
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
