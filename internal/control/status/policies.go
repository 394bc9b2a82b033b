// SPDX-License-Identifier: Apache-2.0

package status

// PortPolicies is a row of "picot show policies". All policies are in the endpoint's namespace.
type PortPolicies struct {
	Device   string `json:"device"`
	Endpoint string `json:"endpoint"`
	Network  string `json:"network"`
	Labels   string `json:"labels,omitempty"`
	// Ingress and Egress name the policies that isolate the port. A direction without any is open.
	Ingress []string `json:"ingress,omitempty"`
	Egress  []string `json:"egress,omitempty"`
	Invalid []string `json:"invalid,omitempty"` // those of the policies that are invalid, and so allow nothing
}
