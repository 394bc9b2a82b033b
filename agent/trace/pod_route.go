// SPDX-License-Identifier: Apache-2.0

package trace

import (
	"strings"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// checkPodRoute reports a fault if a pod would not send a frame to its port, because it lacks the route.
func (x *run) checkPodRoute(endpoint string, frame []byte) {
	var l packet.Layout
	if x.node.MissingRoute == nil || !packet.Parse(frame, &l) || l.L3Len == 0 || packet.MAC(frame).IsGroup() {
		return
	}
	_, _, to := addressesOf(frame, &l)
	if !to.Addr().IsGlobalUnicast() {
		return
	}
	namespace, name, _ := strings.Cut(endpoint, "/")
	if fault, found := x.node.MissingRoute(model.EndpointKey{Namespace: namespace, Name: name}, to.Addr()); found {
		x.result.AddFault(fault)
	}
}
