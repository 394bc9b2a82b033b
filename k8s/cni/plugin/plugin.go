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
	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/version"

	"picot.dev/picot/internal/release"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// Main runs the CNI command that the environment names. It exits the process on an error.
func Main() {
	skel.PluginMainFuncs(skel.CNIFuncs{Add: add, Del: del, Check: check, GC: gc, Status: status},
		version.PluginSupports(cniapi.Versions()...), "CNI plugin picot "+release.Version())
}
