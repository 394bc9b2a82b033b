// SPDX-License-Identifier: Apache-2.0

package server

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/cnitest"
)

var subnetOf = map[string][]string{"net1": {"10.1.0.9/24", "fd01::9/64"}, "net2": {"240.2.0.9/24", "fd02::9/64"}}

// addSubnets adds interfaces one at a time, as Multus does, and deletes them again. It returns the MAC of each.
func (r *rig) addSubnets(pod *corev1.Pod, interfaces ...string) map[string]string {
	r.T.Helper()
	macs := map[string]string{}
	var requests []*cniapi.Request
	for _, name := range interfaces {
		call := r.Request(pod, "red", name)
		call.Addresses = subnetOf[name]
		r.gets(call, subnetOf[name]...)
		macs[name] = call.Attachments[0].MAC
		requests = append(requests, call)
	}
	r.WantAttached(requests...)
	for _, call := range requests {
		r.Del(call)
	}
	return macs
}

func TestPodHasAnInterfaceForEachSubnetOfANetworkWithoutPrefixes(t *testing.T) {
	for _, pod := range []*corev1.Pod{cnitest.PodIn("shop", "a"), cnitest.KeepingPod("shop", "a")} {
		inRig(t, func(r *rig) {
			r.joinAnyLAN(`{"external": null}`)
			first := r.addSubnets(pod, "net1", "net2")
			if first["net1"] == first["net2"] {
				t.Errorf("both interfaces have the MAC %s", first["net1"])
			}
			if again := r.addSubnets(pod, "net2", "net1"); again["net1"] != first["net1"] || again["net2"] != first["net2"] {
				t.Errorf("in the other order the MACs are %v, want %v", again, first)
			}
		})
	}
}

func TestInterfaceBeforeAReservedOneSharesNoMACWithIt(t *testing.T) {
	inRig(t, func(r *rig) {
		r.joinAnyLAN(`{"external": null}`)
		pod := cnitest.KeepingPod("shop", "a")
		alone := r.Request(pod, "red", "net1")
		testkit.Must(t, r.Add(alone))
		r.Del(alone)
		if macs := r.addSubnets(pod, "net2", "net1"); macs["net1"] == macs["net2"] {
			t.Errorf("both interfaces have the MAC %s", macs["net1"])
		}
	})
}

func TestAnnotationListsOnlyANetworkWithoutPrefixesTwice(t *testing.T) {
	for _, pod := range []*corev1.Pod{cnitest.PodIn("shop", "a"), cnitest.KeepingPod("shop", "a")} {
		inRig(t, func(r *rig) {
			pod.Annotations[wellknown.NetworksAnnotation] = "red, red"
			r.Refuses(r.Request(pod, "", "eth0"), "listed twice")

			r.joinAnyLAN(`{"external": null}`)
			pod.Annotations[wellknown.NetworksAnnotation] = `[{"name": "red", "ips": ["10.1.0.9/24"]}, {"name": "red", "ips": ["10.2.0.9/24"]}]`
			for range 2 { // the second time, the reservations exist
				call := r.Request(pod, "", "eth0")
				testkit.Must(t, r.Add(call))
				if a := call.Attachments; a[0].MAC == a[1].MAC || a[0].Addresses[0] == a[1].Addresses[0] {
					t.Errorf("the interfaces share a MAC or an address: %+v", a)
				}
				r.Del(call)
			}
		})
	}
}
