// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/containernetworking/cni/pkg/invoke"
	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/plugins/pkg/ns"

	cniapi "picot.dev/picot/k8s/cni/api"
)

// detachTimeout is how long DEL and GC wait for the agent.
const detachTimeout = 10 * time.Second

// del implements the CNI command DEL. It succeeds even if the agent or the API server is down, so that pods
// can always terminate. The pod's endpoints are then deleted later. Either the agent deletes them when it
// sees that their devices are gone, or Kubernetes deletes them together with the Pod.
func del(args *skel.CmdArgs) error {
	c, _ := parse(args) // a pod must be able to end, even if ADD refuses its configuration
	if err := c.detach(); err != nil {
		return err
	}
	return c.runPrimary("DEL")
}

// detach removes the pod's interfaces of picot.
func (c *call) detach() error {
	within := detachTimeout
	if c.chained() {
		if c.RuntimeConfig.Annotations == nil {
			within = lookupTimeout
		} else if !c.asksForNetworks() {
			return nil
		}
	}
	if c.usesDHCP() {
		c.releaseLease()
	}
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	if err := c.ask(ctx, cniapi.PathDetach, &cniapi.Request{}, nil); err != nil {
		fmt.Fprintln(os.Stderr, "picot: the pod's NetworkEndpoints are deleted later:", err)
	}
	err := c.release(func(id string) bool { return id == c.id })
	if err := deleteTables(c.Netns); err != nil && !errors.As(err, &ns.NSPathNotExistErr{}) {
		fmt.Fprintln(os.Stderr, "picot: delete the routing tables in the pod:", err)
	}
	if c.tap() {
		err = errors.Join(err, c.deleteTap())
	}
	// Skip the IPAM plugin if its configuration is invalid, because ADD cannot have allocated an address with
	// that configuration.
	if d, _ := c.delegate(); d != nil && !c.usesDHCP() {
		err = errors.Join(err, c.freeAddresses(d))
	}
	return asCNI(err)
}

// freeAddresses runs DEL of the IPAM plugin. Release 0.1.0 ignored a section that is not spelled "ipam", so a running
// pod may have one with which that plugin always fails. The pod must still end.
func (c *call) freeAddresses(d *delegate) error {
	err := d.free()
	var exact map[string]json.RawMessage // unlike a struct, a map tells the spellings of a key apart
	if err != nil && json.Unmarshal(c.StdinData, &exact) == nil && exact["ipam"] == nil {
		fmt.Fprintln(os.Stderr, "picot: if the pod has an address from the IPAM plugin, it stays allocated:", err)
		return nil
	}
	return err
}

// release deletes the veth pairs of the selected attachments, and frees the existing devices of the node that
// were reserved for them.
func (c *call) release(which func(id string) bool) error {
	return errors.Join(deleteDevices("veth", which), cniapi.DeviceLocksIn(c.runDir).Release(which))
}

// gc implements the CNI command GC: it removes the devices, device reservations and endpoints of attachments
// that the runtime no longer knows. It succeeds without the agent.
func gc(args *skel.CmdArgs) error {
	c, err := parse(args)
	if err != nil {
		return err
	}
	r := cniapi.Request{ID: cniapi.ConfigID(c.Name)}
	for _, a := range c.ValidAttachments {
		r.Valid = append(r.Valid, cniapi.ID(c.Name, a.ContainerID, a.IfName))
	}
	ctx, cancel := context.WithTimeout(context.Background(), detachTimeout)
	defer cancel()
	if err := c.ask(ctx, cniapi.PathGC, &r, nil); err != nil {
		fmt.Fprintln(os.Stderr, "picot: the NetworkEndpoints of ended pods are deleted later:", err)
	}
	err = c.release(func(id string) bool { return strings.HasPrefix(id, r.ID) && !slices.Contains(r.Valid, id) })
	if d, _ := c.delegate(); d != nil && !c.usesDHCP() { // the plugin dhcp has no GC
		err = errors.Join(err, invoke.DelegateGC(context.Background(), d.plugin, d.stdin, nil))
	}
	return errors.Join(asCNI(err), c.runPrimary("GC"))
}
