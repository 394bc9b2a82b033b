// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"net/http"

	"picot.dev/picot/k8s/successor"
)

// serveSuccessor answers the preStop hook, which has no client for the API server. It sends true as soon as this pod's
// successor is known to need its room, and false if that cannot be known. Otherwise it waits until the hook ends.
func (a *Agent) serveSuccessor(w http.ResponseWriter, r *http.Request) {
	if a.kube == nil {
		reply(w, http.StatusOK, false)
		return
	}
	pod, err := successor.AwaitBlocked(r.Context(), a.kube.api, a.kube.namespace, a.config.NodeName)
	switch {
	case pod != "":
		a.log.Info("this agent ends without a takeover, because its node has no room for a second agent", "successor", pod)
	case err != nil && r.Context().Err() == nil:
		a.log.Info("cannot check whether the node has room for a second agent, so this one waits for a successor", "error", err)
	}
	reply(w, http.StatusOK, pod != "")
}
