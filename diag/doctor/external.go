// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/vishvananda/netlink"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/client"
)

// External describes the external port of a Network that selects this node.
type External struct {
	device.External
	Network string
	Err     error // the result of the agent's own check of the device
	// Open is the reason why hosts on the link can reach the node through the device. It is empty if they cannot.
	Open string
}

// readNodeLabels reads the labels of the node's Node object, if a Network selects nodes for its external port.
func (w *Desired) readNodeLabels(ctx context.Context, api *client.Client, name string) {
	for _, n := range w.State.Networks {
		if n.External.NodeSelector != "" {
			node, err := api.Core().Nodes().Get(ctx, name, metav1.GetOptions{})
			if w.NodeLabelsErr = err; err == nil {
				w.NodeLabels = node.Labels
			}
			return
		}
	}
}

func readExternal(c *Config, f *Facts) (out []External) {
	if f.Desired == nil {
		return nil
	}
	w := f.Desired
	for _, name := range slices.Sorted(maps.Keys(w.State.Networks)) {
		e := w.State.Networks[name].External
		x := External{Network: name, External: device.External{Device: e.Device, VLAN: int(e.VLAN)}}
		switch selector, err := labels.Parse(e.NodeSelector); {
		case !e.Enabled():
			continue
		case e.NodeSelector != "" && w.NodeLabelsErr != nil:
			x.Err = fmt.Errorf("read the labels of Node %s: %w", c.Node, w.NodeLabelsErr)
		case err != nil || !selector.Matches(labels.Set(w.NodeLabels)):
			continue
		default:
			x.Err = x.read(c, f)
		}
		out = append(out, x)
	}
	return out
}

// read runs the agent's check of the device, and sets x.Open.
func (x *External) read(c *Config, f *Facts) error {
	all, err := netlink.LinkList()
	if err != nil {
		return fmt.Errorf("list the node's devices: %w", err)
	}
	node := device.Node{
		Links: map[string]linkmon.Link{}, Addresses: f.Desired.State.Nodes[c.Node].Addresses,
		IsUplink: func(name string) bool { return slices.Contains(c.Uplinks, name) },
		IsPort: func(name string) bool {
			return slices.ContainsFunc(f.Desired.endpointsOn(c.Node), func(e model.Endpoint) bool { return e.Interface == name })
		},
	}
	for _, l := range all {
		link := linkmon.FromNetlink(l)
		link.Up = link.Admin && link.Carrier
		node.Links[link.Name] = link
	}
	if err := x.Check(device.Netlink{}, node); err != nil || x.VLAN != 0 {
		return err
	}
	index := node.Links[x.Device].Index
	use, err := device.Netlink{}.NodeUse(index, node.Addresses)
	if use.SLAAC.IsValid() {
		x.Open = fmt.Sprintf("the device has taken the address %s from a Router Advertisement", use.SLAAC)
	}
	return err
}

func externalChecks(f *Facts) (out []Check) {
	for _, x := range f.External {
		a := subject{"device", x.Device}
		var refused *device.ExternalError
		switch {
		case errors.As(x.Err, &refused):
			out = append(out, a.fail("external", refused.Remedy, "%s cannot be the external port of Network %s: %s", x.External, x.Network, refused.Reason))
		case x.Err != nil:
			out = append(out, a.skipped("external", x.Err))
		case x.Open != "":
			out = append(out, a.warn("external", device.SLAACRemedy(x.Device), "the members of Network %s and the hosts on its link can reach this node: %s", x.Network, x.Open))
		default:
			out = append(out, a.ok("external", "%s can be the external port of Network %s", x.External, x.Network))
		}
	}
	return out
}
