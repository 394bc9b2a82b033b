// SPDX-License-Identifier: Apache-2.0

package server

import (
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apisim"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/cnitest"
)

// plansLease checks that planDHCP fails with the given text, or succeeds if that is empty.
func (r *rig) plansLease(pod *corev1.Pod, refusal string) *cniapi.Request {
	call := r.Request(pod, "red", cnitest.FirstNIC)
	all, err := r.planDHCP(r.T.Context(), call)
	r.T.Log(err)
	if (err == nil) != (refusal == "") || !strings.Contains(fmt.Sprint(err), refusal) {
		r.T.Fatalf("%s: got the error %v, want %q", pod.Name, err, refusal)
	}
	call.Attachments = all
	return call
}

func TestRefusalOfALeaseNamesAllMissingSettings(t *testing.T) {
	for _, c := range []struct{ name, spec, refusal string }{
		{"the example", `{}`, ""},
		{"a server inside", `{"external": null, "prefixes": ["10.0.0.0/24"]}`, ""},
		{"relaxed by a grant", `{"portSecurity": null, "grants": [{"namespaces": ["shop"], "portSecurity": "MAC"}]}`, ""},
		{"strict by a grant", `{"grants": [{"namespaces": ["shop"], "portSecurity": "MACAndIP"}]}`, "for portSecurity: MAC"},
		{"the defaults", `{"dhcp": null, "portSecurity": null}`, "for spec.dhcp.server: Network and portSecurity: MAC"},
		{"only IPv6", `{"prefixes": ["fd00::/64"]}`, "subnet in spec.prefixes"},
		{"no learning", `{"prefixes": ["10.0.0.0/24"], "learning": {"enabled": false}}`, "for spec.learning.enabled: true"},
	} {
		t.Run(c.name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				r.joinAnyLAN(c.spec)
				r.plansLease(r.VMPod("shop", "vm"), "is not for a VM")
				r.plansLease(cnitest.PodIn("shop", "a"), c.refusal)
			})
		})
	}
}

func TestPodWithALeaseGetsTheNetworksRoutesButNoAddress(t *testing.T) {
	for _, pod := range []*corev1.Pod{cnitest.PodIn("shop", "a"), cnitest.KeepingPod("shop", "a")} {
		inRig(t, func(r *rig) {
			go r.o.Events.Run(r.T.Context())
			r.joinAnyLAN(oneAddressRange)
			r.EditRed(`{"multicast": "Groups", "routes": [{"to": "10.9.0.0/16", "via": ["10.0.0.1"]}]}`)
			call := r.plansLease(pod, "")
			all, err := r.attachDHCP(r.T.Context(), call)
			testkit.Must(r.T, err)
			time.Sleep(time.Second)

			e, _ := r.o.Source.Endpoint(cnitest.EndpointKeyOf(call))
			got := fmt.Sprint(e.Addresses, all[0].NetworkRoutes, all[0].GroupRoutes)
			if want := "[] [{10.9.0.0/16 10.0.0.1}] [224.0.0.0/4]"; got != want {
				r.T.Errorf("got the addresses and routes %s, want %s", got, want)
			}
			if events := apisim.All[*corev1.Event](r.API); len(events) > 0 {
				r.T.Errorf("got the Events %v, want none", events)
			}
		})
	}
}
