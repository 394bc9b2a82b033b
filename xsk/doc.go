// SPDX-License-Identifier: Apache-2.0

// Package xsk implements AF_XDP sockets: one memory mapping that is divided into chunks, and sockets whose
// four rings pass those chunks to the kernel and back.
//
// # Getting started
//
// A socket receives nothing until an XDP program redirects frames to it. [picot.dev/picot/xsk/xdp.Open] sets up the
// program, the memory and a socket for each queue of a device. This program, which is also the package's first
// example, returns each frame to its sender:
//
//	package main
//
//	import (
//		"context"
//		"log"
//		"os"
//		"slices"
//
//		"picot.dev/picot/xsk/xdp"
//	)
//
//	func main() {
//		if len(os.Args) != 2 {
//			log.Fatal("usage: echo DEVICE")
//		}
//		conn, err := xdp.Open(os.Args[1])
//		if err != nil {
//			log.Fatal(err)
//		}
//		defer conn.Close()
//		log.Print("waiting for frames")
//		ctx := context.Background()
//		for {
//			frame, err := conn.Receive(ctx)
//			if err != nil {
//				log.Fatal(err)
//			}
//			to, from := frame[:6], frame[6:12]
//			log.Printf("%d bytes from %x", len(frame), from)
//			if err := conn.Send(ctx, slices.Concat(from, to, frame[12:])); err != nil {
//				log.Print(err)
//			}
//		}
//	}
//
// It takes all frames away from the kernel's network stack, so try it on a new veth pair. As root:
//
//	ip link add xsk0 type veth peer name xsk1
//	ip link set xsk0 up
//	ip link set xsk1 up
//	./echo xsk0              # in another terminal: ping -6 ff02::1%xsk1
//	ip link delete xsk0
//
// The program prints a line for each request of ping, which gets no answer. It needs no bpffs, and leaves nothing
// on the device when it ends or is killed.
//
// The rest of this package is for programs that need batches, zero-copy or a thread for each queue. They open each
// [Socket] themselves, and register it with a program from [picot.dev/picot/xsk/xdp.Attach].
//
// # Memory
//
// A [Memory] is one memfd mapping of 2048-byte chunks, divided into shards. A [Region] is the part that a
// socket registers as its UMEM: one shard, or the whole mapping. Both may be registered at once; they are the
// same pages.
//
// # Addresses
//
// Callers use [Addr], a byte offset from the start of the whole mapping. The rings contain offsets from the
// start of the socket's region. Only this package converts between the two, because an unconverted address
// would silently send another port's memory.
//
// # Ownership of a frame
//
// A chunk passed to [Socket.Fill] or [Socket.Transmit] belongs to the kernel until [Socket.Receive] or
// [Socket.Complete] returns it. The caller must track where each chunk is.
//
// Values that the kernel writes into a ring are checked. An impossible index is ignored, an address outside
// the region is dropped, and both are counted in [Faults]. So no such value can cause an access outside the
// mapping.
//
// # Concurrency
//
// One goroutine owns a Socket, and only it may use the rings (Fill, Receive, Transmit, Complete, Kick,
// WakeFill and the methods that count ring entries). Any goroutine may call FD, Stats and Options
// until Close. Any goroutine may use a Memory, but only the owner of a frame may access its bytes.
//
// # Unsafe kernels
//
// Some kernels crash when an AF_XDP socket sends into a veth. [Open] and [FromFD] refuse such a socket; see
// [CheckKernel].
//
// # Why not another package
//
// github.com/asavie/xdp (v0.3.3) is the best known AF_XDP package for Go. In it, every socket has its own memory, so
// forwarding copies each frame. A link flap causes a panic, closed sockets keep their queue busy, and ring indices are
// accessed without atomics. picot uses it only as a peer in the benchmarks.
//
// # Closing
//
// The kernel frees a device's queue only when the rings are unmapped, the descriptor is closed and the last
// packet in flight is freed. [Socket.Close] does the first two. The third happens asynchronously, so [Open]
// waits a limited time for a busy queue.
//
// All unsafe code of the module is in this package's *_unsafe.go files. That is why it also has the
// system calls for batches of UDP datagrams ([DatagramWriter] and [DatagramReader]), the AF_PACKET
// socket of the port driver af_packet ([PacketSocket]), the ethtool requests for receive side scaling, and
// [BPFObjectID].
package xsk
