// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package apiserver

import "syscall"

// macOS has neither SOCK_CLOEXEC nor Pdeathsig. There a server outlives a test binary that is killed.
const closeOnExec = 0

func endWithParent() *syscall.SysProcAttr { return nil }
