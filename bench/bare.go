// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"errors"
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netns"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xdp"
)

// bare is the simplest possible AF_XDP forwarder: it moves descriptors from one socket's receive ring to
// another socket's transmit ring, and checks nothing. It uses picot's rings, memory and XDP program.
type bare struct {
	mem      *xsk.Memory
	in, out  *xsk.Socket
	burst    int // the maximum number of frames that share one transmit system call
	programs []*xdp.Program

	sent atomic.Uint64
	run  chan bool // Resume sends on this channel to start the forwarding thread
	done chan struct{}
	idle chan struct{} // the forwarding thread sends on this channel when it has paused
	// touched stores the sum of the frame bytes that the forwarder reads only to load them into the CPU
	// cache. Storing the sum keeps the compiler from removing these reads.
	touched byte
	busy    atomic.Bool
}

// newBare creates a forwarder from the device inName to the device outName.
func newBare(s *netns.Namespace, pins, inName, outName string, burst int) (*bare, error) {
	b := &bare{burst: burst, run: make(chan bool), done: make(chan struct{}), idle: make(chan struct{})}
	var err error
	b.mem, err = xsk.NewMemory(xsk.MemoryOptions{ChunksPerShard: chunks})
	if err != nil {
		return nil, err
	}
	err = s.Do(func() error {
		b.in, err = b.open(s, pins, inName)
		if err != nil {
			return err
		}
		b.out, err = b.open(s, pins, outName)
		return err
	})
	if err != nil {
		return nil, errors.Join(err, b.free())
	}
	ready := make(chan error)
	go b.loop(ready)
	if err := <-ready; err != nil {
		return nil, errors.Join(err, b.free())
	}
	return b, nil
}

func (b *bare) open(s *netns.Namespace, pins, device string) (*xsk.Socket, error) {
	index, err := s.Index(device)
	if err != nil {
		return nil, err
	}
	prog, err := xdp.Attach(xdp.AttachOptions{IfIndex: index, Kind: xdp.Workload, Queues: 1, PinDir: pins, Name: device})
	if err != nil {
		return nil, err
	}
	b.programs = append(b.programs, prog)
	sock, err := xsk.Open(b.mem, b.mem.Shard(0), socketOptions(index))
	if err != nil {
		return nil, err
	}
	return sock, prog.SetSocket(0, sock.FD())
}

// loop is the forwarder's thread. It fills the fill ring, and then sends the result of its setup to the
// channel "ready". After that it forwards frames from each call of Resume to the next call of Pause. It ends
// when Close is called.
func (b *bare) loop(ready chan<- error) {
	defer close(b.done)
	runtime.LockOSThread()
	if err := pin(0, forwardCPU); err != nil {
		ready <- err
		return
	}
	free := make([]xsk.Addr, 0, chunks)
	for i := range chunks {
		free = append(free, b.mem.ShardBase(0)+xsk.Addr(i*xsk.ChunkSize))
	}
	filled := b.in.Fill(free[:fillDepth])
	free = free[filled:]
	ready <- nil
	descs := make([]xsk.Desc, b.burst)
	home := make([]xsk.Addr, b.burst)
	for <-b.run {
		b.forward(descs, home, &free)
		b.idle <- struct{}{}
	}
}

// forward forwards frames until Pause is called. When the receive ring is empty, it behaves like a picot
// worker: it polls for a short time, and then sleeps in the kernel.
func (b *bare) forward(descs []xsk.Desc, home []xsk.Addr, free *[]xsk.Addr) {
	fds := []unix.PollFd{{Fd: int32(b.in.FD()), Events: unix.POLLIN}}
	last := time.Now()
	var touched byte
	defer func() { b.touched = touched }()
	for b.busy.Load() {
		n := b.in.Receive(descs)
		if n == 0 {
			b.reap(home, free)
			if time.Since(last) > 30*time.Microsecond {
				// The error of poll(2) is ignored: after an error such as EINTR, the loop simply checks the
				// receive ring again.
				_, _ = unix.Poll(fds, 1)
			}
			continue
		}
		last = time.Now()
		// Give the kernel one free chunk for each received frame, so that the fill ring stays equally full.
		if k := b.in.Fill((*free)[len(*free)-min(n, len(*free)):]); k > 0 {
			*free = (*free)[:len(*free)-k]
		}
		// Read the first byte of each frame now, so that the CPU loads all frames into its cache in parallel.
		// Otherwise the kernel would wait for one cache miss per frame while sending. That would make this
		// forwarder look unfairly slow compared with picot.
		for _, d := range descs[:n] {
			touched += b.mem.Frame(d.Addr, 1)[0]
		}
		b.transmit(descs[:n], home, free)
	}
}

// transmit sends all descriptors, and waits for space if the transmit ring is full.
func (b *bare) transmit(descs []xsk.Desc, home []xsk.Addr, free *[]xsk.Addr) {
	for len(descs) > 0 {
		k := b.out.Transmit(descs)
		b.sent.Add(uint64(k))
		descs = descs[k:]
		for range len(home) {
			if b.out.TXQueued() == 0 || !b.out.NeedWakeupTX() {
				break
			}
			if b.out.Kick() == xsk.KickBusy {
				b.sent.Add(^uint64(0))
			}
			b.reap(home, free)
		}
		b.reap(home, free)
	}
}

func (b *bare) reap(home []xsk.Addr, free *[]xsk.Addr) {
	for {
		n := b.out.Complete(home)
		for _, a := range home[:n] {
			*free = append(*free, a.Chunk())
		}
		if n < len(home) {
			return
		}
	}
}

// Resume implements forwarder.
func (b *bare) Resume() error {
	if !b.busy.Swap(true) {
		b.run <- true
	}
	return nil
}

// Pause implements forwarder.
func (b *bare) Pause() error {
	if b.busy.Swap(false) {
		<-b.idle
	}
	return nil
}

// Sent implements forwarder.
func (b *bare) Sent() (uint64, bool) { return b.sent.Load(), true }

// Close implements forwarder.
func (b *bare) Close() error {
	err := b.Pause()
	close(b.run)
	<-b.done
	return errors.Join(err, b.free())
}

func (b *bare) free() error {
	var err error
	for _, p := range b.programs {
		err = errors.Join(err, p.Detach())
	}
	if b.in != nil {
		err = errors.Join(err, b.in.Close())
	}
	if b.out != nil {
		err = errors.Join(err, b.out.Close())
	}
	return errors.Join(err, b.mem.Close())
}

// bareForwarder returns a constructor for a bare AF_XDP forwarder that sends batchSize frames per system
// call.
func bareForwarder(pins string) func(wires) (forwarder, error) { return bareBurst(pins, batchSize) }

// bareBurst returns a constructor for a bare AF_XDP forwarder that sends up to burst frames per system call.
func bareBurst(pins string, burst int) func(wires) (forwarder, error) {
	return func(w wires) (forwarder, error) {
		b, err := newBare(w.host, pins, w.in, w.out, burst)
		if err != nil {
			return nil, err
		}
		return b, nil
	}
}
