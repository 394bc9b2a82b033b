// SPDX-License-Identifier: Apache-2.0

package devicetest

// SetMTU implements device.Kernel. The operation is named "mtu DEV".
func (k *Kernel) SetMTU(ifindex, mtu int) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	d, err := k.find(ifindex)
	if err != nil {
		return err
	}
	return k.mutate("mtu "+d.name, func() { d.mtu = mtu })
}

// MTU returns the MTU of a device, or 0 if it was never set.
func (k *Kernel) MTU(ifindex int) int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.devices[ifindex].mtu
}
