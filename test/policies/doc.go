// SPDX-License-Identifier: Apache-2.0

// Package policies tests the meaning of MultiNetworkPolicies, from manifests to the verdicts of real frames. Each
// simulated node has the agent's tables and package walk, but no devices. README.md lists the test of each case.
package policies
