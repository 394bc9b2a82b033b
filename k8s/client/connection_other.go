// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package client

import "syscall"

// limitRetransmissions does nothing, because only the kubectl plugin runs on other systems.
func limitRetransmissions(_, _ string, _ syscall.RawConn) error { return nil }
