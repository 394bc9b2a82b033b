// SPDX-License-Identifier: Apache-2.0

package manager

import (
	"iter"

	"picot.dev/picot/agent/kernel/linkmon"
)

// Links is the managers' view of the kernel's network devices. [linkmon.List] implements it.
type Links interface {
	// Lookup returns the device with the given name, and whether it exists.
	Lookup(name string) (linkmon.Link, bool)
	// Get returns the device with the given name, or the zero value.
	Get(name string) linkmon.Link
	// All returns all devices, in no particular order.
	All() iter.Seq[linkmon.Link]
}
