// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"net"

	"picot.dev/picot/bench/gen"
	"picot.dev/picot/fastpath/srv6"
)

// srhLen is the length of a segment routing header with one segment.
const srhLen = 8 + 16

// benchSRv6 compares picot's SRv6 encapsulation with the kernel's. The generator writes a marker into each
// frame, and the receiver expects the marker to be shifted by the length of the outer headers. So only frames
// with outer headers of the right length are counted.
func benchSRv6(ctx context.Context, s *session) (err error) {
	frames, err := load64()
	if err != nil {
		return err
	}
	// The kernel's SRv6 forwarder gets its own test frames, which are addressed to the MAC of its input
	// device, because the kernel does not route frames with another destination MAC.
	routed := frames
	routed.Frame = append([]byte{}, frames.Frame...)
	mac, err := net.ParseMAC(macIn)
	if err != nil {
		return err
	}
	copy(routed.Frame, mac)
	routed.Fields = frames.Fields[:1]
	// The kernel decrements the TTL in the frame's buffer, and the frame generator reuses its buffers. So the
	// generator must write the headers again for each frame.
	routed.Refresh = true

	ours, err := s.build("picot", frames, frames.Stamp+srv6.BaseOverhead, picotRemote(s.pins))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, ours.close()) }()
	s.setup("srv6: %d-byte frames with FCS, picot to %d MACs of one other node with H.Encaps.L2.Red; the kernel routes the same flows, to one MAC, into a seg6 route, receiving in a kernel thread on CPU %d", frameSize+4, targets, forwardCPU)
	for _, k := range []struct {
		mode  string
		extra int
	}{
		{"l2encap", srhLen},
		{"l2encap.red", 0},
	} {
		name := fmt.Sprintf("picot / kernel seg6 %s", k.mode)
		peer, err := s.build("seg6 "+k.mode, routed, frames.Stamp+srv6.BaseOverhead+k.extra, kernelSEG6(k.mode))
		if err != nil {
			if k.extra == 0 || errors.Is(err, errNoKernelSRv6) {
				s.add(skipped("srv6", name, err.Error()))
				continue
			}
			return err
		}
		a, b, err := alternate(ctx, s.Pairs, ours, peer, gen.Load{Duration: s.Duration})
		err = errors.Join(err, peer.close())
		if err != nil {
			return err
		}
		r := comparedRates("srv6", name, "frames/s", a, b)
		r.Note = r.Note + byCore(a, b) + accounted(a, b)
		s.add(r)
	}
	return nil
}
