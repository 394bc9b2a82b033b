// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/external"
)

// externalAPI gives the manager of external ports access to the API server.
type externalAPI struct {
	*external.Leases
	kube *kube
}

func (e externalAPI) Hold(network string, holds bool) { e.kube.source.Hold(network, holds) }
func (e externalAPI) Hosted(network string) bool      { return e.kube.source.Hosted(network) }

func (e externalAPI) Event(network, reason, message string) {
	e.kube.events.Object(model.Ref{Kind: v1alpha1.KindNetwork, Name: network}, e.kube.source.NetworkUID(network), false, reason, "%s", message)
}

// releaseWithin is how long a stopping agent waits for the API server to free its external ports.
const releaseWithin = 2 * time.Second

// releaseExternalPorts lets other nodes take this node's external ports at once, unless a new agent has replaced
// this one.
func (a *Agent) releaseExternalPorts(ctx context.Context) {
	if a.owner.Replaced() {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseWithin)
	defer cancel()
	if err := a.node.ReleaseExternalPorts(ctx); err != nil {
		a.log.Warn("another node takes over an external port only when it notices that this node is silent", "error", err)
	}
}
