// SPDX-License-Identifier: Apache-2.0

// Package e2escale measures real agents with many nodes (the fleet), many entries and many labels.
// docs/scale.md has the results.
package e2escale
