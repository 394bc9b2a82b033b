// SPDX-License-Identifier: Apache-2.0

package multus

import (
	"cmp"
	"encoding/json"
	"slices"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/cni/netconf"
)

// Chain holds what the plugins behind picot in a definition are asked to do, and cannot do on picot's interface.
type Chain struct {
	// Bandwidth holds the rates in the entry of the plugin "bandwidth".
	Bandwidth model.Bandwidth
	// SomeSubnets is true if those rates are meant for only some destinations.
	SomeSubnets bool
	// MapsPorts is true if the plugin "portmap" gets mappings from the selection or from its own entry.
	MapsPorts bool
	// Isolated is true if the plugin "firewall" is to keep the pods of one network apart. Its other policies ask for
	// nothing that picot does not do.
	Isolated bool
	// MAC is the address that the plugin "tuning" sets on the pod's interface, or "".
	MAC string
	// OverridesRequest is true if tuning sets MAC even if the pod asks for another.
	OverridesRequest bool
}

// Chain returns the requests to the plugins behind picot, for one selection. It skips an invalid entry,
// which its plugin refuses.
func (d *Definition) Chain(s *Selection) (c Chain) {
	_, _, after := d.plugins()
	for _, text := range after {
		var plugin struct {
			Type, IngressPolicy, MAC       string
			IngressRate, EgressRate        model.Rate
			ShapedSubnets, UnshapedSubnets []string
			Args                           struct{ CNI struct{ MAC string } }
			Capabilities                   struct{ PortMappings bool }
			RuntimeConfig                  struct{ PortMappings []json.RawMessage }
		}
		if json.Unmarshal(text, &plugin) != nil {
			continue
		}
		switch plugin.Type {
		case "bandwidth":
			c.Bandwidth = c.Bandwidth.Lower(model.Bandwidth{Ingress: plugin.IngressRate, Egress: plugin.EgressRate})
			c.SomeSubnets = c.SomeSubnets || len(plugin.ShapedSubnets)+len(plugin.UnshapedSubnets) > 0
		case "portmap":
			c.MapsPorts = c.MapsPorts || len(plugin.RuntimeConfig.PortMappings) > 0 || (plugin.Capabilities.PortMappings && len(s.PortMappings) > 0)
		case "firewall":
			c.Isolated = c.Isolated || plugin.IngressPolicy == "isolated"
		case "tuning":
			c.MAC = cmp.Or(plugin.Args.CNI.MAC, plugin.MAC)
			// Multus replaces args.cni.mac with the one in the pod's cni-args.
			c.OverridesRequest = plugin.Args.CNI.MAC != "" && s.CNIArgs["mac"] == nil
		}
	}
	return c
}

// UnknownPlugin returns the type of a plugin beside picot in the definition that picot is not known to work with.
func (d *Definition) UnknownPlugin() (name string, found bool) {
	known := []string{"host-device", "sriov", "bandwidth", "firewall", "portmap", "sbr", "tuning", "vrf"}
	before, _, after := d.plugins()
	for _, text := range slices.Concat(before, after) {
		if config, _ := netconf.Parse(text); !slices.Contains(known, config.Type) {
			return config.Type, true
		}
	}
	return "", false
}
