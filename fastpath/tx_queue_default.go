// SPDX-License-Identifier: Apache-2.0

//go:build !alwaysqueue

package fastpath

// alwaysQueue is true with the build tag alwaysqueue. Such a build misjudges every port as slow, and must still pass
// the end-to-end tests (CONTRIBUTING.md).
const alwaysQueue = false
