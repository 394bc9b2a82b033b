// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"testing"
	"time"

	"picot.dev/picot/internal/finding/publish"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/cni/cnitest"
)

// The agent holds back a pod's Events meanwhile, because they would go to its endpoint instead.
func TestEndpointIsAttachingUntilItsPodIsKnown(t *testing.T) {
	inRig(t, func(r *rig) {
		running := r.RunPod(cnitest.PodIn("shop", "web"))
		slow := r.Request(cnitest.PodIn("bank", "web"), "red", cnitest.FirstNIC)
		r.PortsAreLate.Store(true)
		ended := make(chan error)
		go func() { ended <- r.Add(slow) }()
		time.Sleep(publish.Grace)

		if !r.Attaching(cnitest.EndpointKeyOf(slow)) {
			r.T.Error("the endpoint of a waiting ADD is not attaching")
		}
		if r.Attaching(cnitest.EndpointKeyOf(running)) {
			r.T.Error("the endpoint of a running pod is still attaching")
		}
		<-ended
	})
}

func TestLeaseOfTheLANIsNotOutdated(t *testing.T) {
	for network, warnings := range map[string]int{
		`{}`:                              1,
		`{"dhcp": {"server": "Network"}}`: 1,
		`{"external": {"device": "eth1"}, "allocation": {"ranges": ["10.0.0.0/28"]}}`:                                1,
		`{"external": {"device": "eth1"}, "allocation": {"ranges": ["10.0.0.0/28"]}, "dhcp": {"server": "Network"}}`: 0,
		`{"external": {"device": "eth1"}, "prefixes": null}`:                                                         1,
		`{"external": {"device": "eth1"}, "prefixes": null, "dhcp": {"server": "Network"}}`:                          0,
	} {
		inRig(t, func(r *rig) {
			r.EditRed(network)
			r.EditRed(`{"portSecurity": "MAC", "grants": [{"namespaces": ["shop"], "chooseMAC": true}]}`)
			testkit.Must(r.T, r.Add(r.Request(r.TargetPod(cnitest.RunsWithLAN, "bridge"), "red", cnitest.LANInPod)))
			if got := len(r.vmEvents); got != warnings {
				r.T.Errorf("Network %s: the VM gets %d Events, want %d", network, got, warnings)
			}
		})
	}
}
