// SPDX-License-Identifier: Apache-2.0

package nat

import (
	"testing"

	"picot.dev/picot/internal/savedtest"
)

// A ReplicaSet stores these values. If another build computed a different builtFor, an upgrade would restart all routers.
func TestSavedSettingsOfRouters(t *testing.T) {
	values := map[string]string{}
	for name, edit := range map[string]string{
		"IPv4": "",
		"both families": `mtu: 1400, prefixes: [10.0.0.0/24, 10.0.1.0/24, "fd00::/64"], gateway: {addresses: [10.0.0.1, 10.0.1.1, "fd00::1"]},
  nat: {addresses: [10.0.0.2, 10.0.0.3, 10.0.0.4, "fd00::2", "fd00::3", "fd00::4"]}`,
	} {
		want := red(t, edit).want
		values[name+": built for"] = want.builtFor
		values[name+": next hop for"] = want.nextHopFor
	}
	savedtest.Want(t, "settings", values)
}
