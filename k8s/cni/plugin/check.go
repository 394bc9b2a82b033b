// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"
	current "github.com/containernetworking/cni/pkg/types/100"
	"github.com/containernetworking/cni/pkg/version"
	"github.com/containernetworking/plugins/pkg/ipam"
	"github.com/containernetworking/plugins/pkg/netlinksafe"
	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"

	cniapi "picot.dev/picot/k8s/cni/api"
)

// check implements the CNI command CHECK. It fails unless each of the pod's endpoints is ready and has either
// an interface with the right MAC, IP addresses and routes, or a tap device or bridge that is connected to its port.
func check(args *skel.CmdArgs) error {
	c, err := parse(args)
	if err != nil {
		return err
	}
	if err := c.runPrimary("CHECK"); err != nil {
		return err
	}
	if c.chained() && !c.asksForNetworks() {
		return nil
	}
	if err := c.available(); err != nil {
		return err
	}
	var all []cniapi.Attachment
	if err := c.ask(context.Background(), cniapi.PathCheck, &cniapi.Request{}, &all); err != nil {
		return asCNI(err)
	}
	if len(all) == 0 && c.Network != "" {
		return types.NewError(types.ErrUnknownContainer, "the pod has no NetworkEndpoint in Network "+c.Network, "")
	}
	if err := c.checkIPAM(all); err != nil {
		return err
	}
	node, err := netlinksafe.LinkList()
	if err != nil {
		return fmt.Errorf("list the node's devices: %w", err)
	}
	return ns.WithNetNSPath(args.Netns, func(ns.NetNS) error {
		links, err := netlinksafe.LinkList()
		if err != nil {
			return fmt.Errorf("list the pod's interfaces: %w", err)
		}
		for _, a := range all {
			switch veth := podEndOf(a.Device, node, links); {
			case c.tap():
				err = checkTap(c.IfName, &a)
			case veth != nil && veth.MasterIndex != 0:
				// KubeVirt's bindings bridge and managedTap rename the veth and add it to a bridge. The
				// guest then has the MAC and the addresses, and a dummy device has the veth's old name.
				if veth.Flags&net.FlagUp == 0 {
					err = fmt.Errorf("%s in the pod is down", veth.Name)
				}
			case c.existing() && !slices.ContainsFunc(links, func(l netlink.Link) bool { return l.Attrs().Name == c.IfName }):
				// The pod has no interface to check. That is normal if a virtual machine uses an SR-IOV
				// virtual function directly.
			default:
				err = checkInterface(links, &a)
				if err == nil {
					err = c.checkNetworkRoutes()
				}
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// checkIPAM runs CHECK of the IPAM plugin, if there is one. The agent does not know a leased address, so checkIPAM
// copies that from the result of ADD to the attachment.
func (c *call) checkIPAM(all []cniapi.Attachment) error {
	d, _ := c.delegate()
	if d == nil {
		return nil
	}
	if !c.usesDHCP() {
		return ipam.ExecCheck(d.plugin, d.stdin)
	}
	result, err := c.resultOfAdd()
	if err != nil {
		return err
	}
	if len(result.IPs) > 0 {
		all[0].Addresses = []netip.Prefix{prefixOf(&result.IPs[0].Address)}
	}
	return nil // the CHECK of the plugin dhcp would take a new lease if its daemon has restarted
}

// resultOfAdd returns the result that the runtime has stored for the pod. It is empty if the runtime passes none.
func (c *call) resultOfAdd() (*current.Result, error) {
	conf := c.PluginConf // ParsePrevResult changes its argument
	if err := version.ParsePrevResult(&conf); err != nil || conf.PrevResult == nil {
		return &current.Result{}, err
	}
	return current.NewResultFromResult(conf.PrevResult)
}

// podEndOf returns the pod's end of the veth pair whose end on the node has the given name, or nil if there
// is none. The arguments "node" and "pod" list the devices of the two network namespaces.
func podEndOf(device string, node, pod []netlink.Link) *netlink.LinkAttrs {
	i := slices.IndexFunc(node, func(l netlink.Link) bool { return l.Attrs().Name == device && l.Type() == "veth" })
	for _, l := range pod {
		if i >= 0 && l.Attrs().Index == node[i].Attrs().ParentIndex && l.Attrs().ParentIndex == node[i].Attrs().Index {
			return l.Attrs()
		}
	}
	return nil
}

func checkInterface(links []netlink.Link, a *cniapi.Attachment) error {
	i := slices.IndexFunc(links, func(l netlink.Link) bool { return l.Attrs().HardwareAddr.String() == a.MAC })
	if i < 0 {
		return fmt.Errorf("the pod has no interface with the MAC address %s of Network %s", a.MAC, a.Network)
	}
	name := links[i].Attrs().Name
	addresses, err := netlinksafe.AddrList(links[i], netlink.FAMILY_ALL)
	if err != nil {
		return fmt.Errorf("list the addresses of %s in the pod: %w", name, err)
	}
	for _, p := range a.Addresses {
		if !slices.ContainsFunc(addresses, func(x netlink.Addr) bool {
			ip, _ := netip.AddrFromSlice(x.IP)
			return ip.Unmap() == p.Addr()
		}) {
			return fmt.Errorf("%s in the pod has lost the address %s", name, p.Addr())
		}
	}
	return nil
}
