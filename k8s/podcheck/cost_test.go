// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/cni/records"
)

// The first check of a new agent can fall between the creation of a pod's endpoint and that of its record.
func TestFirstCheckReadsOnlyTheEndpointsThatHaveLostTheirRecords(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := cnitest.PodIn("shop", "web")
		lost := r.RunPod(pod)
		r.o.Records.Drop(func(*records.Record) bool { return true })
		r.PortsAreLate.Store(true)
		adding := r.Request(pod, "blue", cnitest.SecondNIC)
		added := make(chan error, 1)
		go func() { added <- r.Add(adding) }()
		time.Sleep(time.Second)

		r.Link.TakeCosts()
		r.checkAll(r.T.Context())
		if n := r.Link.TakeCosts()[apisim.Cause{Verb: "get", Resource: v1alpha1.ResourceNetworkEndpoints}].Requests; n != 1 {
			r.T.Errorf("the check has read %d endpoints, want 1", n)
		}
		<-added // it fails without its port
		r.WantAttached(lost)
	})
}

func TestPodCausesNoConflictWhileTheCachesAreCurrent(t *testing.T) {
	inRig(t, func(r *rig) {
		for _, pod := range []*corev1.Pod{cnitest.PodIn("shop", "web"), cnitest.KeepingPod("shop", "db"), r.VMPod("shop", "vm")} {
			for range 2 { // the second time, a reservation exists
				call := r.RunPod(pod)
				r.checkFor(2 * checkEvery)
				r.Del(call)
				r.checkFor(checkEvery)
			}
			if n := r.Conflicts.Swap(0); n > 0 {
				r.T.Errorf("%s has caused %d conflicts", pod.Name, n)
			}
		}
	})
}
