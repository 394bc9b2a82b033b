// SPDX-License-Identifier: Apache-2.0

package tables

import (
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/usertext"
)

// Felix describes a Felix (Calico's node agent) that tries to remove picot's XDP programs from this node. The zero
// value means that there is none.
type Felix struct {
	Sign model.Ref // the FelixConfiguration or the file that reveals it
}

// Remedy returns how to turn its XDP off.
func (f Felix) Remedy() string {
	if f.Sign.Kind == model.KindFelix {
		return "kubectl patch felixconfigurations.crd.projectcalico.org " + usertext.Shell(f.Sign.Name) + ` --type=merge -p '{"spec":{"xdpEnabled":false}}'`
	}
	return "set xdpEnabled to false in Felix's configuration, unless Calico is gone; then remove " + f.Sign.Name
}

// RemovesXDP reports whether the node has such a Felix.
func (f Felix) RemovesXDP() bool { return f != Felix{} }

// Felix returns the value of the last call of SetFelix.
func (t *Tables) Felix() Felix { return t.felix }

// SetFelix records the node's Felix. Only the manager of the ports calls it.
func (t *Tables) SetFelix(f Felix) { t.felix = f }
