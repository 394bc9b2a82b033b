// SPDX-License-Identifier: Apache-2.0

package device

import (
	"bytes"
	"net/netip"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xdp"
	"picot.dev/picot/xsk/xsktest"
)

// During and after a takeover, two agents have the same sockets open. If one closes a socket and frees its chunks, the
// kernel must not write into them any more, although the socket still exists.
func TestClosedSocketFillsNoChunkWhileAnotherProcessHasItOpen(t *testing.T) {
	xsktest.RequireSafeKernel(t)
	const port, uplink = 1, 0
	for _, c := range []struct {
		name  string
		kind  xdp.Kind
		open  func(s EngineSockets, ifindex int) (int, error)
		close func(s EngineSockets) error
	}{
		{
			name: "port", kind: xdp.Workload,
			open:  func(s EngineSockets, ifindex int) (int, error) { return s.OpenPort(port, 0, ifindex, fastpath.Place{}) },
			close: func(s EngineSockets) error { return s.ClosePort(port) },
		},
		{
			name: "uplink", kind: xdp.Uplink,
			open:  func(s EngineSockets, ifindex int) (int, error) { return s.OpenUplink(uplink, 0, ifindex, false) },
			close: func(s EngineSockets) error { return s.CloseUplink(uplink) },
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newReceiver(t, c.kind)
			var fd int
			r.do(func() (err error) {
				fd, err = c.open(r.sockets, r.ifindex)
				return err
			})
			testkit.Must(t, r.program.SetSocket(0, fd))
			held, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
			testkit.Must(t, err)
			defer unix.Close(held)

			r.receive("while it is open")
			testkit.Until(t, "the open socket fills a chunk", func() bool { return r.memoryHas("while it is open") })
			r.do(func() error { return c.close(r.sockets) })
			r.receive("after it was closed")
			testkit.Must(t, xsk.AwaitDelivery())
			if r.memoryHas("after it was closed") {
				t.Error("the kernel has written a frame into a free chunk")
			}
			if !isUp(t, r.ns, "near") {
				t.Error("the device was set down")
			}
		})
	}
}

// No device of the tests has zero-copy mode, so this test only claims that mode.
func TestZeroCopyPortIsSetDownUnlessTheNodeUsesIt(t *testing.T) {
	ns := testnet.New(t, "zerocopy")
	ns.IP(t, "link add pod up type veth peer name inside")
	ns.IP(t, "link add used up type veth peer name other")
	ns.Addr(t, "used", "192.0.2.1/24")
	ns.IP(t, "link add br0 type bridge")
	ns.IP(t, "link add member up master br0 type veth peer name far")
	for name, wantUp := range map[string]bool{"pod": false, "used": true, "member": true} {
		b := fastpath.Binding{IfIndex: ns.Link(t, name).Attrs().Index, ZeroCopy: true}
		testkit.Must(t, ns.Do(func() error { return stopPort(b) }))
		if got := isUp(t, ns, name); got != wantUp {
			t.Errorf("%s is up: %t, want %t", name, got, wantUp)
		}
	}
}

func isUp(t *testing.T, ns *testnet.NS, name string) bool {
	return ns.Link(t, name).Attrs().RawFlags&unix.IFF_UP != 0
}

// receiver is the veth "near" with picot's XDP program, and an engine whose workers do not run.
type receiver struct {
	t       *testing.T
	ns      *testnet.NS
	ifindex int
	locator netip.Prefix
	program *xdp.Program
	sockets EngineSockets
	sender  *xsk.PacketSocket // on the other end of the veth
}

func newReceiver(t *testing.T, kind xdp.Kind) *receiver {
	r := &receiver{t: t, ns: testnet.New(t, "sockets"), locator: netip.MustParsePrefix("2001:db8:0:1::/64")}
	r.ns.Sysctl(t, "net.ipv6.conf.default.disable_ipv6", "1")
	testnet.Veth(t, testnet.End{NS: r.ns, Name: "near"}, testnet.End{NS: r.ns, Name: "far"})
	r.ifindex = r.ns.Link(t, "near").Attrs().Index
	far := r.ns.Link(t, "far").Attrs().Index

	config := fastpath.DefaultConfig()
	config.Workers = 1
	config.MaxPorts = 4
	config.Uplinks = 1
	engine, err := fastpath.New(config)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, engine.Stop()) })
	r.sockets = EngineSockets{engine}

	options := xdp.AttachOptions{IfIndex: r.ifindex, Kind: kind, Queues: 1, PinDir: testnet.BPFFS(t), Name: "near"}
	if kind == xdp.Uplink {
		options.Locator = r.locator
	}
	r.do(func() (err error) {
		r.program, err = xdp.Attach(options)
		return err
	})
	t.Cleanup(func() { testkit.Must(t, r.program.Detach()) })
	r.do(func() (err error) {
		r.sender, err = xsk.OpenPacketDirect(far)
		return err
	})
	t.Cleanup(func() { testkit.Must(t, r.sender.Close()) })
	return r
}

func (r *receiver) do(f func() error) {
	r.t.Helper()
	testkit.Must(r.t, r.ns.Do(f))
}

// receive sends the text to the locator, and waits until the XDP program has decided on the frame.
func (r *receiver) receive(text string) {
	r.t.Helper()
	decided := func() uint64 {
		c, err := r.program.Counters()
		testkit.Must(r.t, err)
		return c.Redirected + c.DroppedEmpty
	}
	const typeAt, destinationAt = 12, packet.EthernetLen + 24
	headers := make([]byte, packet.EthernetLen+packet.IPv6Len)
	copy(headers[typeAt:], []byte{0x86, 0xdd, 0x60})
	copy(headers[destinationAt:], r.locator.Addr().AsSlice())
	before := decided()
	_, err := unix.Write(r.sender.FD(), slices.Concat(make([]byte, xsk.VirtioHeaderLen), headers, []byte(text)))
	testkit.Must(r.t, err)
	testkit.Until(r.t, "the XDP program gets the frame", func() bool { return decided() > before })
}

// memoryHas reports whether the first shard of the ports or of the uplink contains the text.
func (r *receiver) memoryHas(text string) bool {
	mem := r.sockets.Memory()
	return slices.ContainsFunc([]xsk.Region{mem.Shard(0), r.sockets.UplinkRegion(0, 0)}, func(in xsk.Region) bool {
		shard := make([]byte, in.Len())
		_, err := unix.Pread(mem.FD(), shard, int64(in.Base()))
		testkit.Must(r.t, err)
		return bytes.Contains(shard, []byte(text))
	})
}
