// SPDX-License-Identifier: Apache-2.0

package xsk_test

import (
	"bytes"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// A queue can be opened again right after Close. The kernel returns EBUSY until it has released the old socket
// (xdp-tutorial#458, RTC-Testbench#57), so Open must wait.
func TestReopenSameQueue(t *testing.T) {
	inNetns(t)
	m := xsktest.Memory(t, 1, 128)
	a, b := veth(t, "v", 1, 1500)
	app := openPacket(t, b)
	for i := range 20 {
		start := time.Now()
		s := open(t, m, m.Whole(), a, xsk.Options{})
		t.Logf("open %d took %v", i, time.Since(start).Round(10*time.Microsecond))
		for j := range 20 { // frames in flight also delay the release of the socket
			s.Transmit([]xsk.Desc{write(m, xsk.Addr(j*xsk.ChunkSize), frame(j, 64))})
		}
		s.Kick()
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if err := s.Close(); !errors.Is(err, os.ErrClosed) {
			t.Fatalf("second Close: got %v, want ErrClosed", err)
		}
		if s.FD() != -1 || s.Transmit([]xsk.Desc{{Addr: 0, Len: 64}}) != 0 || s.Fill([]xsk.Addr{0}) != 0 {
			t.Fatal("a closed socket takes frames")
		}
	}
	for app.tryReceive() != nil {
	}
}

// If another socket is bound to the queue, Open returns a clear error, and leaks no socket or descriptor.
func TestOpenBusyQueue(t *testing.T) {
	inNetns(t)
	m := xsktest.Memory(t, 2, 64)
	a, _ := veth(t, "v", 1, 1500)
	s := open(t, m, m.Shard(0), a, xsk.Options{})
	o := xsk.Options{IfIndex: a.Attrs().Index, BindTimeout: 20 * time.Millisecond}
	_, err := xsk.Open(m, m.Shard(1), o)
	if !errors.Is(err, xsk.ErrQueueBusy) || !errors.Is(err, unix.EBUSY) {
		t.Fatalf("open a second socket on the queue: got %v, want ErrQueueBusy", err)
	}
	xsktest.RequireHandover(t) // the rest maps a ring again
	// A mapped ring alone keeps the queue busy after the socket is closed. That is why Close must unmap the rings.
	mem, err := unix.Mmap(s.FD(), unix.XDP_PGOFF_TX_RING, os.Getpagesize(), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	s.Close()
	o.BindTimeout = 100 * time.Millisecond
	if _, err := xsk.Open(m, m.Shard(1), o); !errors.Is(err, xsk.ErrQueueBusy) {
		t.Fatalf("open a queue whose ring is still mapped: got %v, want ErrQueueBusy", err)
	}
	unix.Munmap(mem)
	open(t, m, m.Shard(1), a, xsk.Options{})
}

// Open waits for a busy queue, and succeeds as soon as the queue is free.
func TestOpenWaitsForQueue(t *testing.T) {
	inNetns(t)
	m := xsktest.Memory(t, 2, 64)
	a, _ := veth(t, "v", 1, 1500)
	s := open(t, m, m.Shard(0), a, xsk.Options{})
	go func() {
		time.Sleep(50 * time.Millisecond)
		s.Close()
	}()
	open(t, m, m.Shard(1), a, xsk.Options{})
}

// A socket that another process takes over keeps its rings. The new process finds the entries that wait in all four
// rings, and no chunk is lost.
func TestFromFDCarriesOn(t *testing.T) {
	for name, early := range map[string]bool{"adopted when the other has stopped": false, "before, and reloaded": true} {
		t.Run(name, func(t *testing.T) { carriesOn(t, early) })
	}
}

func carriesOn(t *testing.T, early bool) {
	inNetns(t)
	xsktest.RequireHandover(t)
	m := xsktest.Memory(t, 2, 64)
	a, b := veth(t, "v", 1, 1500)
	o := xsk.Options{IfIndex: a.Attrs().Index, Fill: 64, Completion: 64, RX: 32, TX: 128, TXBudget: 64}
	r := m.Shard(1)
	old := open(t, m, r, a, o)
	slot(t, redirector(t, a, false), old)
	app := openPacket(t, b)

	// Duplicate the descriptors of the memory and the socket, as SCM_RIGHTS would.
	m2, err := xsk.MemoryFromFD(dup(t, m.FD()), xsk.MemoryOptions{Shards: 2, ChunksPerShard: 64})
	if err != nil {
		t.Fatal(err)
	}
	defer m2.Close()
	if err := m2.Populate(); err != nil {
		t.Error(err)
	}
	sockFD := dup(t, old.FD())
	adopt := func() *xsk.Socket {
		s, err := xsk.FromFD(sockFD, m2, m2.Shard(1), o)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	var s *xsk.Socket
	if early {
		s = adopt()
	}

	old.Fill(chunks(r, 0, 32))
	for i := range 5 {
		app.send(t, frame(i, 64))
	}
	testkit.Until(t, "five frames", func() bool { return old.Received() == 5 })
	receiveOne(t, old)
	for i := range 4 {
		old.Transmit([]xsk.Desc{write(m, r.Base()+xsk.Addr((40+i)*xsk.ChunkSize), frame(100+i, 64))})
	}
	old.Kick() // leaves four entries in the completion ring
	old.Transmit([]xsk.Desc{write(m, r.Base()+50*xsk.ChunkSize, frame(104, 64))})
	if old.Outstanding() != 5 {
		t.Fatalf("%d frames are outstanding, want 5", old.Outstanding())
	}

	if err := old.Close(); err != nil {
		t.Fatal(err)
	}
	if early {
		s.Reload()
	} else {
		s = adopt()
	}
	defer s.Close()

	if s.Outstanding() != 5 || s.TXQueued() != 1 || s.Received() != 4 || s.FillFree() != 64-32+5 {
		t.Errorf("outstanding %d, queued %d, received %d, fill free %d", s.Outstanding(), s.TXQueued(), s.Received(), s.FillFree())
	}
	for i := range 4 {
		d := receiveOne(t, s)
		if got := m2.Frame(d.Addr, int(d.Len)); !bytes.Equal(got, frame(i+1, 64)) {
			t.Errorf("frame %d has wrong contents: % x", i+1, got)
		}
	}
	app.send(t, frame(9, 64)) // the socket must still be in the XSKMAP, and receive this frame
	if d := receiveOne(t, s); seqOf(m2.Frame(d.Addr, 64)) != 9 {
		t.Error("not the frame sent after the takeover")
	}
	drain(t, s, 5)
	for i := range 5 {
		if got := app.receive(t); seqOf(got) != 100+i {
			t.Errorf("frame %d left when %d was due", seqOf(got), 100+i)
		}
	}
	if s.Outstanding() != 0 {
		t.Errorf("outstanding %d after all completions", s.Outstanding())
	}
	noFaults(t, s)
}

func dup(t *testing.T, fd int) int {
	t.Helper()
	n, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestCanHandOverPredictsFromFD(t *testing.T) {
	inNetns(t)
	m := xsktest.Memory(t, 1, 64)
	a, _ := veth(t, "v", 1, 1500)
	o := xsk.Options{IfIndex: a.Attrs().Index, Fill: 64, Completion: 64, RX: 64, TX: 64}
	fd := dup(t, open(t, m, m.Whole(), a, o).FD())
	adopted, err := xsk.FromFD(fd, m, m.Whole(), o)
	if err == nil {
		defer adopted.Close()
	} else {
		defer unix.Close(fd)
	}
	if xsk.CanHandOver() != (err == nil) {
		t.Errorf("CanHandOver returns %t, but FromFD returns %v", xsk.CanHandOver(), err)
	}
}

func TestFromFDRefusesOthers(t *testing.T) {
	inNetns(t)
	m := xsktest.Memory(t, 1, 64)
	a, _ := veth(t, "v", 1, 1500)
	s := open(t, m, m.Whole(), a, xsk.Options{Fill: 64, Completion: 64, RX: 64, TX: 64})
	pipe := make([]int, 2)
	if err := unix.Pipe2(pipe, unix.O_CLOEXEC); err != nil {
		t.Fatal(err)
	}
	defer unix.Close(pipe[0])
	defer unix.Close(pipe[1])
	for name, try := range map[string]struct {
		fd int
		o  xsk.Options
	}{
		"a pipe":            {pipe[0], xsk.Options{}},
		"the memfd":         {m.FD(), xsk.Options{}},
		"a closed fd":       {1 << 20, xsk.Options{}},
		"rings too large":   {s.FD(), xsk.Options{Fill: 8192, Completion: 64, RX: 64, TX: 64}},
		"tx ring too large": {s.FD(), xsk.Options{Fill: 64, Completion: 64, RX: 64, TX: 8192}},
	} {
		if _, err := xsk.FromFD(try.fd, m, m.Whole(), try.o); !errors.Is(err, xsk.ErrNotSocket) {
			t.Errorf("FromFD with %s: got %v, want ErrNotSocket", name, err)
		}
	}
	if _, err := xsk.FromFD(s.FD(), m, xsk.Region{}, xsk.Options{}); !errors.Is(err, xsk.ErrMemoryGeometry) {
		t.Errorf("FromFD with an empty region returned the wrong error: %v", err)
	}
}

func TestOpenRefuses(t *testing.T) {
	xsktest.RequireSafeKernel(t)
	inNetns(t)
	m := xsktest.Memory(t, 1, 64)
	a, _ := veth(t, "v", 1, 1500)
	index := a.Attrs().Index
	for name, o := range map[string]xsk.Options{
		"no device":            {},
		"negative queue":       {IfIndex: index, Queue: -1},
		"ring of 3":            {IfIndex: index, RX: 3},
		"negative ring":        {IfIndex: index, TX: -64},
		"huge ring":            {IfIndex: index, Fill: 1 << 21},
		"budget below kernel":  {IfIndex: index, TXBudget: 16},
		"budget over ring":     {IfIndex: index, TX: 64, TXBudget: 128},
		"no such zero-copy":    {IfIndex: index, ZeroCopy: 9},
		"negative send buffer": {IfIndex: index, SndBuf: -1},
	} {
		if _, err := xsk.Open(m, m.Whole(), o); !errors.Is(err, xsk.ErrOptions) {
			t.Errorf("%s: got %v, want ErrOptions", name, err)
		}
	}
	for name, try := range map[string]struct {
		o    xsk.Options
		want error
	}{
		"queue beyond the device": {xsk.Options{IfIndex: index, Queue: 7}, unix.EINVAL},
		"device of another netns": {xsk.Options{IfIndex: 1 << 20}, unix.ENODEV},
	} {
		if _, err := xsk.Open(m, m.Whole(), try.o); !errors.Is(err, try.want) {
			t.Errorf("%s: %v, want %v", name, err, try.want)
		}
	}
	if _, err := xsk.Open(m, m.Shard(1), xsk.Options{IfIndex: index}); !errors.Is(err, xsk.ErrMemoryGeometry) {
		t.Errorf("Open with a shard that does not exist returned the wrong error: %v", err)
	}
}

// Only a kernel with CVE-2025-40290 refuses. "scripts/test-kernels unsafe" runs this test on one.
func TestOpenOnAVethFollowsTheKernelCheck(t *testing.T) {
	inNetns(t)
	m := xsktest.Memory(t, 1, 64)
	a, _ := veth(t, "v", 1, 1500)
	s, err := xsk.Open(m, m.Whole(), xsk.Options{IfIndex: a.Attrs().Index})
	if err == nil {
		defer s.Close()
	}
	if want := xsk.CheckKernel(); !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}

// A socket belongs to the network namespace of the thread that creates it. So Open fails for a device in another
// namespace.
func TestOpenInWrongNetns(t *testing.T) {
	inNetns(t)
	m := xsktest.Memory(t, 1, 64)
	a, _ := veth(t, "v", 1, 1500)
	err := testnet.New(t, "other").Do(func() error {
		_, err := xsk.Open(m, m.Whole(), xsk.Options{IfIndex: a.Attrs().Index})
		return err
	})
	if !errors.Is(err, unix.ENODEV) {
		t.Fatalf("Open: got %v, want ENODEV", err)
	}
}

// FromFD fails with EBUSY for a socket whose device is gone. The process that takes over the socket may try again after
// the old process has closed the socket.
func TestAdoptWithoutDevice(t *testing.T) {
	inNetns(t)
	m := xsktest.Memory(t, 1, 64)
	a, _ := veth(t, "g", 1, 1500)
	o := xsk.Options{IfIndex: a.Attrs().Index, Fill: 64, Completion: 64, RX: 32, TX: 32}
	s := open(t, m, m.Whole(), a, o)
	if err := netlink.LinkDel(a); err != nil {
		t.Fatal(err)
	}
	fd := dup(t, s.FD())
	defer unix.Close(fd)
	if _, err := xsk.FromFD(fd, m, m.Whole(), o); !errors.Is(err, unix.EBUSY) || !errors.Is(err, xsk.ErrNotSocket) {
		t.Errorf("FromFD: got %v, want EBUSY and ErrNotSocket", err)
	}
}
