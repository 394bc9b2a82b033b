// SPDX-License-Identifier: Apache-2.0

package udp

import (
	"errors"
	"fmt"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"

	"picot.dev/picot/fastpath/esp"
)

// Three BPF programs keep forged datagrams out of the receive queues:
//
//	            ┌─ a known SPI ─── admit ─ the socket of its lane
//	─── steer ──┼─ a known tag ─── admit ─ the socket for handshakes
//	            └─ anything else ─ refuse, which counts it
//
// The program admit repeats the check, because the kernel copies a broadcast to all sockets without asking steer.
//
// A map holds the SPIs of the current sessions, and a tag for each peer. The tag is derived from the two nodes' static
// keys, and begins that peer's handshake messages. A classic BPF filter would be too small for hundreds of nodes. An
// observer on the path learns the tag, so the envelope of a handshake message also has a message authentication code,
// which the goroutine for handshakes checks.

const (
	// These are the offsets of the fields len, napi_id and gso_size in struct __sk_buff.
	lenField     = 0
	napiField    = 84
	segmentField = 176

	// udpHeaderLen is where the payload begins for the filter of a socket. For steer it begins at 0.
	udpHeaderLen = 8
	// maxMerged is the number of datagrams that the kernel merges at most (UDP_GRO_CNT_MAX).
	maxMerged = 64

	// prefixAt is the place of a datagram's prefix on the stack.
	prefixAt = -16
)

// These registers keep their values during calls.
const (
	message = asm.R6
	offset  = asm.R7
	number  = asm.R8 // a number of datagrams
	result  = asm.R9
)

type programs struct{ steer, admit, refuse *ebpf.Program }

// load loads the programs for the filter's maps.
func (f *filter) load() (p programs, err error) {
	load := func(name string, code asm.Instructions) *ebpf.Program {
		program, failed := ebpf.NewProgram(&ebpf.ProgramSpec{Name: name, Type: ebpf.SocketFilter, Instructions: code, License: "Apache-2.0"})
		err = errors.Join(err, failed)
		return program
	}
	p = programs{load("picot_steer", f.steer()), load("picot_admit", f.admit()), load("picot_refuse", f.refuse())}
	if err != nil {
		p.close()
		return programs{}, fmt.Errorf("load the filter of the UDP transport: %w", err)
	}
	return p, nil
}

// close releases the programs, except where they are attached.
func (p programs) close() {
	for _, program := range []*ebpf.Program{p.steer, p.admit, p.refuse} {
		_ = program.Close()
	}
}

// steer returns the index of the socket for a message. It goes by the lane in the ESP header and not by the source
// port, as [esp.Receiver] requires.
func (f *filter) steer() asm.Instructions {
	return append(f.search(0),
		asm.Mov.Reg(asm.R0, result).WithSymbol("known"),
		asm.Return(),
		asm.Mov.Imm(asm.R0, dropSocket).WithSymbol("unknown"),
		asm.Return())
}

// admit keeps a message with a known prefix, and drops any other.
func (f *filter) admit() asm.Instructions {
	return slices.Concat(f.search(udpHeaderLen), asm.Instructions{
		asm.LoadMem(asm.R0, message, lenField, asm.Word).WithSymbol("known"),
		asm.Return(),
		asm.Mov.Imm(result, 8*countCopies).WithSymbol("unknown"),
		asm.Mov.Imm(number, 1),
	}, f.countAndDrop())
}

// refuse counts the datagrams of a message, and drops it.
func (f *filter) refuse() asm.Instructions {
	return slices.Concat(asm.Instructions{
		asm.Mov.Reg(message, asm.R1),
		asm.Mov.Imm(number, 1),
		asm.LoadMem(asm.R2, message, lenField, asm.Word),
		asm.Sub.Imm(asm.R2, udpHeaderLen), // R2 is the length of the first datagram
		asm.LoadMem(asm.R3, message, segmentField, asm.Word),
		asm.JEq.Imm(asm.R3, 0, "classify"),
		asm.Mov.Reg(number, asm.R2),
		asm.Sub.Imm(number, 1),
		asm.Div.Reg(number, asm.R3),
		asm.Add.Imm(number, 1),
		asm.Mov.Reg(asm.R2, asm.R3),

		asm.Mov.Imm(result, 8*countMalformed).WithSymbol("classify"),
		asm.JLT.Imm(asm.R2, esp.Overhead, "count"),
		asm.LoadAbs(udpHeaderLen, asm.Word), // the SPI
		asm.Mov.Imm(result, 8*countUnknownSession),
		asm.JNE.Imm(asm.R0, 0, "count"),
		asm.Mov.Imm(result, 8*countUnknownPeer),
	}, f.countAndDrop())
}

// search looks for a known prefix in a message whose payload begins at "start". It jumps to the label "known", with
// the index of the right socket in the register "result", or to the label "unknown".
//
// It tries each of the datagrams that the kernel has merged. Otherwise a host that forges another node's address and
// port could get that node's datagrams dropped behind one of its own. Only a device's NAPI poll merges datagrams. A
// message that has passed none has a single sender, such as a pod with UDP_SEGMENT, and costs one lookup.
func (f *filter) search(start int32) asm.Instructions {
	return asm.Instructions{
		asm.Mov.Reg(message, asm.R1),
		asm.Mov.Imm(offset, start),
		asm.Mov.Imm(number, 0),

		asm.Mov.Reg(asm.R1, message).WithSymbol("datagram"),
		asm.Mov.Reg(asm.R2, offset),
		asm.Mov.Reg(asm.R3, asm.RFP),
		asm.Add.Imm(asm.R3, prefixAt),
		asm.Mov.Imm(asm.R4, int32(len(esp.Prefix{}))),
		asm.FnSkbLoadBytes.Call(),
		asm.JNE.Imm(asm.R0, 0, "unknown"),
		asm.Mov.Imm(result, handshakeSocket),
		asm.LoadMem(asm.R1, asm.RFP, prefixAt, asm.Word),
		asm.JEq.Imm(asm.R1, 0, "lookup"),
		// The datagram has an SPI, which is followed by zeros in its prefix.
		asm.LoadMem(result, asm.RFP, prefixAt+esp.LaneOffset, asm.Byte),
		asm.And.Imm(result, esp.Lanes-1),
		asm.StoreImm(asm.RFP, prefixAt+4, 0, asm.Word),
		asm.StoreImm(asm.RFP, prefixAt+8, 0, asm.Word),
		asm.StoreImm(asm.RFP, prefixAt+12, 0, asm.Word),

		asm.LoadMapPtr(asm.R1, f.prefixes.FD()).WithSymbol("lookup"),
		asm.Mov.Reg(asm.R2, asm.RFP),
		asm.Add.Imm(asm.R2, prefixAt),
		asm.FnMapLookupElem.Call(),
		asm.JNE.Imm(asm.R0, 0, "known"),

		asm.LoadMem(asm.R1, message, napiField, asm.Word),
		asm.JEq.Imm(asm.R1, 0, "unknown"),
		asm.LoadMem(asm.R1, message, segmentField, asm.Word),
		asm.JLT.Imm(asm.R1, esp.Overhead, "unknown"),
		asm.Add.Reg(offset, asm.R1),
		asm.Add.Imm(number, 1),
		asm.JLT.Imm(number, maxMerged, "datagram"),
		asm.Ja.Label("unknown"),
	}
}

// countAndDrop adds the register "number" to the counter whose offset is in the register "result".
func (f *filter) countAndDrop() asm.Instructions {
	return asm.Instructions{
		asm.LoadMapValue(asm.R1, f.counts.FD(), 0).WithSymbol("count"),
		asm.Add.Reg(asm.R1, result),
		asm.StoreXAdd(asm.R1, number, asm.DWord),
		asm.Mov.Imm(asm.R0, 0),
		asm.Return(),
	}
}
