// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netns"
	"picot.dev/picot/internal/testkit"
)

// pingInterval is the time between two pings, and between two blocks of the TCP stream.
const pingInterval = 10 * time.Millisecond

// traffic is a TCP stream and pings from a client to a guest. Both run until the test ends. The test process itself
// sends the traffic, from the client's network namespace. So the recorded times are comparable with the times of QEMU's
// events.
type traffic struct {
	workers sync.WaitGroup

	mu        sync.Mutex
	pings     []ping // indexed by sequence number
	echoed    int    // the number of bytes that the guest has returned over TCP
	streamErr error
	frames    map[[sha256.Size]byte]bool // the TCP and ICMP frames that have arrived in a watched pod
	twice     int                        // how many of these frames arrived a second time
}

type ping struct{ sent, answered time.Time }

// dialFrom connects from a network namespace.
func dialFrom(namespace, network, address string) (conn net.Conn, err error) {
	err = netns.DoAt(namespace, func() (err error) {
		conn, err = net.DialTimeout(network, address, 10*time.Second)
		return err
	})
	return conn, err
}

// startTraffic starts the traffic to a guest's IPv4 address.
func startTraffic(t *testing.T, client, guest string) *traffic {
	t.Helper()
	tr := &traffic{frames: map[[sha256.Size]byte]bool{}}
	t.Cleanup(tr.workers.Wait)
	var stream net.Conn
	testkit.Eventually(t, "the guest to accept a connection", func() (err error) {
		stream, err = dialFrom(client, "tcp", guest+":7")
		return err
	})
	t.Cleanup(func() { stream.Close() })
	icmp, err := dialFrom(client, "ip4:icmp", guest)
	testkit.Must(t, err)
	t.Cleanup(func() { icmp.Close() })
	tr.watch(t, client)
	tr.workers.Go(func() { tr.stream(stream) })
	tr.workers.Go(func() { tr.sendPings(t.Context(), icmp) })
	tr.workers.Go(func() { tr.receivePings(icmp.(*net.IPConn)) })
	tr.settle(t)
	return tr
}

// stream sends blocks of several TCP segments each, and checks that the same bytes return, until the connection fails.
func (tr *traffic) stream(conn net.Conn) {
	block, echo := make([]byte, 4096), make([]byte, 4096)
	for err := error(nil); err == nil; time.Sleep(pingInterval) {
		rand.Read(block)
		_, err = conn.Write(block)
		if err == nil {
			_, err = io.ReadFull(conn, echo)
		}
		if err == nil && !bytes.Equal(block, echo) {
			err = errors.New("the guest returned other bytes than it was sent")
		}
		tr.mu.Lock()
		tr.echoed = tr.echoed + len(block)
		tr.streamErr = err
		tr.mu.Unlock()
	}
}

// sendPings sends ICMP echo requests. The sequence number of each request is its index in tr.pings. The 16-bit sequence
// numbers run out after ten minutes.
func (tr *traffic) sendPings(ctx context.Context, conn net.Conn) {
	const echoRequest = 8
	ticks := time.Tick(pingInterval)
	for number := uint16(0); ctx.Err() == nil && number < 0xffff-echoRequest<<8; number++ {
		request := []byte{echoRequest, 0, 0, 0, 0, 0, 0, 0}
		binary.BigEndian.PutUint16(request[2:], ^(echoRequest<<8 + number))
		binary.BigEndian.PutUint16(request[6:], number)
		tr.mu.Lock()
		tr.pings = append(tr.pings, ping{sent: time.Now()})
		tr.mu.Unlock()
		_, _ = conn.Write(request) // a ping that cannot be sent counts as lost
		<-ticks
	}
}

func (tr *traffic) receivePings(conn *net.IPConn) {
	for reply := make([]byte, 128); ; {
		n, _, err := conn.ReadFrom(reply)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		tr.mu.Lock()
		if number := int(binary.BigEndian.Uint16(reply[6:])); n == 8 && reply[0] == 0 && number < len(tr.pings) {
			tr.pings[number].answered = time.Now()
		}
		tr.mu.Unlock()
	}
}

// capture describes the frames on the veth of a launcher pod. The times are kernel timestamps.
type capture struct {
	announced time.Time // when the pod first sent a RARP, which only QEMU does
	delivered time.Time // when the first TCP or ICMP frame arrived
	chatter   int       // how many frames the pod sent before its first RARP
}

// seenAt returns a copy of a capture. It takes the lock, because traffic.watch is still updating the capture.
func (tr *traffic) seenAt(c *capture) capture {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return *c
}

// watch records the TCP and ICMP frames that arrive on a pod's additional veth (not eth0). Two of these frames are
// equal only if the network duplicated a frame, because a TCP retransmission has a new IPv4 ID.
func (tr *traffic) watch(t *testing.T, pod string) *capture {
	t.Helper()
	var socket *os.File
	testkit.Must(t, netns.DoAt(pod, func() error {
		links, err := netlink.LinkList()
		i := slices.IndexFunc(links, func(l netlink.Link) bool { return l.Type() == "veth" && l.Attrs().Name != "eth0" })
		if i < 0 {
			return errors.Join(errors.New("the pod has no second veth"), err)
		}
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		socket = os.NewFile(uintptr(fd), "packet socket")
		t.Cleanup(func() { socket.Close() })
		all := binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})
		return errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TIMESTAMPNS_NEW, 1),
			unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 8<<20),
			unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: links[i].Attrs().Index}))
	}))
	raw, err := socket.SyscallConn()
	testkit.Must(t, err)
	c := &capture{}
	tr.workers.Go(func() {
		frame := make([]byte, 128)
		control := make([]byte, unix.CmsgSpace(16))
		_ = raw.Read(func(fd uintptr) bool { // the read lasts until the socket is closed or its device is deleted
			for {
				n, _, _, from, err := unix.Recvmsg(int(fd), frame, control, 0)
				link, ok := from.(*unix.SockaddrLinklayer)
				if err != nil || !ok {
					return !errors.Is(err, unix.EAGAIN)
				}
				stamp := control[unix.CmsgLen(0):]
				at := time.Unix(int64(binary.NativeEndian.Uint64(stamp)), int64(binary.NativeEndian.Uint64(stamp[8:])))
				tr.record(c, frame[:n], link.Pkttype == unix.PACKET_OUTGOING, at)
			}
		})
	})
	return c
}

func (tr *traffic) record(c *capture, frame []byte, outgoing bool, at time.Time) {
	const protocol = 23 // the offset of the IPv4 protocol field in the frame
	etherType := binary.BigEndian.Uint16(frame[12:])
	tr.mu.Lock()
	defer tr.mu.Unlock()
	switch {
	case outgoing && !c.announced.IsZero():
	case outgoing && etherType == unix.ETH_P_RARP:
		c.announced = at
	case outgoing:
		c.chatter++
	case etherType == unix.ETH_P_IP && (frame[protocol] == unix.IPPROTO_TCP || frame[protocol] == unix.IPPROTO_ICMP):
		if c.delivered.IsZero() {
			c.delivered = at
		}
		sum := sha256.Sum256(frame)
		if tr.frames[sum] {
			tr.twice++
		}
		tr.frames[sum] = true
	}
}

// settle waits until 100 new pings in a row were answered and the TCP stream has advanced. It returns the sequence
// number of the last of these pings. It fails the test if the stream broke or a frame arrived twice.
func (tr *traffic) settle(t *testing.T) (number int) {
	t.Helper()
	const inARow = 100
	tr.mu.Lock()
	number, echoed := len(tr.pings), tr.echoed
	tr.mu.Unlock()
	row := 0
	testkit.Eventually(t, "traffic to flow", func() error {
		tr.mu.Lock()
		defer tr.mu.Unlock()
		if tr.streamErr != nil || tr.twice > 0 {
			t.Fatalf("%d frames arrived twice, and the error of the TCP stream is: %v", tr.twice, tr.streamErr)
		}
		row = 0
		for i := number; i < len(tr.pings) && row < inARow; i++ {
			row++
			if tr.pings[i].answered.IsZero() {
				row = 0
			}
			if row == inARow && tr.echoed > echoed {
				number = i
				return nil
			}
		}
		return fmt.Errorf("%d pings in a row were answered, and %d bytes echoed", row, tr.echoed-echoed)
	})
	return number
}

// outage describes the losses in a series of pings. The first and the last ping of the series were answered.
type outage struct {
	lost int
	// added is how long pings were lost while the guest was not paused. The measurement ends at the next answered ping,
	// so the value may be too high by up to one pingInterval.
	added time.Duration
	// silence is the longest time without an answer. It includes the time that the resumed guest needs to answer.
	silence time.Duration
	// firstLost is when the first lost ping was sent. answeredAgain is when the first answer after the last lost ping
	// arrived.
	firstLost, answeredAgain time.Time
}

// outage evaluates the pings with the sequence numbers from first to last. Both numbers are results of settle.
func (tr *traffic) outage(first, last int, p pause) (o outage) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	previous := tr.pings[first].answered
	for i := first + 1; i <= last; i++ {
		if answered := tr.pings[i].answered; !answered.IsZero() {
			o.silence = max(o.silence, answered.Sub(previous))
			previous = answered
			continue
		}
		from, to := tr.pings[i].sent, tr.pings[i+1].sent
		paused := min(to.Sub(from), to.Sub(p.from), p.to.Sub(from), p.to.Sub(p.from))
		o.lost++
		if o.lost == 1 {
			o.firstLost = from
		}
		o.answeredAgain = tr.pings[i+1].answered
		o.added += to.Sub(from) - max(paused, 0)
	}
	return o
}

// checkMigration logs the losses during a migration. first and last are sequence numbers that settle returned. It fails
// the test if a ping was lost before or after the switch to the target.
func (tr *traffic) checkMigration(t *testing.T, name string, first, last int, p pause) outage {
	t.Helper()
	o := tr.outage(first, last, p)
	t.Logf("%s: QEMU paused for %d ms and the network added %d ms; %d pings were lost; the longest silence was %d ms",
		name, p.to.Sub(p.from).Milliseconds(), o.added.Milliseconds(), o.lost, o.silence.Milliseconds())
	tr.mu.Lock()
	defer tr.mu.Unlock()
	pings := tr.pings[first : last+1]
	if lost := lostOutsideSwitch(pings, p); len(lost) > 0 {
		t.Errorf("%s: %d pings were lost outside the switch, the first %v after the guest resumed", name, len(lost), pings[lost[0]].sent.Sub(p.to))
	}
	return o
}
