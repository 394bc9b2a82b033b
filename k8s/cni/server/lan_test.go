// SPDX-License-Identifier: Apache-2.0

package server

import (
	"fmt"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apisim"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/cni/request"
)

// joinAnyLAN makes the Network red like that of examples/vm-on-lan.yaml, and then merges spec. A node has 10.0.0.2.
func (r *rig) joinAnyLAN(spec string) {
	r.joinLAN()
	r.EditRed(`{"prefixes": null, "allocation": null, "routes": null, "portSecurity": "MAC",
		"dhcp": {"server": "Network", "routerAdvertisements": "Network"}}`)
	r.EditRed(spec)
}

func (r *rig) requestAddresses(pod *corev1.Pod, addresses ...string) *cniapi.Request {
	call := r.Request(pod, "red", cnitest.FirstNIC)
	call.Addresses = addresses
	return call
}

// gets checks that an ADD gives exactly these addresses to the interface, and that they are in effect.
func (r *rig) gets(call *cniapi.Request, want ...string) {
	r.T.Helper()
	testkit.Must(r.T, r.Add(call))
	got := call.Attachments[0].Addresses
	e, _ := r.o.Source.Endpoint(cnitest.EndpointKeyOf(call))
	if fmt.Sprint(got) != fmt.Sprint(want) || !slices.Equal(e.Addresses, request.Addrs(got)) {
		r.T.Errorf("%s has %v and its endpoint %v, want %v", call.Pod.Name, got, e.Addresses, want)
	}
}

const oneAddressRange = `{"prefixes": ["10.0.0.0/24"], "allocation": {"ranges": ["10.0.0.53/32"]}}`

func TestPodThatMayUseAnyAddressNeedsNoRange(t *testing.T) {
	const routed = `{"routes": [{"to": "0.0.0.0/0", "via": ["10.0.0.1"]}]}`
	for _, c := range []struct{ name, spec, address, refusal string }{
		{"IPv4", `{}`, "192.168.7.53/23", ""},
		{"IPv6", `{}`, "2001:db8:7::53/64", ""},
		{"with a route", routed, "10.0.0.9/24", ""},
		{"listed prefix", `{"prefixes": ["10.0.0.0/24"]}`, "10.0.0.9/24", ""},
		{"beside a range", oneAddressRange, "10.0.0.9/24", ""},
		{"unlisted prefix", oneAddressRange, "10.1.0.9/24", "outside the prefixes"},
		{"no length", `{}`, "10.0.0.9", "write it like 10.0.0.9/24"},
		{"broadcast", `{}`, "10.0.0.255/24", "broadcast address"},
		{"link-local", `{}`, "fe80::1/64", "not a global unicast"},
		{"node", `{}`, "10.0.0.2/24", "address of a node"},
		{"next hop", routed, "10.0.0.1/24", "role Router"},
		{"strict", `{"grants": [{"namespaces": ["shop"], "portSecurity": "MACAndIP", "chooseAddress": "Any"}]}`, "10.0.0.9/24", "portSecurity: MAC"},
		{"limited to the pool", `{"grants": [{"namespaces": ["shop"], "chooseAddress": "Pool"}]}`, "10.0.0.9/24", "chooseAddress"},
		{"no external port", `{"external": null}`, "10.0.0.9/24", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, pod := range []*corev1.Pod{cnitest.PodIn("shop", "a"), cnitest.KeepingPod("shop", "a")} {
				inRig(t, func(r *rig) {
					r.joinAnyLAN(c.spec)
					call := r.requestAddresses(pod, c.address)
					if c.refusal != "" {
						r.Refuses(call, c.refusal)
						return
					}
					r.gets(call, c.address)
					r.Refuses(r.requestAddresses(cnitest.PodIn("bank", "b"), c.address), "is taken")
					r.Del(call)
					r.gets(r.requestAddresses(pod, c.address), c.address)
				})
			}
		})
	}
}

func TestVMKeepsAFixedAddressOfAnySubnetWhileItAsksForIt(t *testing.T) {
	inRig(t, func(r *rig) {
		const address = "192.168.7.9/24"
		r.joinAnyLAN(`{}`)
		pod := r.VMPod("shop", "vm")
		first := r.requestAddresses(pod, address)
		r.gets(first, address)
		target := pod.DeepCopy()
		target.Name = "target"
		target.UID = "target"
		target.Labels[request.MigrationLabel] = "job"
		second := r.requestAddresses(target, address)
		r.gets(second, address)
		r.Del(first)
		r.Del(second)
		r.gets(r.requestAddresses(pod))
	})
}

func TestVMUnderTheLANsServerLeavesTheIPv4RangeToPods(t *testing.T) {
	inRig(t, func(r *rig) {
		r.joinAnyLAN(oneAddressRange)
		r.gets(r.requestAddresses(r.VMPod("shop", "early")))
		r.gets(r.requestAddresses(cnitest.PodIn("shop", "dns")), "10.0.0.53/24")
		r.gets(r.requestAddresses(r.VMPod("shop", "late")))
		r.EditRed(`{"dhcp": null}`)
		r.Refuses(r.requestAddresses(r.VMPod("shop", "served")), "no free address")
	})
}

func TestWhoGetsTheLANsRouterAdvertisements(t *testing.T) {
	for _, c := range []struct {
		name, spec, annotation string
		vm, want               bool
	}{
		{name: "pod", spec: `{}`, want: true},
		{name: "VM", spec: `{}`, vm: true, want: true},
		{name: "VM that picot advertises to", spec: `{"external": null, "prefixes": ["10.0.0.0/24"], "dhcp": null}`, vm: true, want: true},
		{name: "pod that declines", spec: `{}`, annotation: "false"},
		{name: "strict pod", spec: `{"portSecurity": "MACAndIP"}`},
		{name: "not passed", spec: `{"dhcp": null}`},
		{name: "plain switch", spec: `{"external": null}`, want: true},
		{name: "prefixes and no external port", spec: `{"external": null, "prefixes": ["10.0.0.0/24"]}`},
	} {
		inRig(t, func(r *rig) {
			r.joinAnyLAN(c.spec)
			pod := cnitest.PodIn("shop", "a")
			if c.vm {
				pod = r.VMPod("shop", "a")
			}
			if c.annotation != "" {
				pod.Annotations[wellknown.AutoconfigureIPv6Annotation] = c.annotation
			}
			call := r.RunPod(pod)
			e, _ := r.o.Source.Endpoint(cnitest.EndpointKeyOf(call))
			if e.Guest.AutoconfigureIPv6 != c.want {
				r.T.Errorf("%s: autoconfigureIPv6 is not %t", c.name, c.want)
			}
			if call.Attachments[0].IgnoreRouters != c.vm {
				r.T.Errorf("%s: IgnoreRouters is not %t", c.name, c.vm)
			}
		})
	}
}

func TestOnlyAPodWithoutAnAddressGetsAnEvent(t *testing.T) {
	inRig(t, func(r *rig) {
		go r.o.Events.Run(r.T.Context())
		r.joinAnyLAN(`{}`)
		r.RunPod(r.VMPod("shop", "vm"))
		r.gets(r.requestAddresses(cnitest.PodIn("shop", "fixed"), "10.0.0.9/24"), "10.0.0.9/24")
		r.RunPod(cnitest.PodIn("shop", "bare"))
		all := apisim.All[*corev1.Event](r.API)
		if len(all) != 1 || all[0].Reason != "NoAddress" || all[0].InvolvedObject.Name != "bare" {
			r.T.Errorf("got the Events %v, want NoAddress for the pod bare", all)
		}
	})
}

func TestDerivedMACsDifferOnlyBetweenClusters(t *testing.T) {
	macsIn := func(cluster types.UID) (macs []string) {
		inRig(t, func(r *rig) {
			r.API.Put(systemNamespace(cluster))
			for _, pod := range []*corev1.Pod{cnitest.PodIn("shop", "a"), cnitest.KeepingPod("shop", "b"), r.VMPod("shop", "c")} {
				macs = append(macs, r.RunPod(pod).Attachments[0].MAC)
			}
		})
		return macs
	}
	again, other := macsIn("one"), macsIn("two")
	for i, mac := range macsIn("one") {
		if mac != again[i] || mac == other[i] {
			t.Errorf("workload %d has %s and %s in one cluster, and %s in another", i, mac, again[i], other[i])
		}
	}
}
