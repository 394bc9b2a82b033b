// SPDX-License-Identifier: Apache-2.0

// Package testnet builds small real networks for tests, from network namespaces, veth pairs and private bpffs
// mounts. It also checks their routing, and that tests leave none of them behind.
//
// Each function takes a [testing.TB], whose Cleanup removes the objects again. The objects' names contain the
// process ID, so that several test binaries can run at once, and so that a later run can remove the leftovers
// of a process that was killed.
//
// Only tests may import this package. Several goroutines may use one [NS]. [NS.Run] moves only the calling
// goroutine into the namespace, and not the goroutines that it starts.
package testnet
