// SPDX-License-Identifier: Apache-2.0

// Package e2ecluster tests picot on a real Kubernetes cluster (test/lab/cluster), with the settings that ship. Only
// TestNativeSRv6 and one case of TestUnderlays choose another transport.
//
// One cluster runs at a time, and a start with an installation takes a minute. Any order of the tests works. Go takes
// their files in alphabetical order, and the names are chosen so that the shared cluster starts only once:
//
//  1. The tests in the files alone_* each start a cluster of their own.
//     So does TestGuides, in guide_test.go.
//  2. The tests in install_* install picot in the shared cluster, and remove it again.
//  3. The next tests keep picot installed. They start many pods, kill programs, and reboot and remove nodes.
//  4. The tests in with_multus_* add Multus, and migrate QEMU guests.
//  5. The tests that call startSideBySide run last, and at the same time.
//
// With PICOT_CLUSTER=NAME the shared cluster is one that is already running. "make test-cluster TESTS='TestNAT TestRouter'"
// runs some of the tests, and .ci/groups divides them all by subject. Add a new test to one of its groups.
package e2ecluster
