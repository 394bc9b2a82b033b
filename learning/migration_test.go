// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"slices"
	"testing"

	"picot.dev/picot/internal/model"
)

func TestMigratedVMInheritsOnlyItsOwnHosts(t *testing.T) {
	for name, c := range map[string]struct {
		change func(target *model.Endpoint)
		want   []model.Key
	}{
		"the same VM":            {func(*model.Endpoint) {}, []model.Key{redMAC(2), redIP(2), redIP(9)}},
		"another VM":             {func(ep *model.Endpoint) { ep.InstanceID = "other" }, nil},
		"another namespace":      {func(ep *model.Endpoint) { ep.Namespace = "bank" }, nil},
		"port security MACAndIP": {func(ep *model.Endpoint) { ep.PortSecurity = model.SecurityMACAndIP }, nil},
	} {
		x := newTenantNode(t)
		runsAt := func(node string, ep model.Endpoint) {
			x.onStored(redMAC(1), &model.Binding{Static: true, Node: node, Endpoint: ep.EndpointRef, InstanceID: "vm"}, x.now)
		}
		source := podIn("red", "shop", "source")
		otherTenant := podIn("red", "bank", "source")
		target := podIn("red", "shop", "target")
		target.MAC = macN(1)
		target.InstanceID = "vm"
		c.change(&target)
		runsAt("B", source)
		x.plug(1, target)
		x.storeHost("B", source, 2)
		x.onStored(redIP(9), learnedAt("B", source, macN(1)), x.now)
		x.storeHost("B", otherTenant, 3)
		x.storeHost("B", otherTenant, 4)
		x.onGone(redMAC(4), "", x.now)
		runsAt("A", target)
		x.storeHost("B", otherTenant, 5)
		x.pass(second)
		var got []model.Key
		for _, w := range x.Take().Writes {
			got = append(got, w.Key)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: claimed %v, want %v", name, got, c.want)
		}
	}
}
