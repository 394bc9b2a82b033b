// SPDX-License-Identifier: Apache-2.0

// Package xdp attaches picot's XDP program to a network device, and registers the AF_XDP sockets that it
// redirects frames to.
//
// # Receiving and sending frames
//
// [Open] returns a [Conn] that receives and sends the frames of a device. It needs no bpffs, and leaves nothing on the
// device when the process ends. Package [xsk] begins with a complete program.
//
// # Programs that outlast the process
//
// [Attach] is for a daemon that manages its own sockets, and that must restart without a gap.
//
// There is one program for each [Kind] of port. The workload program restores an offloaded VLAN tag and
// redirects every frame to the XSKMAP slot of its receive queue. If the slot is empty, it drops the frame.
// The uplink program redirects only untagged IPv6 frames for the node's locator and passes everything else to
// the kernel, so the node keeps its own network.
//
// In the mode [Generic] the workload program also describes whole packets. Some frames skip or pass that program,
// so it does not close a device to the node.
//
// Native XDP on a veth takes TSO from the pod. Generic XDP does not, and is no slower there, because the kernel copies a
// pod's packet in both modes. XDP has no interface for the segment size, so the program reads it from the packet's own
// skb_shared_info. Generic XDP sees no offloaded VLAN tag, and gets all frames of a veth on one queue. Frames that tc has
// redirected skip it, as those of Kata do, so such a port also needs a packet socket.
//
// The link, the program and the maps are pinned in bpffs under PinDir/<name>/. If the process dies, the
// kernel empties the slots of its sockets, and the program drops their frames.
// A new process takes the pins over, and the device is never without a program. The ip command cannot remove
// such a program: call [Program.Detach], or delete the pins.
//
// A program that is not picot's is never detached ([ErrForeignProgram]). The kernel itself guarantees that, because a
// bpf_link cannot replace another program. A new process finds a program only by its pin, so restore a removed pin at
// once. Pins last only as long as their bpffs, so a pod must use that of its node ([MountNodeBPFFS]).
//
// One goroutine at a time may call [Attach], [List], [Pin.Remove] and the mutating methods of one [Program].
// Any goroutine may call [Program.Counters] before Close.
//
// All functions work in the network namespace of the calling thread, and in the mount namespace of the
// process: see [EnsureBPFFS].
package xdp
