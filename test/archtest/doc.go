// SPDX-License-Identifier: Apache-2.0

// Package archtest checks the repository's own rules: which package may import which, where unsafe may be used,
// and that the documents match the tree. It has only tests.
package archtest
