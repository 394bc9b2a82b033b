// SPDX-License-Identifier: Apache-2.0

//go:build alwaysqueue

package fastpath

const alwaysQueue = true
