// SPDX-License-Identifier: Apache-2.0

package server

import (
	"maps"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apisim"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/cni/request"
)

// forEachKindOfPod runs a test for each way in which a pod gets its addresses.
func forEachKindOfPod(t *testing.T, test func(r *rig, newPod func(namespace, name string) *corev1.Pod)) {
	t.Run("pod", func(t *testing.T) { inRig(t, func(r *rig) { test(r, cnitest.PodIn) }) })
	t.Run("StatefulSet", func(t *testing.T) { inRig(t, func(r *rig) { test(r, cnitest.KeepingPod) }) })
	t.Run("VM", func(t *testing.T) { inRig(t, func(r *rig) { test(r, r.VMPod) }) })
}

func TestEquallyNamedPodsOfTwoNamespacesShareNothing(t *testing.T) {
	forEachKindOfPod(t, func(r *rig, newPod func(namespace, name string) *corev1.Pod) {
		shop := r.RunPod(newPod("shop", "web"))
		bank := r.RunPod(newPod("bank", "web"))
		db := r.RunPod(newPod("shop", "db"))
		a, b := shop.Attachments[0], bank.Attachments[0]
		if a.MAC == b.MAC || a.Addresses[0] == b.Addresses[0] {
			r.T.Errorf("the pods share a MAC or an address: %+v and %+v", a, b)
		}
		r.WantAttached(shop, bank, db)
		r.Del(shop)
		r.WantAttached(bank, db)
		testkit.Must(r.T, r.collect(r.T.Context(), &cniapi.Request{ID: cniapi.ConfigID("red"), Valid: []string{bank.ID}}))
		r.WantAttached(bank)
	})
}

func TestPodGetsNeitherTheAddressNorTheMACOfAnother(t *testing.T) {
	forEachKindOfPod(t, func(r *rig, newPod func(namespace, name string) *corev1.Pod) {
		owner := r.RunPod(newPod("shop", "web"))
		mac := owner.Attachments[0].MAC
		address := owner.Attachments[0].Addresses[0].Addr().String()
		for _, pod := range []*corev1.Pod{newPod("bank", "web"), newPod("shop", "db")} {
			call := r.Request(pod, "red", cnitest.FirstNIC)
			call.Addresses = []string{address}
			r.Refuses(call, address)
			call = r.Request(pod, "red", cnitest.FirstNIC)
			call.MAC = mac
			r.Refuses(call, mac)
		}
		for _, e := range apisim.All[*v1alpha1.NetworkEndpoint](r.API) {
			if e.Namespace != "shop" || !strings.Contains(e.Name, "web") {
				r.T.Errorf("a refused pod left the endpoint %s", keyOf(e))
			}
		}
		inBlue := r.Request(newPod("bank", "web"), "blue", cnitest.FirstNIC)
		inBlue.MAC = mac
		inBlue.Addresses = []string{address}
		testkit.Must(r.T, r.Add(inBlue))
		r.WantAttached(owner, inBlue)
	})
}

func TestDefaultMACDependsOnNetworkNamespaceAndName(t *testing.T) {
	for _, other := range [][3]string{{"blue", "shop", "web"}, {"red", "bank", "web"}, {"red", "shop", "db"}} {
		if request.MACOf(testCluster, other[0], other[1], other[2]) == request.MACOf(testCluster, "red", "shop", "web") {
			t.Errorf("%v gets the MAC of shop/web in red", other)
		}
	}
}

func TestNetworkRefusesANamespaceThatItDoesNotSelect(t *testing.T) {
	inRig(t, func(r *rig) {
		r.EditRed(`{"namespaceSelector": {"matchLabels": {"team": "shop"}}}`)
		r.RunPod(cnitest.PodIn("shop", "web"))
		call := r.Request(cnitest.PodIn("bank", "web"), "red", cnitest.FirstNIC)
		if _, err := r.plan(r.T.Context(), call); err == nil {
			r.T.Error("the agent plans an interface in red for bank")
		}
		call.Network = "blue"
		testkit.Must(r.T, r.Add(call))
	})
}

func TestGrantHoldsOnlyForItsNamespace(t *testing.T) {
	for name, c := range map[string]struct {
		mac         string
		addresses   []string
		annotations map[string]string
	}{
		"MAC":                   {mac: "02:00:00:00:00:01"},
		"address":               {addresses: []string{"10.0.0.5"}},
		"address of a next hop": {addresses: []string{"10.0.0.2"}},
		"virtual address":       {annotations: map[string]string{wellknown.VirtualAddressesAnnotation: "red=10.0.0.5"}},
		"route":                 {annotations: map[string]string{wellknown.NextHopForAnnotation: "red=0.0.0.0/0, blue=10.9.0.0/16"}},
	} {
		t.Run(name, func(t *testing.T) {
			forEachKindOfPod(t, func(r *rig, newPod func(namespace, name string) *corev1.Pod) {
				r.EditRed(`{
					"gateway": {"addresses": ["10.0.0.1"]},
					"routes": [{"to": "0.0.0.0/0", "via": ["10.0.0.2"]}],
					"grants": [
						{"namespaces": ["shop"], "roles": ["Router"]},
						{"namespaces": ["bank"], "chooseAddress": "None", "chooseMAC": false}]}`)
				from := func(namespace string) *cniapi.Request {
					pod := newPod(namespace, "web")
					maps.Copy(pod.Annotations, c.annotations)
					call := r.Request(pod, "red", cnitest.FirstNIC)
					call.MAC = c.mac
					call.Addresses = c.addresses
					return call
				}
				r.Refuses(from("bank"), "this pod")
				testkit.Must(r.T, r.Add(from("shop")))
			})
		})
	}
}

func TestDeviceOfTheNodeGoesToOnePodOfAnAllowedNamespace(t *testing.T) {
	inRig(t, func(r *rig) {
		asking := func(namespace, name, device string) *cniapi.Request {
			call := r.Request(cnitest.PodIn(namespace, name), "red", cnitest.FirstNIC)
			call.Device = device
			return call
		}
		r.Refuses(asking("bank", "web", "vf0"), "offers no device")
		web := asking("shop", "web", "vf0")
		db := asking("shop", "db", "vf1")
		testkit.Must(r.T, r.Add(web), r.Add(db))
		late := asking("shop", "late", "vf0")
		r.Refuses(late, "attached to another pod")
		// The cleanup after the first refusal must not have released the device.
		r.Refuses(late, "attached to another pod")
		r.WantAttached(web, db)

		// A DEL that did not reach the agent leaves the endpoint, but not the lock.
		testkit.Must(r.T, r.o.DeviceLocks.Release(func(id string) bool { return id == web.ID }))
		testkit.Must(r.T, r.Add(late))
	})
}

func TestOnlyAPodsOwnPortIsReusedOnAFullNode(t *testing.T) {
	inRig(t, func(r *rig) {
		r.o.MaxPorts = 1
		r.RunPod(cnitest.PodIn("shop", "web"))
		r.Refuses(r.Request(cnitest.PodIn("bank", "web"), "red", cnitest.FirstNIC), "is full")
		r.Refuses(r.Request(cnitest.PodIn("shop", "db"), "red", cnitest.FirstNIC), "is full")
		r.RunPod(cnitest.PodIn("shop", "web"))
	})
}

func TestOnlyAPodsOwnInterfacesCountAgainstIt(t *testing.T) {
	inRig(t, func(r *rig) {
		r.RunPod(cnitest.PodIn("shop", "web"))
		r.Refuses(r.Request(cnitest.PodIn("shop", "web"), "red", cnitest.SecondNIC), "already has interface")
		testkit.Must(r.T, r.Add(r.Request(cnitest.PodIn("shop", "web"), "blue", cnitest.SecondNIC)))
		testkit.Must(r.T, r.Add(r.Request(cnitest.PodIn("bank", "web"), "red", cnitest.SecondNIC)))
	})
}

func TestGroupsOfAnotherNetworkAreNotJoined(t *testing.T) {
	pod := cnitest.PodIn("shop", "web")
	pod.Annotations[wellknown.GroupsAnnotation] = "red=239.1.1.1, blue=239.2.2.2"
	got, err := request.ListedGroups(&pod.ObjectMeta, "blue")
	if err != nil || !slices.Equal(got, []v1alpha1.GroupAddress{"239.2.2.2"}) {
		t.Errorf("got %v and %v, want only the group of blue", got, err)
	}
}

func TestSiblingIsAnotherPodOfTheSameNamespace(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := cnitest.KeepingPod("shop", "web-0")
		sibling := cnitest.PodIn("shop", "web-1")
		sibling.OwnerReferences = pod.OwnerReferences
		r.API.Put(pod, sibling)
		for holder, want := range map[model.EndpointKey]bool{
			{Namespace: "shop", Name: "web-1.net1"}: true,
			{Namespace: "bank", Name: "web-1.net1"}: false,
			{Namespace: "shop", Name: "web-0.net1"}: false,
		} {
			if advice := r.siblingAdvice(r.T.Context(), &pod.ObjectMeta, holder); (advice != "") != want {
				r.T.Errorf("%s holds the address: got the advice %q", holder, advice)
			}
		}
	})
}

func TestDeviceStaysOneWordInTheSuggestedCommand(t *testing.T) {
	inRig(t, func(r *rig) {
		call := r.Request(cnitest.PodIn("bank", "web"), "red", cnitest.FirstNIC)
		call.Device = "$(date)"
		r.Refuses(call, "ip link set dev '$(date)' alias "+offerPrefix+"bank")
	})
}
