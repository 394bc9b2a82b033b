// SPDX-License-Identifier: Apache-2.0

package arpnd_test

import (
	"fmt"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/internal/packet"
)

// A pod asks for 10.0.0.11. The table has a binding for that address, so the node answers on behalf of the address's
// owner.
func Example() {
	frame := make([]byte, 42, 128) // the spare capacity leaves room for a longer answer
	copy(frame, []byte{
		0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 2, 0, 0, 0, 0, 0x0a, 8, 6, // Ethernet: broadcast, the pod's MAC, type ARP
		0, 1, 8, 0, 6, 4, 0, 1, // ARP header of a request
		2, 0, 0, 0, 0, 0x0a, 10, 0, 0, 10, // sender MAC and IP address
		0, 0, 0, 0, 0, 0, 10, 0, 0, 11, // target MAC and IP address
	})
	var layout packet.Layout
	var request arpnd.Message
	if !packet.Parse(frame, &layout) || arpnd.Parse(frame, &layout, &request) != arpnd.OK {
		fmt.Println("malformed")
		return
	}
	binding := arpnd.View{Known: true, MAC: packet.MAC{2, 0, 0, 0, 0, 0x0b}}
	fmt.Println(request.Op, request.Target, arpnd.Decide(&request, &binding))

	mac, router := binding.Answer()
	n := arpnd.Reply(frame, len(frame), &layout, &request, mac, router)
	var answer arpnd.Message
	if !packet.Parse(frame[:n], &layout) || arpnd.Parse(frame[:n], &layout, &answer) != arpnd.OK {
		fmt.Println("malformed")
		return
	}
	fmt.Println(answer.Op, answer.Sender, "is at", answer.SenderMAC)
	// Output:
	// arp-request 10.0.0.11 answer
	// arp-reply 10.0.0.11 is at 02:00:00:00:00:0b
}
