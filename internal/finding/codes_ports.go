// SPDX-License-Identifier: Apache-2.0

package finding

// These are the codes of the agent's tables, ports, external ports and next hops.
const (
	// NotProgrammed means that a valid object does not fit into the forwarding tables, for example because
	// another object has its ID.
	NotProgrammed Code = "NotProgrammed"
)
