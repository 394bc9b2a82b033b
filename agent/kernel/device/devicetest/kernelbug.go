// SPDX-License-Identifier: Apache-2.0

package devicetest

import (
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xdp"
)

// BreakXDP makes the simulated kernel one that AF_XDP on a veth would crash.
func (k *Kernel) BreakXDP() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.xdpBug = xsk.ErrKernelBug
}

// MakeOld makes the simulated kernel one like Linux 5.15, which can neither run the XDP programs nor lock bridge ports.
func (k *Kernel) MakeOld() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.xdpBug = xdp.ErrUnsupported
	k.noLocks = true
}

// RefuseHandover makes the simulated kernel one like Linux 6.1, on which a new agent cannot take over AF_XDP sockets.
func (k *Kernel) RefuseHandover() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.noHandover = true
}

// CanHandOver implements device.Kernel.
func (k *Kernel) CanHandOver() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return !k.noHandover
}

// CheckXDP implements device.Kernel.
func (k *Kernel) CheckXDP() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.xdpBug
}
