// SPDX-License-Identifier: Apache-2.0

package xsk_test

import (
	"fmt"

	"picot.dev/picot/xsk"
)

// This example receives one frame. With a real device, Open creates the socket; here NewPeer simulates the kernel.
func Example() {
	memory, err := xsk.NewMemory(xsk.MemoryOptions{Shards: 1, ChunksPerShard: 64})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer memory.Close()
	socket, kernel, err := xsk.NewPeer(memory, memory.Whole(), xsk.Options{}, 0)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer socket.Close()

	socket.Fill([]xsk.Addr{0, xsk.ChunkSize}) // give the kernel two buffers to receive into

	chunk, _ := kernel.TakeFill()
	at := chunk + xsk.KernelHeadroom
	n := copy(memory.Frame(xsk.Addr(at), 64), "a frame")
	kernel.PutRX(at, uint32(n), 0)

	frames := make([]xsk.Desc, 8)
	for _, f := range frames[:socket.Receive(frames)] {
		fmt.Printf("%s\n", memory.Frame(f.Addr, int(f.Len)))
	}
	// Output: a frame
}
