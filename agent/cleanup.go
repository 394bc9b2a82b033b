// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"errors"
	"fmt"
	"net"

	"picot.dev/picot/agent/lifecycle/cleanup"
	"picot.dev/picot/agent/lifecycle/upgrade"
	"picot.dev/picot/agent/node/keys"
	"picot.dev/picot/k8s/manifests"
	"picot.dev/picot/k8s/podcheck"
)

// Cleanup removes the BPF programs, pins, routes, rules, managed neighbour flags, nftables tables, own devices
// and files that this node's agent left in the current network namespace. It sets workload devices down first,
// so that no frame reaches the host, and then restores their other settings. They stay down.
//
// Cleanup calls report for each item that it removes; with dryRun it removes nothing. It continues after
// errors. It refuses to run while any agent is running in the network namespace.
//
// Cleanup uses only NodeName, BPFFS, RunDir, StateDir and Owner of c. It leaves the bpffs mounted, because
// other programs may have pins there.
func Cleanup(c Config, dryRun bool, report func(string)) error {
	var errs configErrors
	c.completeNodeName(&errs)
	c.validateLocation(&errs)
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if err := CheckCapabilities(); err != nil {
		return err
	}
	if conn, err := net.Dial("unix", c.ControlPath()); err == nil {
		_ = conn.Close()
		return fmt.Errorf("%w: it answers at %s", upgrade.ErrRuns, c.ControlPath())
	}
	owner, err := upgrade.Exclude(c.ownership())
	if err != nil {
		return err
	}
	defer owner.Close()
	left := cleanup.Config{
		BPFFS: c.BPFFS, PinDir: c.pinDir(), RunDir: c.RunDir, StateDir: c.StateDir, Owner: c.Owner,
		ControlSocket: c.ControlPath(), TakeoverSocket: c.ownership().SocketPath(),
		PrivateKey: keys.Path(c.StateDir, c.NodeName), PodHistory: podcheck.HistoryPath(c.StateDir, c.NodeName),
		Manifests: manifests.StorePath(c.StateDir, c.NodeName),
	}
	return cleanup.Run(left, dryRun, report)
}
