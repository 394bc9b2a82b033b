// SPDX-License-Identifier: Apache-2.0

// Package policies tests the meaning of MultiNetworkPolicies, from manifests to the verdicts of real frames. Its nodes
// are the agent's tables and the workers' walk, without devices. README.md lists the test of each case.
package policies
