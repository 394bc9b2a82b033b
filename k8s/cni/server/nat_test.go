// SPDX-License-Identifier: Apache-2.0

package server

import (
	"fmt"
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/source"
)

const (
	// smallNetwork has the host addresses 1 to 6.
	smallNetwork = `{"prefixes": ["10.0.0.0/29"], "gateway": {"addresses": ["10.0.0.1"]}, "namespaceSelector": {"matchLabels": {"team": "shop"}}}`
	withNAT      = `{"nat": {"addresses": ["10.0.0.2", "10.0.0.3", "10.0.0.4"]}}`
	allRights    = `{"grants": [{"namespaces": ["shop"], "roles": ["Router"], "chooseAddress": "Any"}]}`
)

// inSmallNetwork is like inRig, with the given value of the setting nat.
func inSmallNetwork(t *testing.T, nat bool, test func(*rig)) {
	inRig(t, func(r *rig) {
		r.API.Put(&corev1.Namespace{Name: wellknown.NATNamespace})
		r.EditRed(smallNetwork)
		test(r)
	}, func(o *source.Options) { o.NAT = nat })
}

func (r *rig) natRouter(name string) *cniapi.Request {
	pod := cnitest.PodIn(wellknown.NATNamespace, name)
	pod.Annotations[wellknown.NextHopForAnnotation] = "0.0.0.0/0"
	pod.Annotations[wellknown.RouterAnnotation] = "true"
	return r.Request(pod, "red", cnitest.FirstNIC)
}

// annotated returns the request of a tenant's pod for the Network red, which has one further annotation.
func (r *rig) annotated(key, value string) *cniapi.Request {
	pod := cnitest.PodIn("shop", "web")
	pod.Annotations[wellknown.NetworksAnnotation] = "red"
	pod.Annotations[key] = value
	return r.Request(pod, "", "eth0")
}

func (r *rig) askingFor(address string) *cniapi.Request {
	return r.annotated(wellknown.NetworksAnnotation, fmt.Sprintf(`[{"name": "red", "ips": [%q]}]`, address))
}

func TestRoutersGetTheAddressesThatNoOlderPodHolds(t *testing.T) {
	inSmallNetwork(t, true, func(r *rig) {
		older := r.Request(cnitest.PodIn("shop", "older"), "red", cnitest.FirstNIC)
		older.Addresses = []string{"10.0.0.2"}
		r.getsIn(older, "10.0.0.2/32")
		r.Refuses(r.natRouter("early"), "does not select Namespace picot-nat")

		r.EditRed(withNAT)
		r.EditRed(`{"allocation": {"exclude": ["10.0.0.0/29"]}, "grants": [{"namespaces": ["*"], "chooseAddress": "None"}]}`)
		first, second := r.natRouter("first"), r.natRouter("second")
		r.getsIn(first, "10.0.0.3/32")
		r.getsIn(second, "10.0.0.4/32")
		r.Refuses(r.natRouter("third"), "list more free addresses in spec.nat.addresses")
		r.WantAttached(older, first, second)
	})
}

func TestNoGrantGivesATenantTheAddressOfARouter(t *testing.T) {
	inSmallNetwork(t, true, func(r *rig) {
		r.EditRed(withNAT)
		const refusal = "10.0.0.2 is for a router in spec.nat of Network red: ask for another address"
		for _, grants := range []string{"{}", allRights} {
			r.EditRed(grants)
			r.Refuses(r.askingFor("10.0.0.2"), refusal)
			r.Refuses(r.annotated(wellknown.VirtualAddressesAnnotation, "red=10.0.0.2"), refusal)
			r.Refuses(r.from(replicaOf("db", 0), "red=10.0.0.2"), refusal)
			r.Refuses(r.annotated(allocateFrom, "red=10.0.0.2/31"), "has no address in")
			r.Refuses(r.annotated(wellknown.NextHopForAnnotation, "0.0.0.0/0"), "leads to the routers in spec.nat")
		}
		r.EditRed(`{"routes": [{"to": "10.9.0.0/16", "via": ["10.0.0.2", "10.0.0.5"]}]}`)
		r.getsIn(r.annotated(wellknown.NextHopForAnnotation, "10.9.0.0/16"), "10.0.0.5/32")
	})
}

func TestPoolLacksTheAddressesOfNATWhateverTheSetting(t *testing.T) {
	for _, nat := range []bool{false, true} {
		inSmallNetwork(t, nat, func(r *rig) {
			r.EditRed(withNAT)
			for _, name := range []string{"a", "b"} {
				call := r.RunPod(cnitest.PodIn("shop", name))
				if got := call.Attachments[0].Addresses[0].Addr(); got.Less(netip.MustParseAddr("10.0.0.5")) {
					t.Errorf("setting %t: a pod has got %s", nat, got)
				}
			}
			r.Refuses(r.Request(cnitest.PodIn("shop", "c"), "red", cnitest.FirstNIC), "no free address")
			r.Refuses(r.askingFor("10.0.0.2"), "is for a router in spec.nat")
		})
	}
}

func TestWithoutTheSettingNoRouterJoins(t *testing.T) {
	inSmallNetwork(t, false, func(r *rig) {
		r.EditRed(withNAT)
		r.Refuses(r.natRouter("router"), "does not select Namespace picot-nat")
		r.EditRed(`{"namespaceSelector": {"matchLabels": null}}`)
		r.Refuses(r.natRouter("router"), "does not let this pod be")
		r.EditRed(allRights)
		r.getsIn(r.askingFor("10.0.0.2"), "10.0.0.2/32")
	})
}
