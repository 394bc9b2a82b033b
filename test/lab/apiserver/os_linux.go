// SPDX-License-Identifier: Apache-2.0

package apiserver

import "syscall"

const closeOnExec = syscall.SOCK_CLOEXEC

// In its own process group a program gets no Ctrl-C, so etcd does not stop before kube-apiserver.
func endWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
