// SPDX-License-Identifier: Apache-2.0

package records

import (
	"slices"
	"testing"

	"picot.dev/picot/internal/testkit"
	cniapi "picot.dev/picot/k8s/cni/api"
)

const someRoutes = "10.0.0.1 10.8.0.0/16 0.0.0.0/0 fd00::1 fd09::/64 10.0.0.1 10.9.0.0/16"

func FuzzRouteListKeepsItsRoutes(f *testing.F) {
	f.Add(someRoutes)
	f.Add("")
	f.Fuzz(func(t *testing.T, text string) {
		var read routeList
		testkit.Must(t, read.UnmarshalText([]byte(text)))
		want := slices.DeleteFunc(read.routes(), func(r cniapi.Route) bool { return !r.GW.IsValid() })
		if got := listOf(want).routes(); !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
