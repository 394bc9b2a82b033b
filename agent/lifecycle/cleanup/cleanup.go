// SPDX-License-Identifier: Apache-2.0

// Package cleanup removes everything that a stopped agent has left in the kernel and on disk.
//
// It removes only picot's own state. The caller must keep all agents out of the network namespace meanwhile.
package cleanup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/kernel/portguard"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/lifecycle/checkpoint"
	"picot.dev/picot/agent/lifecycle/restarts"
	"picot.dev/picot/agent/node/conntrackfile"
	"picot.dev/picot/agent/node/nexthop"
	"picot.dev/picot/agent/node/ports"
	"picot.dev/picot/internal/atomicfile"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/netdev"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/nodelabels"
	"picot.dev/picot/learning/learner"
	"picot.dev/picot/xsk/xdp"
)

// Config says where the agent kept its state.
type Config struct {
	BPFFS, PinDir, RunDir         string
	ControlSocket, TakeoverSocket string
	// PrivateKey, PodHistory and Manifests are the node's files in StateDir. If StateDir is empty, they are not removed.
	StateDir, PrivateKey, PodHistory, Manifests string
	Owner                                       routes.Owner
}

// Run calls report for each item that it removes; with dryRun it removes nothing. It continues after errors.
func Run(c Config, dryRun bool, report func(string)) error {
	var errs []error
	do := func(what string, f func() error) {
		if !dryRun {
			if err := f(); err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", what, err))
				return
			}
		}
		report(what)
	}
	errs = append(errs, cleanPins(&c, do), cleanSettings(&c, do))
	// While a device remains a port, it needs the bridge that keeps its workload from the node.
	if errors.Join(errs...) == nil {
		errs = append(errs, cleanBridges(do))
	}
	errs = append(errs, cleanRoutes(&c, do), cleanPortGuards(do), cleanAddedDevices(do))
	remove := func(what, path string, how func(string) error) {
		if _, err := os.Lstat(path); err == nil {
			do(what+" "+path, func() error { return how(path) })
		}
	}
	remove("control socket", c.ControlSocket, os.Remove)
	remove("takeover socket", c.TakeoverSocket, os.Remove)
	remove("socket of the preStop hook", string(control.Leaving(c.RunDir)), os.Remove)
	remove("checkpoint", checkpoint.Path(c.RunDir), os.Remove)
	for _, path := range checkpoint.Incomplete(c.RunDir) {
		remove("incomplete checkpoint", path, os.Remove)
	}
	removeSaved := func(what, path string) {
		// An agent that dies during a write leaves a temporary file.
		for _, file := range append(atomicfile.Incomplete(path), path) {
			remove(what, file, os.Remove)
		}
	}
	removeSaved("count of restarts", restarts.Path(c.RunDir))
	removeSaved("labels of the node", nodelabels.Path(c.RunDir))
	removeSaved("order of the next hops", nexthop.QueuePath(c.RunDir))
	removeSaved("learned hosts that were not stored", learner.ClaimsPath(c.RunDir))
	if c.StateDir != "" {
		removeSaved("private key", c.PrivateKey)
		removeSaved("history of the pods' interfaces", c.PodHistory)
		removeSaved("accepted content of the manifests", c.Manifests)
	}
	if _, err := control.Get(context.Background(), c.RunDir, "/gateway/health"); errors.Is(err, control.ErrNoGateway) {
		remove("directory of the stopped OVN gateway", control.GatewayDir(c.RunDir), os.RemoveAll)
	}
	remove("flow tables", string(conntrackfile.In(c.RunDir)), os.RemoveAll)
	remove("leases of host-local", cniapi.LeaseDir(c.RunDir), os.RemoveAll)
	locks := cniapi.DeviceLocksIn(c.RunDir)
	remove("locks of devices", locks.Dir, func(dir string) error {
		return errors.Join(locks.Release(func(string) bool { return true }), os.Remove(dir))
	})
	remove("records of the pods' interfaces", records.Dir(c.RunDir), os.RemoveAll)
	if !dryRun {
		originals := ports.OriginalsIn(c.RunDir).Dir
		errs = append(errs, atomicfile.RemoveIncomplete(originals))
		// Remove the agent's directories. Errors are ignored, because a directory that is a mount point or is
		// not empty should stay.
		_ = os.Remove(xdp.LocalPath(c.BPFFS))
		_ = os.Remove(originals)
		_ = os.Remove(c.RunDir)
		_ = os.Remove(c.StateDir)
	}
	return errors.Join(errs...)
}

func cleanPins(c *Config, do func(string, func() error)) error {
	pins, err := xdp.List(c.PinDir)
	errs := []error{err}
	for _, pin := range pins {
		what := fmt.Sprintf("XDP program and pin of %s device %s", pin.Kind, pin.Name)
		if !pin.Alive {
			what = fmt.Sprintf("pin of deleted device %s", pin.Name)
		}
		do(what, func() error { return device.Netlink{}.RemovePin(pin) })
	}
	// Remove the pin directory only if it is empty, so that other programs' pins survive.
	if entries, err := os.ReadDir(c.PinDir); err == nil && len(entries) == 0 {
		do("pin directory "+c.PinDir, func() error { return os.Remove(c.PinDir) })
	}
	return errors.Join(errs...)
}

// cleanSettings restores the settings that devices had before they became ports. It fails for devices that
// still have a program.
func cleanSettings(c *Config, do func(string, func() error)) error {
	pins, err := xdp.List(c.PinDir)
	if err != nil {
		return nil // the error of listing the pins was already reported by cleanPins
	}
	originals := ports.OriginalsIn(c.RunDir)
	for _, name := range originals.Names() {
		do(fmt.Sprintf("recorded settings of device %s, after restoring them", name), func() error {
			if slices.ContainsFunc(pins, func(p xdp.Pin) bool { return p.Name == name && p.Alive }) {
				return errors.New("its program is still attached: remove it first")
			}
			l, err := netdev.LinkByName(name)
			if errors.Is(err, unix.ENODEV) {
				return originals.Forget(name)
			}
			if err != nil {
				return err
			}
			if x := l.Attrs().Xdp; x != nil && x.Attached {
				return errors.New("a program is attached whose pin is not in --bpffs: give the agent's --bpffs and --node-name, or remove the program first")
			}
			return originals.Restore(device.Netlink{}, name, l.Attrs().Index)
		})
	}
	return nil
}

// cleanBridges deletes picot's bridges. It sets down each member that is left, because its settings were not recorded.
func cleanBridges(do func(string, func() error)) error {
	links, err := netdev.LinkList()
	if err != nil {
		return fmt.Errorf("list the node's devices: %w", err)
	}
	for _, bridge := range links {
		if !device.IsClosedBridge(linkmon.FromNetlink(bridge)) {
			continue
		}
		do("bridge "+bridge.Attrs().Name, func() error {
			for _, l := range links {
				if l.Attrs().MasterIndex != bridge.Attrs().Index {
					continue
				}
				if err := (device.Netlink{}).Release(l.Attrs().Index); err != nil && !errors.Is(err, xdp.ErrNoDevice) {
					return fmt.Errorf("release its member %s: %w", l.Attrs().Name, err)
				}
			}
			return netlink.LinkDel(bridge)
		})
	}
	return nil
}

func cleanRoutes(c *Config, do func(string, func() error)) error {
	kernel, err := routes.Open(nil)
	if err != nil {
		return err
	}
	defer kernel.Close()
	found, err := c.Owner.Find(kernel)
	if err != nil {
		return err
	}
	for _, r := range found.Routes {
		do(fmt.Sprintf("route %s in table %d", r.Prefix, r.Table), func() error { return kernel.DeleteRoute(r) })
	}
	for _, n := range found.Neighbors {
		do(fmt.Sprintf("managed flag of neighbour %s on link %d", n.IP, n.Link), func() error { return kernel.Unmanage(n.NeighborKey) })
	}
	// Delete picot's policy rules after its routes. If this cleanup fails halfway, the next one needs the
	// rules to find the routing tables that hold picot's routes.
	for _, r := range found.Rules {
		do(fmt.Sprintf("rule %d to table %d", r.Priority, r.Table), func() error { return kernel.DeleteRule(r) })
	}
	return nil
}

func cleanPortGuards(do func(string, func() error)) error {
	guarded, err := portguard.Ports()
	for _, port := range guarded {
		do("nftables table "+portguard.TableName(port), func() error { return portguard.Remove(port) })
	}
	return err
}

func cleanAddedDevices(do func(string, func() error)) error {
	links, err := device.Added()
	for _, l := range links {
		do("device "+l.Attrs().Name+" of an external port", func() error { return netlink.LinkDel(l) })
	}
	return err
}
