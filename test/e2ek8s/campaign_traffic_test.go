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
)

// taggedType is for local experiments (IEEE 802). Such a frame has its sender and a number.
const taggedType = 0x88b5

// witness is a pod that sends tagged frames to every MAC, and checks each one that it gets.
type witness struct {
	*lab.Pod
	network string
	segment int
}

func (from *witness) mayReach(to *witness) bool {
	return from != to && from.network == to.network && from.segment == to.segment
}

// ledger is what all witnesses sent and got.
type ledger struct {
	sync.Mutex
	round     int                    // the number of the frames that are being sent
	got       map[[2]*witness][]bool // by sender and receiver, then by number
	delivered int
	wrong     []string
}

// startTraffic has each witness send a frame to each MAC every 20 ms, until the test ends.
func (c *campaign) startTraffic() {
	c.ledger.got = map[[2]*witness][]bool{}
	macs := map[string]bool{"ff:ff:ff:ff:ff:ff": true}
	var sockets []int
	var group sync.WaitGroup
	c.t.Cleanup(group.Wait)
	protocol := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, taggedType))
	for _, w := range c.pods {
		macs[w.MAC] = true
		testnet.Must(c.t, w.Do(func() error { // bound to no device, it outlives them
			fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, int(protocol))
			sockets = append(sockets, fd)
			return errors.Join(err, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 8<<20))
		}))
		file := os.NewFile(uintptr(sockets[len(sockets)-1]), w.Name)
		c.t.Cleanup(func() { file.Close() })
		group.Go(func() { c.receive(w, file) })
	}
	var sender sync.WaitGroup
	c.t.Cleanup(sender.Wait)
	sender.Go(func() {
		for round := 0; c.t.Context().Err() == nil; round++ {
			c.ledger.Lock()
			c.ledger.round = round
			c.ledger.Unlock()
			for i, fd := range sockets {
				device, _ := unix.NewIfreq(lab.PodDevice)
				if unix.IoctlIfreq(fd, unix.SIOCGIFINDEX, device) != nil {
					continue // deleted by a fault
				}
				for mac := range macs {
					_ = unix.Sendto(fd, c.tagged(i, mac, round), 0, &unix.SockaddrLinklayer{Ifindex: int(device.Uint32()), Protocol: protocol})
				}
			}
			time.Sleep(20 * time.Millisecond)
		}
	})
}

// tagged is a frame whose length and bytes follow from its tag.
func (c *campaign) tagged(sender int, to string, number int) []byte {
	frame, _ := net.ParseMAC(to)
	source, _ := net.ParseMAC(c.pods[sender].MAC)
	frame = binary.BigEndian.AppendUint16(append(frame, source...), taggedType)
	frame = binary.BigEndian.AppendUint32(append(frame, byte(sender)), uint32(number))
	return append(frame, bytes.Repeat([]byte{byte(sender + number)}, 41+number*97%1400)...)
}

func (c *campaign) receive(to *witness, socket *os.File) {
	l := &c.ledger
	for b := make([]byte, 2048); ; {
		n, err := socket.Read(b)
		if err != nil {
			return
		}
		sender, number := int(b[14])%len(c.pods), int(binary.BigEndian.Uint32(b[15:]))
		pair := [2]*witness{c.pods[sender], to}
		l.Lock()
		switch got := l.got[pair]; {
		case !pair[0].mayReach(to) || number > l.round || !bytes.Equal(b[:n], c.tagged(sender, to.MAC, number)):
			l.wrong = append(l.wrong, fmt.Sprintf("%s got %x from %s", to.Name, b[:24], pair[0].Name))
		case number < len(got) && got[number]:
			l.wrong = append(l.wrong, fmt.Sprintf("%s got frame %d of %s twice", to.Name, number, pair[0].Name))
		default:
			got = append(got, make([]bool, max(0, number+1-len(got)))...)
			got[number], l.got[pair] = true, got
			l.delivered++
		}
		l.Unlock()
	}
}

// wantTraffic waits until new frames arrive between all pods that may reach each other. No frame may
// have arrived elsewhere, changed, or twice.
func (c *campaign) wantTraffic() {
	l := &c.ledger
	l.Lock()
	since := l.round + 1
	l.Unlock()
	c.eventually(time.Minute, "traffic", func() error {
		l.Lock()
		defer l.Unlock()
		if len(l.wrong) > 0 {
			c.t.Fatalf("%d wrong deliveries; the first: %s", len(l.wrong), l.wrong[0])
		}
		for _, from := range c.pods {
			for _, to := range c.pods {
				if from.mayReach(to) && len(l.got[[2]*witness{from, to}]) <= since {
					return fmt.Errorf("none from %s to %s", from.Name, to.Name)
				}
			}
		}
		return nil
	})
}

// mixedTraffic adds ARP, NDP, ping and TCP from the first pod to the others. stop ends it, and checks that
// these pods got each other's tagged frames without a gap.
func (c *campaign) mixedTraffic(pods []*witness) (stop func()) {
	l := &c.ledger
	round := func() int { l.Lock(); defer l.Unlock(); return l.round }
	c.sh(pods[0], "sysctl -w net.ipv4.neigh.eth0.mcast_solicit=60 net.ipv6.neigh.eth0.mcast_solicit=60") // on a slow machine
	first, exchanges := round(), 0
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
		last := round()
		c.wantTraffic()
		l.Lock()
		defer l.Unlock()
		for pair, got := range l.got {
			if i := slices.Index(got[first:last], false); i >= 0 && slices.Contains(pods, pair[0]) {
				c.t.Errorf("%s did not get frame %d of %s", pair[1].Name, first+i, pair[0].Name)
			}
		}
		c.t.Logf("between the steady pods: %d tagged frames, %d pings and TCP connections", (last-first)*len(pods)*(len(pods)-1), exchanges)
	}
}

// exchange resolves an address, pings it, and sends 64 KiB to it by TCP.
func exchange(from, to *lab.Pod, a netip.Addr) error {
	if _, err := from.Run(context.Background(), "sh", "-ec", "ip neigh flush all; ping -c 1 -W 60 "+a.String()); err != nil {
		return err
	}
	return lab.Upload(from, to, a, 64<<10)
}
