// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"
	current "github.com/containernetworking/cni/pkg/types/100"
	"github.com/containernetworking/cni/pkg/version"
	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"

	cniapi "picot.dev/picot/k8s/cni/api"
)

func add(args *skel.CmdArgs) error {
	c, err := parse(args)
	if err != nil {
		return err
	}
	if c.WrapsPrimary {
		if err := c.addPrimary(); err != nil {
			return err
		}
	}
	if c.chained() && c.RawPrevResult != nil && !c.asksForNetworks() {
		return json.NewEncoder(os.Stdout).Encode(c.RawPrevResult)
	}
	result, err := c.previousResult()
	if err != nil {
		return c.failed(invalid(err))
	}
	if err := c.available(); err != nil {
		return err
	}
	netns, err := ns.GetNS(args.Netns)
	if err != nil {
		return types.NewError(types.ErrInvalidNetNS, "open CNI_NETNS: "+err.Error(), "")
	}
	defer netns.Close()
	if err := c.attach(netns, result); err != nil {
		return c.failed(asCNI(err))
	}
	if !c.DNS.IsEmpty() {
		result.DNS = c.DNS
	}
	return types.PrintResult(result, c.CNIVersion)
}

// failed tells the agent why ADD has failed, and returns err with the agent's advice, if any. The kubelet reports it
// only on the pod, which the owner of a VM does not look at.
func (c *call) failed(err error) error {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	var advice string
	_ = c.ask(ctx, cniapi.PathFailed, &cniapi.Request{Interface: c.IfName, Network: c.Network, Error: err.Error()}, &advice) // the runtime still gets err
	if refusal, ok := errors.AsType[*types.Error](err); ok && advice != "" {
		return types.NewError(refusal.Code, refusal.Msg+"; "+advice, refusal.Details)
	}
	return err
}

// previousResult validates the network configuration and returns the result of the CNI plugins that ran
// before picot. If picot is the first plugin or uses an existing device, the configuration must name a
// Network. In all other cases the configuration must not name one, because the pod's annotation lists the
// networks.
func (c *call) previousResult() (*current.Result, error) {
	if err := cmp.Or(c.refuseOtherFields(), c.readRequest(), c.validate()); err != nil {
		return nil, err
	}
	if _, err := c.delegate(); err != nil {
		return nil, err
	}
	switch {
	case c.Network == "" && c.existing():
		return nil, errors.New(`the network configuration names a device but no network: add "network": "NAME"`)
	case c.Network == "" && c.RawPrevResult == nil:
		return nil, errors.New(`the network configuration names no network: add "network": "NAME", or put the plugin behind another one`)
	case c.RawPrevResult == nil:
		return &current.Result{CNIVersion: current.ImplementedSpecVersion}, nil
	case !c.existing() && c.configuresNetwork():
		return nil, errors.New("behind another plugin the pod's annotation picot.dev/networks names the networks: remove network, trunk, ipam, isDefaultGateway and deviceType from the configuration")
	}
	if err := version.ParsePrevResult(&c.PluginConf); err != nil {
		return nil, err
	}
	result, err := current.NewResultFromResult(c.PrevResult)
	if err == nil && c.existing() && len(result.IPs) > 0 {
		return nil, errors.New("the plugin before picot assigned addresses: move its ipam to picot's entry")
	}
	return result, err
}

// configuresNetwork reports whether the CNI configuration has a setting that applies to a single network.
func (c *call) configuresNetwork() bool {
	return c.Network != "" || len(c.asked.Trunk) > 0 || len(c.IPAM) > 0 || c.IsDefaultGateway || c.tap()
}

// plan asks the agent which attachments the pod should get. If an earlier plugin gave the pod an interface,
// the attachment keeps that interface's MAC address.
func (c *call) plan(given netlink.Link) (all []cniapi.Attachment, err error) {
	r := cniapi.Request{Interface: c.IfName, Network: c.Network, MAC: c.asked.MAC, Trunk: c.asked.Trunk}
	if text := c.RuntimeConfig.Bandwidth; text != nil && !c.chained() {
		if err := json.Unmarshal(text, &r.Bandwidth); err != nil {
			return nil, invalid(fmt.Errorf("decode runtimeConfig.bandwidth: %w", err))
		}
	}
	if len(c.IPAM) == 0 {
		r.Addresses = c.asked.IPs
	}
	if given != nil {
		has := given.Attrs().HardwareAddr.String()
		if asked, _ := net.ParseMAC(r.MAC); r.MAC != "" && asked.String() != has {
			return nil, invalid(fmt.Errorf("the pod asks for the MAC %s, but the plugin before picot left %s on %s: put the plugin tuning between the two", r.MAC, has, c.IfName))
		}
		r.MAC = has
	}
	r.Device, err = c.nodeDevice()
	if err != nil {
		return nil, err
	}
	path := cniapi.PathPlan
	if c.usesDHCP() {
		path = cniapi.PathPlanDHCP
	}
	if c.planner != nil {
		return c.planner(&r, c.usesDHCP())
	}
	err = c.ask(context.Background(), path, &r, &all)
	return all, err
}
