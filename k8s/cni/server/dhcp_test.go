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
)

// plansLease checks that planDHCP fails with the given text, or succeeds if that is empty.
func (r *rig) plansLease(pod *corev1.Pod, refusal string) *cniapi.Request {
	call := r.request(pod, "red", firstNIC)
	all, err := r.planDHCP(r.t.Context(), call)
	r.t.Log(err)
	if (err == nil) != (refusal == "") || !strings.Contains(fmt.Sprint(err), refusal) {
		r.t.Fatalf("%s: got the error %v, want %q", pod.Name, err, refusal)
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
				r.plansLease(r.vmPod("shop", "vm"), "is not for a VM")
				r.plansLease(podIn("shop", "a"), c.refusal)
			})
		})
	}
}

func TestPodWithALeaseGetsTheNetworksRoutesButNoAddress(t *testing.T) {
	for _, pod := range []*corev1.Pod{podIn("shop", "a"), keepingPod("shop", "a")} {
		inRig(t, func(r *rig) {
			go r.o.Events.Run(r.t.Context())
			r.joinAnyLAN(oneAddressRange)
			r.editRed(`{"multicast": "Groups", "routes": [{"to": "10.9.0.0/16", "via": ["10.0.0.1"]}]}`)
			call := r.plansLease(pod, "")
			all, err := r.attachDHCP(r.t.Context(), call)
			testkit.Must(r.t, err)
			time.Sleep(time.Second)

			e, _ := r.o.Source.Endpoint(endpointKeyOf(call))
			got := fmt.Sprint(e.Addresses, all[0].NetworkRoutes, all[0].GroupRoutes)
			if want := "[] [{10.9.0.0/16 10.0.0.1}] [224.0.0.0/4]"; got != want {
				r.t.Errorf("got the addresses and routes %s, want %s", got, want)
			}
			if events := apisim.All[*corev1.Event](r.api); len(events) > 0 {
				r.t.Errorf("got the Events %v, want none", events)
			}
		})
	}
}
