// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/containernetworking/cni/pkg/types"
	current "github.com/containernetworking/cni/pkg/types/100"
	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"

	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/router"
)

// attach creates the pod's interfaces. If a step fails, it undoes the earlier ones.
func (c *call) attach(netns ns.NetNS, result *current.Result) error {
	s := &setup{call: c, netns: netns, result: result}
	if err := s.readPlan(); err != nil || len(s.attachments) == 0 {
		return err
	}
	for _, step := range []func() error{
		s.runIPAMPlugin,
		s.checkPlan,
		s.checkPod,
		s.prepareLease,
		s.prepareRouter,
		s.createDevices,
		s.createTrunk,
		s.createEndpoints,
		s.acquireLease,
		s.restoreDefaultRoutes,
		s.configureInterfaces,
	} {
		if err := step(); err != nil {
			return s.undo(err)
		}
	}
	return nil
}

// setup holds the state that the steps of attach share.
type setup struct {
	*call
	netns       ns.NetNS
	result      *current.Result
	attachments []cniapi.Attachment
	// forGuest is true if the interface is for a virtual machine. The plugin then sets no addresses or routes in the
	// pod. The guest gets them by DHCP, or from the CNI result.
	forGuest   bool
	ipamIPs    []*current.IPConfig
	ipamRoutes []*types.Route
	undoSteps  []func() error
}

// onFailure records how to undo a step.
func (s *setup) onFailure(undo func() error) { s.undoSteps = append(s.undoSteps, undo) }

// undo undoes the steps in reverse order, and adds their errors to err.
func (s *setup) undo(err error) error {
	for _, undo := range slices.Backward(s.undoSteps) {
		err = errors.Join(err, undo())
	}
	return err
}

// readPlan asks the agent which interfaces the pod gets.
func (s *setup) readPlan() (err error) {
	var given netlink.Link // the interface that an earlier CNI plugin has moved into the pod
	if s.existing() && s.PrevResult != nil {
		given, err = podLink(s.netns, s.IfName)
		if err != nil {
			return err
		}
	}
	s.attachments, err = s.plan(given)
	if err != nil || len(s.attachments) == 0 {
		return err
	}
	s.forGuest = s.tap() || (s.existing() && given == nil)
	first := &s.attachments[0]
	first.Guest = s.forGuest
	first.DefaultRoute = first.DefaultRoute || s.IsDefaultGateway
	return nil
}

// runIPAMPlugin gets the addresses from the configuration's IPAM plugin, if it has one other than dhcp.
func (s *setup) runIPAMPlugin() error {
	d, _ := s.delegate() // previousResult has reported its error
	if d == nil || s.usesDHCP() {
		return nil
	}
	if err := s.checkNoIPs(); err != nil {
		return err
	}
	s.onFailure(d.free)
	assigned, err := d.allocate()
	if err != nil {
		return err
	}
	if err := s.assign(assigned); err != nil {
		return invalid(fmt.Errorf("IPAM plugin %s: %w", d.plugin, err))
	}
	return nil
}

// checkNoIPs refuses a request for addresses that the IPAM plugin does not get.
func (s *setup) checkNoIPs() error {
	if len(s.attachments[0].Addresses) == 0 {
		return nil
	}
	return invalid(fmt.Errorf("annotation %s or %s asks for an address, but an IPAM plugin assigns the addresses: remove that request, or ipam from the network configuration %s",
		wellknown.NetworksAnnotation, wellknown.AllocateFromAnnotation, s.Name))
}

// checkPlan refuses attachments that do not fit the network configuration.
func (s *setup) checkPlan() error {
	for _, a := range s.attachments {
		byIPAM := s.usesDHCP() || slices.ContainsFunc(a.IPAMRoutes, func(r cniapi.Route) bool { return r.Dst.Bits() == 0 })
		if a.DefaultRoute && len(a.Gateways) == 0 && !byIPAM && !podAddsDefaultRoute(&a) {
			remedy := "set spec.gateway of Network " + a.Network
			if a.Assigned {
				remedy = "set a gateway in ipam of the network configuration " + s.Name
			} else if a.External {
				remedy = "add a default route to spec.routes of Network " + a.Network
			}
			return invalid(fmt.Errorf("the default route needs a gateway: %s, or name a gateway", remedy))
		}
	}
	for _, a := range s.untagged() {
		if s.asked.MTU != 0 && s.asked.MTU != a.MTU {
			return invalid(fmt.Errorf("the network configuration %s has the mtu %d, but Network %s has %d: remove mtu, or change spec.mtu of the Network",
				s.Name, s.asked.MTU, a.Network, a.MTU))
		}
	}
	return s.checkLease()
}

// sandbox describes a pod's network namespace before a call of the plugin.
type sandbox struct {
	taken   []string     // taken lists those of the planned interface names that are in use.
	primary []netip.Addr // primary lists the addresses of eth0.
}

// checkPod reads the pod's sandbox and calls checkSandbox, before any device is created.
func (s *setup) checkPod() error {
	var box sandbox
	for _, a := range s.untagged() {
		if l, err := podLink(s.netns, a.Interface); err != nil {
			return err
		} else if l != nil {
			box.taken = append(box.taken, a.Interface)
		}
	}
	err := s.netns.Do(func(ns.NetNS) (err error) {
		box.primary, err = primaryAddresses()
		return err
	})
	if err != nil {
		return err
	}
	return s.checkSandbox(box)
}

// checkSandbox refuses attachments that cannot work in a sandbox.
func (s *setup) checkSandbox(box sandbox) error {
	if s.existing() {
		return nil
	}
	for _, a := range s.untagged() {
		if slices.Contains(box.taken, a.Interface) {
			return invalid(fmt.Errorf("the pod already has an interface %s: choose another name for Network %s", a.Interface, a.Network))
		}
		if err := checkPrimary(&a, box.primary); err != nil {
			return err
		}
	}
	return nil
}

// prepareRouter lets the pod forward packets, if it is a router.
func (s *setup) prepareRouter() error {
	if !s.attachments[0].Router {
		return nil
	}
	if err := s.netns.Do(func(ns.NetNS) error { return router.Prepare() }); err != nil {
		return fmt.Errorf("prepare the pod for the annotation %s: %w", wellknown.RouterAnnotation, err)
	}
	return nil
}

// createDevices creates a veth pair for each attachment, and also a tap device if the configuration asks for one.
func (s *setup) createDevices() error {
	s.onFailure(func() error {
		// Ignore the error. After a failed ADD the container runtime calls DEL, which tries again and reports it.
		_ = deleteTables(s.Netns)
		return nil
	})
	if s.existing() {
		return nil
	}
	for _, a := range s.untagged() {
		if err := s.createDevice(&a); err != nil {
			return err
		}
		s.onFailure(func() error { return deleteDevice(a.Device) })
	}
	return nil
}

func (s *setup) createDevice(a *cniapi.Attachment) error {
	if !s.tap() {
		return makeVeth(a, s.id, s.netns)
	}
	if err := makeTap(a, s.id, s.MultiQueue || a.Tap.MultiQueue, s.netns); err != nil {
		return err
	}
	s.onFailure(s.deleteTap)
	return nil
}

// createEndpoints has the agent create the endpoints, and waits until they are ready. The answer has their addresses.
func (s *setup) createEndpoints() error {
	ctx := context.Background()
	path := cniapi.PathAttach
	if s.usesDHCP() {
		path = cniapi.PathAttachDHCP
	}
	if err := s.ask(ctx, path, &cniapi.Request{Attachments: s.attachments, Trunk: s.asked.Trunk}, &s.attachments); err != nil {
		return err // the agent has deleted the endpoints of this request itself
	}
	s.onFailure(func() error { return s.ask(ctx, cniapi.PathDetach, &cniapi.Request{}, nil) })
	return nil
}

// configureInterfaces gives each interface its addresses and routes.
//
// It adds an interface to the CNI result only if the CNI configuration names its network. Interfaces that
// the pod's annotation asks for are left out, for two reasons. Container runtimes would report their
// addresses as the Pod's IPs. And the CHECK command of other plugins would fail, because each expects all
// addresses in the result on its own interface.
func (s *setup) configureInterfaces() error {
	for i := range s.untagged() {
		a := &s.attachments[i]
		routes, err := s.allRoutes(a)
		if err != nil {
			return err
		}
		if err := s.configureInterface(a, routes); err != nil {
			return err
		}
		if a.BlockPodDHCP {
			s.tryToBlockPodDHCP(a)
		}
		if s.Network != "" {
			if err := s.describe(a, routes); err != nil {
				return err
			}
		}
	}
	return nil
}

// allRoutes returns the routes of an attachment: those of the IPAM plugin, of the pod and of the Network.
func (s *setup) allRoutes(a *cniapi.Attachment) ([]*types.Route, error) {
	// A gateway that the pod has named for its default route replaces that of the IPAM plugin.
	routes := slices.DeleteFunc(slices.Clone(s.ipamRoutes), func(r *types.Route) bool {
		return r.Table == nil && slices.ContainsFunc(a.Routes, func(x cniapi.Route) bool { return x.Dst.Bits() == 0 && x.Dst == prefixOf(&r.Dst) })
	})
	for _, r := range s.routes(a) {
		// Multus lists the next hop of each default route in the pod's network-status, so none may appear twice.
		if !slices.ContainsFunc(routes, func(x *types.Route) bool { return x.String() == r.String() }) {
			routes = append(routes, r)
		}
	}
	more, err := networkRoutes(s.netns, a, routes)
	if err != nil {
		return nil, err
	}
	routes = append(routes, more...)
	if a.Launcher {
		routes = launcherRoutes(a, routes)
	}
	return routes, nil
}

func (s *setup) configureInterface(a *cniapi.Attachment, routes []*types.Route) error {
	switch {
	case !s.forGuest:
		return s.configure(s.netns, a, routes)
	case s.tap() && a.Tap.ShowAddresses:
		return showAddresses(s.netns, a)
	}
	return nil
}
