// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/lab"
	"picot.dev/picot/internal/lab/testnet"
	"picot.dev/picot/internal/packet"
)

// In each round, every flow sends one frame. The frame's tag holds the numbers of the flow and the round, which
// determine its length and all other bytes. A bridged frame has the EtherType taggedType. A routed frame is an IPv6
// packet without a next header, which the receiving kernel ignores.
const (
	taggedType   = 0x88b5 // for local experiments (IEEE 802)
	noNextHeader = 59
	routedTagAt  = packet.EthernetLen + 40
	tagLen       = 6

	shortestFrame, longestFrame = packet.EthernetLen + tagLen, packet.EthernetLen + 1446
	// allLengths is the number of rounds in which each flow has a frame of every length. The length grows by
	// lengthStep with each round and wraps around, so any fewLengths rounds in a row have short and long frames.
	allLengths = longestFrame - shortestFrame + 1
	lengthStep = 97
	fewLengths = allLengths/lengthStep + 2

	campaignGateway = "02:00:00:00:00:01" // the MAC of the gateway of both networks
)

// witness is a pod that sends tagged frames, and checks each one that it gets.
type witness struct {
	*lab.Pod
	network string
	segment int
	socket  int
}

// taggedFlow is the tagged frames from one pod to one MAC or address of its network.
type taggedFlow struct {
	from, to *witness // "to" is nil for broadcast
	routed   bool
	header   []byte // the bytes before the tag as they are sent, without the length of an IPv6 payload
	got      []bool // by round; guarded by the ledger's lock
}

func (f *taggedFlow) String() string {
	to := "all"
	if f.to != nil {
		to = f.to.Name
	}
	return fmt.Sprintf("%s to %s (routed: %t)", f.from.Name, to, f.routed)
}

// allowed reports whether picot has to deliver the flow. It has to drop all others.
func (f *taggedFlow) allowed() bool {
	return f.to != nil && f.to != f.from && f.to.segment == f.from.segment
}

func (f *taggedFlow) arrived(round int) bool { return round < len(f.got) && f.got[round] }

// ledger is what all witnesses sent and got.
type ledger struct {
	flows   []*taggedFlow // does not change after startTraffic
	sending sync.Mutex    // held by the goroutine that calls sendRound

	sync.Mutex           // guards the following fields
	rounds     int       // the number of rounds that have begun
	absent     *lab.Node // a node that is not in the cluster: its pods neither send nor are sent to
	refused    drops     // the frames of allowed flows that the sender's socket did not take
	delivered  int
	wrong      []string
}

func (l *ledger) nextRound() int {
	l.Lock()
	defer l.Unlock()
	return l.rounds
}

// runs reports whether the pods of a flow are in the cluster. The caller holds the lock.
func (l *ledger) runs(f *taggedFlow) bool {
	return f.from.Node != l.absent && (f.to == nil || f.to.Node != l.absent)
}

func parsedMAC(s string) []byte {
	mac, _ := net.ParseMAC(s)
	return mac
}

// addFlows adds the flows from one pod: to broadcast, to each MAC of its network, and through the gateway to each
// other pod.
func (c *campaign) addFlows(from *witness) {
	add := func(to *witness, mac string, etherType uint16, ip ...byte) {
		header := slices.Concat(parsedMAC(mac), parsedMAC(from.MAC), binary.BigEndian.AppendUint16(nil, etherType), ip)
		c.ledger.flows = append(c.ledger.flows, &taggedFlow{from: from, to: to, routed: ip != nil, header: header})
	}
	add(nil, "ff:ff:ff:ff:ff:ff", taggedType)
	for _, to := range c.pods {
		if to.network != from.network {
			continue
		}
		add(to, to.MAC, taggedType)
		if to != from {
			add(to, campaignGateway, unix.ETH_P_IPV6,
				slices.Concat([]byte{0x60, 0, 0, 0, 0, 0, noNextHeader, 64}, from.IP6().AsSlice(), to.IP6().AsSlice())...)
		}
	}
}

// startTraffic sends a frame of each flow every 40 ms, until the test ends.
func (c *campaign) startTraffic() {
	var receivers, sender sync.WaitGroup
	c.t.Cleanup(receivers.Wait)
	for _, w := range c.pods {
		c.addFlows(w)
	}
	for _, w := range c.pods {
		testnet.Must(c.t, w.Do(func() (err error) { // bound to no device, the socket outlives them
			all := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ALL))
			w.socket, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, int(all))
			return errors.Join(err, unix.SetsockoptInt(w.socket, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20),
				unix.SetsockoptInt(w.socket, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 64<<20))
		}))
		file := os.NewFile(uintptr(w.socket), w.Name)
		c.t.Cleanup(func() { file.Close() })
		receivers.Go(func() { c.ledger.receive(w, file) })
	}
	c.t.Cleanup(sender.Wait)
	sender.Go(func() {
		for c.t.Context().Err() == nil {
			c.ledger.sending.Lock()
			c.ledger.sendRound()
			c.ledger.sending.Unlock()
			time.Sleep(40 * time.Millisecond)
		}
	})
}

// sendRound sends one frame of each flow.
func (l *ledger) sendRound() {
	l.Lock()
	defer l.Unlock()
	var from *witness
	var device unix.SockaddrLinklayer
	frame := make([]byte, longestFrame)
	for i, f := range l.flows {
		if !l.runs(f) {
			continue
		}
		if f.from != from {
			request, _ := unix.NewIfreq(lab.PodDevice)
			_ = unix.IoctlIfreq(f.from.socket, unix.SIOCGIFINDEX, request) // if a fault has deleted the device, Sendto fails
			from, device.Ifindex = f.from, int(request.Uint32())
		}
		if err := unix.Sendto(from.socket, l.tagged(frame, i, l.rounds), 0, &device); err != nil && f.allowed() {
			l.refused["send: "+err.Error()]++
		}
	}
	l.rounds++
}

// tagged writes the frame that a flow sends in a round to buffer, and returns it.
func (l *ledger) tagged(buffer []byte, flow, round int) []byte {
	f := l.flows[flow]
	frame := binary.BigEndian.AppendUint16(append(buffer[:0], f.header...), uint16(flow))
	frame = binary.BigEndian.AppendUint32(frame, uint32(round))
	for length := shortestFrame + round*lengthStep%allLengths; len(frame) < length; {
		frame = append(frame, frame[len(f.header):min(len(frame), len(f.header)+length-len(frame))]...) // repeat the tag
	}
	if f.routed {
		binary.BigEndian.PutUint16(frame[packet.EthernetLen+4:], uint16(len(frame)-routedTagAt))
	}
	return frame
}

// tagOf returns the tag of a frame, or nil if it is not a tagged frame.
func tagOf(frame []byte) []byte {
	switch etherType := binary.BigEndian.Uint16(frame[12:]); {
	case etherType == taggedType && len(frame) >= shortestFrame:
		return frame[packet.EthernetLen:]
	case etherType == unix.ETH_P_IPV6 && len(frame) >= routedTagAt+tagLen && frame[packet.EthernetLen+6] == noNextHeader:
		return frame[routedTagAt:]
	}
	return nil
}

func (l *ledger) receive(to *witness, socket *os.File) {
	for b, scratch := make([]byte, 2048), make([]byte, longestFrame); ; {
		n, err := socket.Read(b)
		if err != nil {
			return
		}
		tag := tagOf(b[:n])
		if tag == nil {
			continue
		}
		flow, round := int(binary.BigEndian.Uint16(tag))%len(l.flows), int(binary.BigEndian.Uint32(tag[2:]))
		f, want := l.flows[flow], l.tagged(scratch, flow, round)
		if f.routed {
			copy(want, slices.Concat(parsedMAC(to.MAC), parsedMAC(campaignGateway)))
			want[packet.EthernetLen+7]-- // the hop limit
		}
		l.Lock()
		switch {
		case f.to != to || !f.allowed():
			l.wrong = append(l.wrong, fmt.Sprintf("%s got a frame of %d bytes from %v", to.Name, n, f))
		case round >= l.rounds || !bytes.Equal(b[:n], want):
			l.wrong = append(l.wrong, fmt.Sprintf("frame %d from %v arrived as %x", round, f, b[:n]))
		case f.arrived(round):
			l.wrong = append(l.wrong, fmt.Sprintf("frame %d from %v arrived twice", round, f))
		default:
			f.got = append(f.got, make([]bool, max(0, round+1-len(f.got)))...)
			f.got[round] = true
			l.delivered++
		}
		l.Unlock()
	}
}

// complete returns an error unless all allowed frames of the rounds [first, end) have arrived. It ends the
// test if any frame has arrived elsewhere, changed, or twice.
func (c *campaign) complete(first, end int) error {
	l := &c.ledger
	l.Lock()
	defer l.Unlock()
	if len(l.wrong) > 0 {
		c.t.Fatalf("%d wrong deliveries; the first: %s", len(l.wrong), l.wrong[0])
	}
	for i, f := range l.flows {
		for round := first; round < end && f.allowed() && l.runs(f); round++ {
			if !f.arrived(round) {
				return fmt.Errorf("frame %d from %v, of %d bytes, is missing", round, f, len(l.tagged(nil, i, round)))
			}
		}
	}
	return nil
}

// wantTraffic waits until fewLengths consecutive new rounds have arrived completely. It returns the following round.
func (c *campaign) wantTraffic() (end int) {
	first := c.ledger.nextRound()
	c.eventually(20*time.Second, "traffic", func() (err error) {
		err = errors.New("too few rounds were sent")
		// Try older rounds too, because on a slow machine the newest frames are always still on their way.
		for end = first + fewLengths; end <= c.ledger.nextRound(); end++ {
			if err = c.complete(end-fewLengths, end); err == nil {
				break
			}
		}
		return err
	})
	return end
}

// quietPhase sends a number of rounds while there is no fault, and every frame has to arrive. Even a slow machine
// loses none, because fewer frames are in flight than the shortest queue holds (256, in a veth).
func (c *campaign) quietPhase(rounds int) {
	const burst = 8
	l := &c.ledger
	l.sending.Lock()
	defer l.sending.Unlock()
	// The first burst is one round, which waits behind the frames that are still on their way.
	for n := 1; rounds > 0; rounds, n = rounds-n, burst {
		first := l.nextRound()
		for range n {
			l.sendRound()
		}
		c.eventually(20*time.Second, "every frame of a quiet phase", func() error { return c.complete(first, first+n) })
	}
}

// mixedTraffic adds ARP, NDP, ping and TCP from the first pod to the others, until stop is called.
func (c *campaign) mixedTraffic(pods []*witness) (stop func()) {
	c.sh(pods[0], "sysctl -w net.ipv4.neigh.eth0.mcast_solicit=60 net.ipv6.neigh.eth0.mcast_solicit=60") // on a slow machine
	exchanges := 0
	ctx, cancel := context.WithCancel(c.t.Context())
	var group sync.WaitGroup
	c.t.Cleanup(group.Wait)
	group.Go(func() {
		for ; ctx.Err() == nil; exchanges++ {
			to := pods[1+exchanges/2%(len(pods)-1)]
			if err := exchange(pods[0].Pod, to.Pod, to.Addresses[exchanges%2]); err != nil {
				c.t.Errorf("%s to %s: %v", pods[0].Name, to.Name, err)
			}
			time.Sleep(200 * time.Millisecond)
		}
	})
	return func() {
		cancel()
		group.Wait()
		c.t.Logf("between the steady pods: %d pings and TCP connections", exchanges)
	}
}

// exchange resolves an address, pings it, and sends 64 KiB to it by TCP.
func exchange(from, to *lab.Pod, a netip.Addr) error {
	if _, err := from.Run(context.Background(), "sh", "-ec", "ip neigh flush all; ping -c 1 -W 60 "+a.String()); err != nil {
		return err
	}
	return lab.Upload(from, to, a, 64<<10)
}
