// SPDX-License-Identifier: Apache-2.0

package server

import (
	"testing"
	"time"

	"picot.dev/picot/internal/finding/publish"
)

// The agent holds back a pod's Events meanwhile, because they would go to its endpoint instead.
func TestEndpointIsAttachingUntilItsPodIsKnown(t *testing.T) {
	inRig(t, func(r *rig) {
		running := r.run(podIn("shop", "web"))
		slow := r.request(podIn("bank", "web"), "red", firstNIC)
		r.portsAreLate.Store(true)
		ended := make(chan error)
		go func() { ended <- r.add(slow) }()
		time.Sleep(publish.Grace)

		if !r.Attaching(endpointKeyOf(slow)) {
			r.t.Error("the endpoint of a waiting ADD is not attaching")
		}
		if r.Attaching(endpointKeyOf(running)) {
			r.t.Error("the endpoint of a running pod is still attaching")
		}
		<-ended
	})
}
