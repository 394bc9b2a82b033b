// SPDX-License-Identifier: Apache-2.0

// Package plugin is the CNI plugin "picot", which attaches pods to picot's networks. The container runtime
// executes it; install it as /opt/cni/bin/picot.
//
// The plugin creates a veth pair and configures addresses and routes in the pod. A virtual machine gets a tap
// device (tap.go), a trunk gets a further veth pair for each VLAN (trunk.go), and a port can also be an existing
// device of the node (existing.go). The node's agent makes all requests to the API server. docs/reference/cni.md
// describes the configuration and the errors.
//
// The runtime also calls the plugin for pods that do not use picot, and these pods must never depend on the
// agent (chain.go). Without Multus, the plugin also runs the cluster's own plugins (primary.go). A tenant may
// write the network configuration, so the plugin takes no path of a file, socket or program from it.
package plugin

import (
	"errors"
	"fmt"
	"os"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/version"

	"picot.dev/picot/internal/release"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/netconf"
)

// Main runs the CNI command that the environment names. It exits the process on an error.
func Main() {
	switch command := os.Getenv("CNI_COMMAND"); command {
	case "", "VERSION": // these have no input
	default:
		err := limitInput(command)
		if errors.Is(err, netconf.ErrTooLarge) && command != "ADD" {
			// ADD has created nothing with such a configuration, and a failure would keep the pod from ending.
			fmt.Fprintln(os.Stderr, "picot:", undecodable(err))
			return
		}
		if err != nil {
			_ = undecodable(err).Print() // the exit status also reports the failure
			os.Exit(1)
		}
	}
	skel.PluginMainFuncs(skel.CNIFuncs{Add: add, Del: del, Check: check, GC: gc, Status: status},
		version.PluginSupports(cniapi.Versions()...), "CNI plugin picot "+release.Version())
}

// limitInput reads the standard input, and replaces it by a pipe with the same content. Package skel would read any
// amount, and does not say why input is not JSON.
func limitInput(command string) error {
	text, err := netconf.Read(os.Stdin)
	if err == nil && command == "ADD" {
		err = netconf.Check(text)
	}
	if err != nil {
		return err
	}
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	go func() {
		defer w.Close()
		_, _ = w.Write(text) // skel refuses incomplete JSON
	}()
	os.Stdin = r
	return nil
}
