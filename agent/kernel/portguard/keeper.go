// SPDX-License-Identifier: Apache-2.0

package portguard

import (
	"errors"
	"fmt"
	"slices"
)

// Keeper remembers which UDP ports need a guard, and whether their tables must be compared with the kernel. The
// zero value has no ports. Only one goroutine may use it.
type Keeper struct {
	ports   []uint16
	checked bool
	written bool // true once the tables were in the kernel, so that writing one again is a repair
	err     error
}

// SetPorts sets the ports to guard, and reports whether they have changed.
func (k *Keeper) SetPorts(ports []uint16) bool {
	if slices.Equal(ports, k.ports) {
		return false
	}
	k.ports = ports
	k.checked = false
	k.written = false
	return true
}

// Resync makes a check due.
func (k *Keeper) Resync() { k.checked = false }

// Due reports whether the caller should call Check.
func (k *Keeper) Due() bool { return !k.checked }

// Err returns the reason why a port was not guarded at the last check, or nil.
func (k *Keeper) Err() error { return k.err }

// Check calls keep, which acts like [Keep], for each port. It names the tables that another
// program had changed.
func (k *Keeper) Check(keep func(uint16) ([]string, error)) (repaired []string) {
	var err error
	for _, port := range k.ports {
		written, failed := keep(port)
		err = errors.Join(err, failed)
		if k.written {
			repaired = append(repaired, written...)
		}
	}
	if err != nil {
		err = fmt.Errorf("a NAT rule of this node can divert the packets of the UDP transport: %w", err)
	}
	k.checked = true
	k.written = k.written || err == nil
	k.err = err
	return repaired
}
