// SPDX-License-Identifier: Apache-2.0

package capture

import (
	"encoding/binary"
	"encoding/json"
	"io"
	"net"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"golang.org/x/time/rate"

	"picot.dev/picot/fastpath"
)

// flowLog writes a line of JSON for each frame, with its addresses and verdict but never its payload.
type flowLog struct {
	out   *json.Encoder
	limit *rate.Limiter
	// skipped is the number of frames that the flow log has omitted since its last line because of its rate
	// limit.
	skipped int
}

func newFlowLog(out io.Writer, perSecond uint32) *flowLog {
	return &flowLog{out: json.NewEncoder(out), limit: rate.NewLimiter(rate.Limit(perSecond), int(perSecond))}
}

// writeLine writes one line about a frame to the flow log, unless that would exceed the log's rate limit. The
// first frame that a device drops for each drop reason is logged regardless of the limit, so that rare drops
// are not missed.
func (w *Writer) writeLine(c *fastpath.Captured, from *device) error {
	at := time.Unix(0, c.Time)
	if !c.First && !w.log.limit.AllowN(at, 1) {
		w.log.skipped++
		return nil
	}
	line := headers(c.Data[min(c.Inner, len(c.Data)):])
	line["time"] = at.UTC()
	line["bytes"] = c.Len - c.Inner
	if w.log.skipped > 0 {
		line["skipped"] = w.log.skipped
		w.log.skipped = 0
	}
	w.explain(c, from, func(key, value string) {
		if value != "" {
			line[key] = value
		}
	})
	w.frames++
	return w.log.out.Encode(line)
}

// headers returns the addresses, protocol and ports of a possibly truncated frame. It does not look into
// tunnels.
func headers(frame []byte) map[string]any {
	line := map[string]any{}
	var eth layers.Ethernet
	if eth.DecodeFromBytes(frame, gopacket.NilDecodeFeedback) != nil {
		return line
	}
	line["src-mac"] = eth.SrcMAC.String()
	line["dst-mac"] = eth.DstMAC.String()
	kind, rest := eth.EthernetType, eth.Payload
	decode := func(l gopacket.DecodingLayer) bool {
		err := l.DecodeFromBytes(rest, gopacket.NilDecodeFeedback)
		rest = l.LayerPayload()
		return err == nil
	}
	for tag := new(layers.Dot1Q); (kind == layers.EthernetTypeDot1Q || kind == layers.EthernetTypeQinQ) && decode(tag); {
		kind = tag.Type
	}
	var protocol layers.IPProtocol
	switch v4, v6 := new(layers.IPv4), new(layers.IPv6); {
	case kind == layers.EthernetTypeARP && len(rest) >= 28:
		// For an ARP message, log the sender's IP address as the source and the target's as the destination
		// (RFC 826).
		line["protocol"] = "ARP"
		line["src"] = net.IP(rest[14:18])
		line["dst"] = net.IP(rest[24:28])
		return line
	case kind == layers.EthernetTypeIPv4 && decode(v4):
		protocol = v4.Protocol
		line["src"] = v4.SrcIP
		line["dst"] = v4.DstIP
		if v4.FragOffset != 0 {
			rest = nil // only the first fragment of an IPv4 packet has a transport header
		}
	case kind == layers.EthernetTypeIPv6 && decode(v6):
		protocol = v6.NextHeader
		line["src"] = v6.SrcIP
		line["dst"] = v6.DstIP
		if v6.HopByHop != nil {
			protocol = v6.HopByHop.NextHeader
		}
	default:
		return line
	}
	line["protocol"] = protocol.String()
	if (protocol == layers.IPProtocolTCP || protocol == layers.IPProtocolUDP || protocol == layers.IPProtocolSCTP) && len(rest) >= 4 {
		line["src-port"] = binary.BigEndian.Uint16(rest)
		line["dst-port"] = binary.BigEndian.Uint16(rest[2:])
	}
	return line
}
