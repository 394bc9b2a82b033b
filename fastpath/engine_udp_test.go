// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"testing"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/testkit"
)

func TestHandshakeNeedsNoWorker(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	p := useUDP(t, r.Engine, r.Node)
	keys := keyring(p.own)
	keys.AddPeer(esp.NewPeer("node1", "node2", nil, []byte("secret")))
	r.SetKeys(keys)
	resume := r.pause()
	defer resume()
	p.send(ownPort, esp.NewPeer("node2", "node1", []byte("secret"), nil).Wrap(&[esp.BodyLen]byte{}, 1))
	testkit.Until(t, "the agent gets the message", func() bool { return r.Handshakes().Drain(1, func(esp.Message) {}) == 1 })
	if c := udpAccounted(t, r.Engine, 1); c.Drops[walk.ReasonUDPHandshake] != 1 {
		t.Errorf("the counters are %+v, want one handshake", c)
	}
}

func TestForgedDatagramsAreCountedWithoutAWorkerAndAfterTheirPortCloses(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	p := useUDP(t, r.Engine, r.Node)
	resume := r.pause()
	p.send(ownPort, []byte("port scan"))
	func() {
		defer resume()
		udpAccounted(t, r.Engine, 1)
	}()
	r.Must(r.CloseUDP(ownPort))
	if c := udpAccounted(t, r.Engine, 1); c.Drops[walk.ReasonUDPForged] != 1 {
		t.Errorf("the counters are %+v, want one forged packet", c)
	}
}

// With three workers, the lanes do not divide evenly.
func TestFlowThatBeginsInThePauseOfATakeoverLosesNothing(t *testing.T) {
	const frames, lane = 1500, 15
	r := bareRig(t, Config{Workers: 3, Uplinks: 1})
	p := useUDP(t, r.Engine, r.Node)
	e, h, state := r.udpSuccessor(p)
	outer := Outer(t, UDPFrame(MACA, MACD, false, 5, 1300), nil, uint32(Red), 7)
	r.Freeze(state, func() {})
	for range frames {
		p.send(ownPort, seal(p.session, lane, outer))
	}
	_, err := e.Adopt(h, state, yes, yes)
	r.Must(err)
	r.stopFrozen()
	dropped, err := e.UDPSockets()[0].Drops()
	r.Must(err)
	if dropped > 0 {
		t.Errorf("%d of %d datagrams found a full buffer", dropped, frames)
	}
	udpAccounted(t, e, frames-dropped)
	r.Must(e.Stop())
	r.Must(r.close())
}

// The update fails because the test has filled the filter's map.
func TestFailedUpdateOfTheFilterIsRepeated(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	p := useUDP(t, r.Engine, r.Node)
	sockets := r.UDPSockets()[0]
	fd, err := unix.FcntlInt(uintptr(sockets.FDs()[udp.Descriptors-2]), unix.F_DUPFD_CLOEXEC, 0)
	r.Must(err)
	prefixes, err := ebpf.NewMapFromFD(fd)
	r.Must(err)
	defer prefixes.Close()
	for i := range prefixes.MaxEntries() - 1 {
		r.Must(prefixes.Put([4]uint32{3: i}, byte(0)))
	}
	own, other := connect(t, r.Engine, "node2", 0x200)
	r.SetKeys(keyring(p.own, own))
	if sockets.FilterError() == nil {
		t.Fatal("the filter reports no error")
	}

	r.RepairFilters()
	r.Must(sockets.FilterError())
	p.send(ownPort, seal(other, 0, Outer(t, UDPFrame(MACA, MACD, false, 5, 30), nil, uint32(Red), 7)))
	if c := udpAccounted(t, r.Engine, 1); c.Drops[walk.ReasonUDPUnknownSession] != 0 {
		t.Errorf("the counters are %+v, want the packet of the new session accepted", c)
	}
}

func TestClosingAUDPPortLeavesTheOtherOpen(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	p := useUDP(t, r.Engine, r.Node)
	r.Must(p.ns.Do(func() error { return r.OpenUDP(ownPort + 1) }))
	r.Must(r.CloseUDP(ownPort + 1))
	if open := r.UDPSockets(); len(open) != 1 || open[0].Port != ownPort {
		t.Error("the wrong port was closed")
	}
}
