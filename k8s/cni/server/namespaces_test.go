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
	"picot.dev/picot/k8s/cni/request"
)

// forEachKindOfPod runs a test for each way in which a pod gets its addresses.
func forEachKindOfPod(t *testing.T, test func(r *rig, newPod func(namespace, name string) *corev1.Pod)) {
	t.Run("pod", func(t *testing.T) { inRig(t, func(r *rig) { test(r, podIn) }) })
	t.Run("StatefulSet", func(t *testing.T) { inRig(t, func(r *rig) { test(r, keepingPod) }) })
	t.Run("VM", func(t *testing.T) { inRig(t, func(r *rig) { test(r, r.vmPod) }) })
}

func TestEquallyNamedPodsOfTwoNamespacesShareNothing(t *testing.T) {
	forEachKindOfPod(t, func(r *rig, newPod func(namespace, name string) *corev1.Pod) {
		shop := r.run(newPod("shop", "web"))
		bank := r.run(newPod("bank", "web"))
		db := r.run(newPod("shop", "db"))
		a, b := shop.Attachments[0], bank.Attachments[0]
		if a.MAC == b.MAC || a.Addresses[0] == b.Addresses[0] {
			r.t.Errorf("the pods share a MAC or an address: %+v and %+v", a, b)
		}
		r.wantAttached(shop, bank, db)
		r.del(shop)
		r.wantAttached(bank, db)
		testkit.Must(r.t, r.collect(r.t.Context(), &cniapi.Request{ID: cniapi.ConfigID("red"), Valid: []string{bank.ID}}))
		r.wantAttached(bank)
	})
}

func TestPodGetsNeitherTheAddressNorTheMACOfAnother(t *testing.T) {
	forEachKindOfPod(t, func(r *rig, newPod func(namespace, name string) *corev1.Pod) {
		owner := r.run(newPod("shop", "web"))
		mac := owner.Attachments[0].MAC
		address := owner.Attachments[0].Addresses[0].Addr().String()
		for _, pod := range []*corev1.Pod{newPod("bank", "web"), newPod("shop", "db")} {
			call := r.request(pod, "red", firstNIC)
			call.Addresses = []string{address}
			r.refuses(call, address)
			call = r.request(pod, "red", firstNIC)
			call.MAC = mac
			r.refuses(call, mac)
		}
		for _, e := range apisim.All[*v1alpha1.NetworkEndpoint](r.api) {
			if e.Namespace != "shop" || !strings.Contains(e.Name, "web") {
				r.t.Errorf("a refused pod left the endpoint %s", keyOf(e))
			}
		}
		inBlue := r.request(newPod("bank", "web"), "blue", firstNIC)
		inBlue.MAC = mac
		inBlue.Addresses = []string{address}
		testkit.Must(r.t, r.add(inBlue))
		r.wantAttached(owner, inBlue)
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
		r.editRed(`{"namespaceSelector": {"matchLabels": {"team": "shop"}}}`)
		r.run(podIn("shop", "web"))
		call := r.request(podIn("bank", "web"), "red", firstNIC)
		if _, err := r.plan(r.t.Context(), call); err == nil {
			r.t.Error("the agent plans an interface in red for bank")
		}
		call.Network = "blue"
		testkit.Must(r.t, r.add(call))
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
				r.editRed(`{
					"gateway": {"addresses": ["10.0.0.1"]},
					"routes": [{"to": "0.0.0.0/0", "via": ["10.0.0.2"]}],
					"grants": [
						{"namespaces": ["shop"], "roles": ["Router"]},
						{"namespaces": ["bank"], "chooseAddress": "None", "chooseMAC": false}]}`)
				from := func(namespace string) *cniapi.Request {
					pod := newPod(namespace, "web")
					maps.Copy(pod.Annotations, c.annotations)
					call := r.request(pod, "red", firstNIC)
					call.MAC = c.mac
					call.Addresses = c.addresses
					return call
				}
				r.refuses(from("bank"), "this pod")
				testkit.Must(r.t, r.add(from("shop")))
			})
		})
	}
}

func TestDeviceOfTheNodeGoesToOnePodOfAnAllowedNamespace(t *testing.T) {
	inRig(t, func(r *rig) {
		asking := func(namespace, name, device string) *cniapi.Request {
			call := r.request(podIn(namespace, name), "red", firstNIC)
			call.Device = device
			return call
		}
		r.refuses(asking("bank", "web", "vf0"), "offers no device")
		web := asking("shop", "web", "vf0")
		db := asking("shop", "db", "vf1")
		testkit.Must(r.t, r.add(web), r.add(db))
		late := asking("shop", "late", "vf0")
		r.refuses(late, "attached to another pod")
		// The cleanup after the first refusal must not have released the device.
		r.refuses(late, "attached to another pod")
		r.wantAttached(web, db)

		// A DEL that did not reach the agent leaves the endpoint, but not the lock.
		testkit.Must(r.t, r.o.DeviceLocks.Release(func(id string) bool { return id == web.ID }))
		testkit.Must(r.t, r.add(late))
	})
}

func TestOnlyAPodsOwnPortIsReusedOnAFullNode(t *testing.T) {
	inRig(t, func(r *rig) {
		r.o.MaxPorts = 1
		r.run(podIn("shop", "web"))
		r.refuses(r.request(podIn("bank", "web"), "red", firstNIC), "is full")
		r.refuses(r.request(podIn("shop", "db"), "red", firstNIC), "is full")
		r.run(podIn("shop", "web"))
	})
}

func TestOnlyAPodsOwnInterfacesCountAgainstIt(t *testing.T) {
	inRig(t, func(r *rig) {
		r.run(podIn("shop", "web"))
		r.refuses(r.request(podIn("shop", "web"), "red", secondNIC), "already has interface")
		testkit.Must(r.t, r.add(r.request(podIn("shop", "web"), "blue", secondNIC)))
		testkit.Must(r.t, r.add(r.request(podIn("bank", "web"), "red", secondNIC)))
	})
}

func TestGroupsOfAnotherNetworkAreNotJoined(t *testing.T) {
	pod := podIn("shop", "web")
	pod.Annotations[wellknown.GroupsAnnotation] = "red=239.1.1.1, blue=239.2.2.2"
	got, err := request.ListedGroups(&pod.ObjectMeta, "blue")
	if err != nil || !slices.Equal(got, []v1alpha1.GroupAddress{"239.2.2.2"}) {
		t.Errorf("got %v and %v, want only the group of blue", got, err)
	}
}

func TestSiblingIsAnotherPodOfTheSameNamespace(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := keepingPod("shop", "web-0")
		sibling := podIn("shop", "web-1")
		sibling.OwnerReferences = pod.OwnerReferences
		r.api.Put(pod, sibling)
		for holder, want := range map[model.EndpointKey]bool{
			{Namespace: "shop", Name: "web-1.net1"}: true,
			{Namespace: "bank", Name: "web-1.net1"}: false,
			{Namespace: "shop", Name: "web-0.net1"}: false,
		} {
			if advice := r.siblingAdvice(r.t.Context(), &pod.ObjectMeta, holder); (advice != "") != want {
				r.t.Errorf("%s holds the address: got the advice %q", holder, advice)
			}
		}
	})
}
