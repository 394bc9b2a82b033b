// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"fmt"
	"strings"

	"github.com/vishvananda/netlink"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/netdev"
	"picot.dev/picot/k8s/podcheck"
)

// The CNI plugin "bandwidth" uses these names and handles.
const (
	pluginIFBPrefix     = "bwp"
	pluginQdisc         = 0x1_0000 // 1:
	pluginUnshapedClass = 0x1_0001 // 1:1
	pluginShapedClass   = 0x1_0030 // 1:30
)

// readShapers returns the rates of the qdiscs on these ports. The CNI plugin "bandwidth" limits a workload's
// ingress with the port's root qdisc. It redirects the egress to an ifb device, and limits it with the root qdisc there.
// On a node without such qdiscs, readShapers makes one netlink request.
func readShapers(ports map[string]bool) (map[string]podcheck.Shaper, error) {
	qdiscs, err := netlink.QdiscList(nil)
	if err != nil {
		return nil, fmt.Errorf("list qdiscs: %w", err)
	}
	roots := map[int]netlink.Qdisc{}
	candidates := map[int]bool{}
	for _, q := range qdiscs {
		index := q.Attrs().LinkIndex
		switch q.(type) {
		case *netlink.Tbf, *netlink.Htb:
			if q.Attrs().Parent == netlink.HANDLE_ROOT {
				roots[index] = q
				candidates[index] = true
			}
		case *netlink.Ingress:
			candidates[index] = true
		}
	}
	if len(roots) == 0 {
		return nil, nil
	}
	shapers := map[string]podcheck.Shaper{}
	for index := range candidates {
		link, err := netdev.LinkByIndex(index)
		if err != nil || !ports[link.Attrs().Name] { // the device may be gone by now
			continue
		}
		var s podcheck.Shaper
		s.Plugin.Ingress, s.Other.Ingress = rateOf(roots[index])
		if target := redirectTarget(link); roots[target] != nil {
			s.Plugin.Egress, s.Other.Egress = rateOf(roots[target])
			if ifb, err := netdev.LinkByIndex(target); err == nil && !strings.HasPrefix(ifb.Attrs().Name, pluginIFBPrefix) {
				s.Plugin.Egress, s.Other.Egress = 0, max(s.Plugin.Egress, s.Other.Egress)
			}
		}
		shapers[link.Attrs().Name] = s
	}
	return shapers, nil
}

// redirectTarget returns the index of the device to which tc redirects the frames that a device receives, or 0.
func redirectTarget(link netlink.Link) int {
	filters, _ := netlink.FilterList(link, netlink.HANDLE_INGRESS) // the device may be gone by now
	for _, filter := range filters {
		if u32, ok := filter.(*netlink.U32); ok && u32.RedirIndex != 0 {
			return u32.RedirIndex
		}
	}
	return 0
}

// rateOf returns the lowest rate of a qdisc, which may be nil. The rate is in plugin if the plugin "bandwidth" has set
// it for all destinations, and otherwise in other. Release 1.5 of the plugin uses htb, and the others tbf.
func rateOf(qdisc netlink.Qdisc) (plugin, other model.Rate) {
	var bytes uint64
	isPlugins := qdisc != nil && qdisc.Attrs().Handle == pluginQdisc
	switch q := qdisc.(type) {
	case *netlink.Tbf:
		bytes = q.Rate
	case *netlink.Htb:
		device := &netlink.Device{Index: q.LinkIndex}
		classes, _ := netlink.ClassList(device, netlink.HANDLE_NONE) // the device may be gone by now
		filters, _ := netlink.FilterList(device, q.Handle)
		// With a list of subnets, the plugin adds filters.
		isPlugins = isPlugins && len(filters) == 0 && q.Handle|q.Defcls == pluginShapedClass
		var lowest uint32
		for _, class := range classes {
			c, ok := class.(*netlink.HtbClass)
			if !ok {
				continue
			}
			// The plugin's ceiling is at most twice its rate.
			isPlugins = isPlugins && (c.Handle == pluginShapedClass || c.Handle == pluginUnshapedClass) && c.Ceil <= 2*c.Rate
			if bytes == 0 || c.Rate < bytes {
				bytes, lowest = c.Rate, c.Handle
			}
		}
		isPlugins = isPlugins && lowest == pluginShapedClass
	}
	if isPlugins {
		return model.Rate(8 * bytes), 0
	}
	return 0, model.Rate(8 * bytes)
}
