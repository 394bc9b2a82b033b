// SPDX-License-Identifier: Apache-2.0

// Package gen generates frames on veth devices for benchmarks and tests, and counts the frames that arrive.
// It has four sources:
//
//   - [Generator] is the fastest. The kernel runs a small XDP program on frames from its own page pool and
//     redirects them to a device, so no frame is copied from user space (BPF_F_TEST_XDP_LIVE_FRAMES in
//     Documentation/bpf/bpf_prog_run.rst). The kernel needs about a millisecond to set up each call.
//   - [Copier] replaces Generator on kernels that refuse that flag. [New] chooses between the two.
//   - [Ring] uses an AF_XDP socket, and suits small, steady bursts from many devices.
//   - [Socket] uses an AF_PACKET socket, with one system call per frame.
//
// Every source sends copies of one template frame. Into each copy it writes a stamp with the flow and
// sequence number, and 16-bit fields whose values depend on the flow. A [Sink] counts frames and bytes, and
// follows each flow's sequence numbers to detect lost, late and duplicate frames. A [Mirror] returns frames
// to their senders.
//
// Frames of a Generator reach the other end of a veth pair only if that end receives in NAPI. It does so if
// it has an XDP program, such as a Sink or a picot port, or if GRO is on (see [ReceiveInNAPI]). Otherwise the
// kernel drops the frames without an error.
//
// The constructors and ReceiveInNAPI work in the network namespace of the calling thread; the objects can
// then be used from any namespace. Only one goroutine at a time may use a source. Any goroutine may read a
// sink's counters.
//
// Benchmarks generate their frames in the kernel, because a generator that is slower than the forwarder measures
// itself.
package gen
