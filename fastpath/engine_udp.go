// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/aggfrag"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/udp"
)

// UDPUplink returns the uplink number of the UDP transport, which follows the numbers of the devices.
func (e *Engine) UDPUplink() int { return e.config.Uplinks }

// addUDP makes the workers receive on the sockets s, and send on them from now on. They keep receiving on the
// sockets that were added before, so that a node can change its port without loss. The Engine owns the sockets, also
// if addUDP fails.
func (e *Engine) addUDP(s *udp.Sockets) error {
	e.setUDP(append(slices.Clone(e.udp), s), nil)
	for lane, fd := range s.Receive {
		// The event is level-triggered, so epoll also reports the packets that have already arrived.
		event := unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(udpEvent - lane/len(e.workers))}
		if err := unix.EpollCtl(e.workers[lane%len(e.workers)].epfd, unix.EPOLL_CTL_ADD, fd, &event); err != nil {
			return errors.Join(fmt.Errorf("watch UDP port %d: %w", s.Port, err), e.CloseUDP(s.Port))
		}
	}
	return nil
}

// CloseUDP closes the sockets of a port.
func (e *Engine) CloseUDP(port uint16) error {
	at := slices.IndexFunc(e.udp, func(s *udp.Sockets) bool { return s.Port == port })
	if at < 0 {
		return fmt.Errorf("UDP port %d: %w", port, ErrUnknown)
	}
	s := e.udp[at]
	for lane, fd := range s.Receive {
		// Closing would not remove the socket from epoll while another process has it too. This call fails
		// only for a socket that epoll does not watch.
		_ = unix.EpollCtl(e.workers[lane%len(e.workers)].epfd, unix.EPOLL_CTL_DEL, fd, nil)
	}
	e.setUDP(slices.Delete(slices.Clone(e.udp), at, at+1), s)
	return s.Close()
}

// setUDP gives all workers a new list of sockets. The workers share the list, so it must not change afterwards.
// closing is nil, or the sockets that have left the list.
func (e *Engine) setUDP(open []*udp.Sockets, closing *udp.Sockets) {
	e.stopHandshakes()
	e.outside.mu.Lock()
	if closing != nil {
		countRefused(&e.outside.row, closing)
	}
	e.udp = open
	e.outside.mu.Unlock()
	if e.life.in(running) {
		e.startHandshakes()
	}
	for _, w := range e.workers {
		receiver, unpacker := w.udp.receiver, w.udp.unpacker
		if receiver == nil {
			receiver = udp.NewReceiver()
			unpacker = aggfrag.NewReassembler()
		}
		lenders := newLenders(w.udp.lanes, open)
		e.runOn(w, func() {
			w.flushAll()
			w.watching += len(open) - len(w.udp.open)
			w.udp.open = open
			w.udp.lenders = lenders
			w.udp.receiver = receiver
			w.udp.unpacker = unpacker
			w.udp.state = SocketUp
			if len(open) == 0 {
				w.udp.state = SocketDown
			}
		})
	}
}

// UDPSockets returns the open sockets of the UDP transport, the oldest first. The Engine still owns them.
func (e *Engine) UDPSockets() []*udp.Sockets { return e.udp }

// OpenUDP opens the sockets for a port. The workers send on them from now on, and keep receiving on all open ports.
func (e *Engine) OpenUDP(port uint16) error {
	s, err := udp.Open(port)
	if err != nil {
		return err
	}
	s.Admit(e.keys.Load().Prefixes())
	return e.addUDP(s)
}

// AgentSender is the sender, in the streams of package esp, that belongs to the control goroutine. The workers have
// the following numbers.
const AgentSender = 0

// Senders returns the number of senders of this node's sessions.
func (e *Engine) Senders() int { return 1 + len(e.workers) }

// SetKeys makes the workers use a keyring, from their next batch of packets. The kernel drops the datagrams that do
// not belong to it.
func (e *Engine) SetKeys(k *esp.Keyring) {
	e.keys.Store(k)
	if !e.life.in(held) { // until Adopt, the filters belong to the old process
		e.updateFilters()
	}
}

func (e *Engine) updateFilters() {
	prefixes := e.keys.Load().Prefixes()
	for _, s := range e.udp {
		s.Admit(prefixes)
	}
}

// RepairFilters updates the filters again if their last update has failed, for example for lack of memory.
func (e *Engine) RepairFilters() {
	if slices.ContainsFunc(e.udp, func(s *udp.Sockets) bool { return s.FilterError() != nil }) {
		e.updateFilters()
	}
}

// TakeArrivals calls [esp.Keyring.TakeArrivals] on the workers' keyring.
func (e *Engine) TakeArrivals(node string) int { return e.keys.Load().TakeArrivals(node) }

// Handshakes returns the reader for the handshake messages and dummy packets of known nodes.
func (e *Engine) Handshakes() *outbox.Reader[esp.Message] { return e.handshakes }

// SendUDP sends a handshake message or a dummy packet, each from another source port. A failure is like a loss on the
// way: the caller repeats the message, and the probes report a path that stays broken.
func (e *Engine) SendUDP(from netip.Addr, to netip.AddrPort, payload []byte) {
	if len(e.udp) > 0 {
		_ = e.control.Send(e.udp[len(e.udp)-1], from, to, payload)
	}
}

// newLenders returns a Lender for one worker's lanes at each port.
func newLenders(lanes []*sock, open []*udp.Sockets) (lenders []*udp.Lender) {
	for _, s := range open {
		var fds []int
		for _, lane := range lanes {
			fds = append(fds, s.Receive[lane.queue])
		}
		lenders = append(lenders, udp.NewLender(fds))
	}
	return lenders
}
