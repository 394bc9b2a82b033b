// SPDX-License-Identifier: Apache-2.0

// Package capture turns the frames that workers have captured (ledger.Capture) into the output of picot
// pcap: pcapng with a comment on each frame. It also defines the request for a capture, and reads a frame from
// a capture file for picot trace.
//
// A Request is plain data. A Writer belongs to one goroutine.
package capture
