// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"
)

// applicationComparisons returns the rows of the benchmark "applications".
//
// Each row is compared with the kernel (a bridge, or VXLAN between nodes) and with the bare forwarder, and two rows
// also with wireguard-go. For UDP with segmentation offload, picot-bench writes 32 datagrams of 1,200 bytes at once, as
// fast as it can, and the receiver uses UDP GRO and a buffer of 4 MiB. redis-benchmark sends GET requests of 128 bytes
// between nodes: from one client with answers of 4 KiB, from 16 clients with answers of 128 bytes, and from 10 clients
// that connect for each request. The TCP streams are those of iperf3. One more row compares the two port drivers.
func applicationComparisons() (rows []comparison) {
	near := connection{driver: afXDP}
	far := connection{driver: afXDP, transport: byUDP}
	for _, ours := range []trial{
		{segmentedUDP, near},
		{longAnswers, far},
		{someClients, far},
		{newConnections, far},
		{manyStreams, near},
		{manyStreams, far},
		{oneStream, far},
	} {
		limit := trial{ours.traffic, connection{driver: bareXDP, transport: ours.transport}}
		rows = append(rows, against(ours.traffic, ours.connection), comparison{ours, limit})
	}
	overlay := connection{driver: bridge, transport: byWireGuardVXLAN}
	return append(rows,
		comparison{trial{oneStream, far}, trial{oneStream, connection{driver: routed, transport: byWireGuard}}},
		comparison{trial{oneStream, far}, trial{oneStream, overlay}},
		comparison{trial{longAnswers, far}, trial{longAnswers, overlay}},
		comparison{trial{manyStreams, connection{driver: afPacket}}, trial{manyStreams, near}})
}

// batchComparisons returns the rows of the benchmark "batches": traffic between nodes whose sender passes many segments
// to the kernel as one packet.
func batchComparisons() (rows []comparison) {
	for _, t := range []traffic{segmentedUDP, smallSegments, oneStream, eightStreams} {
		ours := trial{t, connection{driver: afXDP, transport: byUDP}}
		rows = append(rows, against(t, ours.connection), comparison{ours, trial{t, connection{driver: routed, transport: byWireGuard}}})
		// The bare forwarder merges only TCP segments, so it does not show the limit for UDP.
		if t == oneStream || t == eightStreams {
			rows = append(rows, comparison{ours, trial{t, connection{driver: bareXDP, transport: byUDP}}})
		}
	}
	return rows
}

// startBareNodes connects the pods by the forwarder of package barenode.
func (p *podPair) startBareNodes(ctx context.Context) error {
	for i, a := range p.nodes {
		r, other := roleBareNode, portName(1)
		if p.transport != "" {
			r, other = roleBareTunnel, fmt.Sprint("fd00:99::", 2-i)
		}
		cmd, err := startRole(ctx, p.node(i), r, a.pins, portName(i), other)
		if err != nil {
			return err
		}
		p.helpers = append(p.helpers, cmd)
	}
	return nil
}

// streamInTunnel runs one TCP stream through a VXLAN tunnel that the two pods create between themselves.
func (p *podPair) streamInTunnel(ctx context.Context, d time.Duration) (r result, err error) {
	inner := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 1, 0, byte(1 + i)}) }
	for i, pod := range p.pods {
		err := script(pod, "ip link add inner up type vxlan id 2 dstport 4789 remote %s dev %s", portAddr(1-i).Addr(), portName(i))
		if err != nil {
			return r, err
		}
		if err := addAddress(pod, "inner", inner(i)); err != nil {
			return r, err
		}
	}
	r, err = p.iperfTo(ctx, d, inner(1))
	return r, errors.Join(err, script(p.pods[0], "ip link del inner"), script(p.pods[1], "ip link del inner"))
}
