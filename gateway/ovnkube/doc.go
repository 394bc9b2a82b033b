// SPDX-License-Identifier: Apache-2.0

// Package ovnkube reads the Kubernetes objects that the OVN gateway depends on: the addresses and the
// l3-gateway-config annotation of each Node, the UplinkStates of ovn-kubernetes, and whether a
// user-defined network is being deleted. It checks only the fields that it reads.
//
// [WatchAPI] follows the objects in the API server, and [WatchDir] follows them in a directory of
// manifests. With both, an object that becomes invalid keeps its last valid state. The Parse
// functions are safe for concurrent use.
package ovnkube

import (
	"picot.dev/picot/gateway"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// Update is the complete state that [WatchAPI] or [WatchDir] reports after each change.
type Update struct {
	gateway.Inputs
	// Findings reports the objects that cannot be read. The severity is Unready if that keeps Inputs.Synced false.
	Findings finding.List
}

func unreadable(object model.Ref, s finding.Severity, cause, remedy string) finding.Finding {
	return finding.Finding{Code: finding.GatewayNodesUnreadable, Object: object, Severity: s, Cause: cause, Remedy: remedy}
}
