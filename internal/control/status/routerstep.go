// SPDX-License-Identifier: Apache-2.0

package status

// These are the verdicts of a [RouterStep].
const (
	RouterForwards    = "forwarded"
	RouterMasquerades = "masqueraded"
	RouterReceives    = "local" // the packet is addressed to the router itself
	RouterDrops       = "dropped"
)

// RouterStep describes how picot router would handle a packet. The router prints it for kubectl picot trace.
type RouterStep struct {
	Pod     string `json:"pod,omitempty"` // the router's pod as NAMESPACE/NAME; kubectl picot sets it
	Verdict string `json:"verdict"`
	// In and Out are interfaces of the pod. Out and the fields up to Source are set if the packet leaves the pod.
	In      string `json:"in"`
	Out     string `json:"out,omitempty"`
	OutMAC  string `json:"outMAC,omitempty"`
	NextHop string `json:"nextHop,omitempty"` // empty if the destination is on the link
	Source  string `json:"source,omitempty"`  // the source address with which the packet leaves
	// Cause and Remedy explain a drop.
	Cause  string `json:"cause,omitempty"`
	Remedy string `json:"remedy,omitempty"`
}
