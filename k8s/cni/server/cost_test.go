// SPDX-License-Identifier: Apache-2.0

package server

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
)

// The first check of a new agent can fall between the creation of a pod's endpoint and that of its record.
func TestFirstCheckReadsOnlyTheEndpointsThatHaveLostTheirRecords(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := podIn("shop", "web")
		lost := r.run(pod)
		r.records.drop(func(*record) bool { return true })
		r.portsAreLate.Store(true)
		adding := r.request(pod, "blue", secondNIC)
		added := make(chan error, 1)
		go func() { added <- r.add(adding) }()
		time.Sleep(time.Second)

		r.link.TakeCosts()
		r.checkAll(r.t.Context())
		if n := r.link.TakeCosts()[apisim.Cause{Verb: "get", Resource: v1alpha1.ResourceNetworkEndpoints}].Requests; n != 1 {
			r.t.Errorf("the check has read %d endpoints, want 1", n)
		}
		<-added // it fails without its port
		r.wantAttached(lost)
	})
}

func TestPodCausesNoConflictWhileTheCachesAreCurrent(t *testing.T) {
	inRig(t, func(r *rig) {
		for _, pod := range []*corev1.Pod{podIn("shop", "web"), keepingPod("shop", "db"), r.vmPod("shop", "vm")} {
			for range 2 { // the second time, a reservation exists
				call := r.run(pod)
				r.checkFor(2 * checkEvery)
				r.del(call)
				r.checkFor(checkEvery)
			}
			if n := r.conflicts.Swap(0); n > 0 {
				r.t.Errorf("%s has caused %d conflicts", pod.Name, n)
			}
		}
	})
}
