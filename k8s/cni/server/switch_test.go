// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/cni/cnitest"
)

// makePlainSwitch removes the prefixes of the Network red, and then merges spec.
func (r *rig) makePlainSwitch(spec string) {
	r.EditRed(`{"prefixes": null, "allocation": null, "gateway": null, "routes": null, "portSecurity": "MACAndIP"}`)
	r.EditRed(spec)
}

func TestAddressOnAPlainSwitchRequiresAPermission(t *testing.T) {
	ways := map[string]func(*rig, *corev1.Pod, netip.Prefix) error{
		"fixed": func(r *rig, pod *corev1.Pod, address netip.Prefix) error {
			return r.Add(r.requestAddresses(pod, address.String()))
		},
		"virtual": func(r *rig, pod *corev1.Pod, address netip.Prefix) error {
			pod.Annotations[wellknown.VirtualAddressesAnnotation] = "red=" + address.Addr().String()
			return r.Add(r.requestAddresses(pod))
		},
		"IPAM plugin": func(r *rig, pod *corev1.Pod, address netip.Prefix) (err error) {
			call := r.requestAddresses(pod)
			call.Attachments, err = r.plan(r.T.Context(), call)
			testkit.Must(r.T, err)
			call.Attachments[0].Assigned = true
			call.Attachments[0].Addresses = []netip.Prefix{address}
			_, err = r.attach(r.T.Context(), call)
			return err
		},
	}
	grant := func(rights string) string { return `"grants": [{"namespaces": ["shop"], ` + rights + `}]` }
	for _, c := range []struct{ name, spec, address, refusal string }{
		{"default", ``, "10.0.0.9/24", "may belong to a guest"},
		{"default, IPv6", ``, "fd00:7::9/64", "may belong to a guest"},
		{"router", grant(`"roles": ["Router"]`), "10.0.0.9/24", "may belong to a guest"},
		{"strict member among guests", `"portSecurity": "MAC", ` + grant(`"portSecurity": "MACAndIP"`), "10.0.0.9/24", "may belong to a guest"},
		{"limited to the pool", `"portSecurity": "MAC", ` + grant(`"chooseAddress": "Pool"`), "10.0.0.9/24", "chooseAddress"},
		{"no choice", `"portSecurity": "MAC", ` + grant(`"chooseAddress": "None"`), "10.0.0.9/24", "chooseAddress"},
		{"link-local", grant(`"chooseAddress": "Any"`), "169.254.7.9/16", "not a global unicast"},
		{"MAC", `"portSecurity": "MAC"`, "10.0.0.9/24", ""},
		{"None", `"portSecurity": "None"`, "fd00:7::9/64", ""},
		{"Any", grant(`"chooseAddress": "Any"`), "10.0.0.9/24", ""},
	} {
		for way, ask := range ways {
			t.Run(c.name+"/"+way, func(t *testing.T) {
				for _, pod := range []*corev1.Pod{cnitest.PodIn("shop", "a"), cnitest.KeepingPod("shop", "a")} {
					inRig(t, func(r *rig) {
						r.makePlainSwitch("{" + c.spec + "}")
						err := ask(r, pod, netip.MustParsePrefix(c.address))
						if c.refusal == "" {
							testkit.Must(r.T, err)
						} else if err == nil || !strings.Contains(err.Error(), c.refusal) {
							r.T.Errorf("got the error %v, want %q", err, c.refusal)
						}
					})
				}
			})
		}
	}
}

// A reservation without an owner may come from a backup of another cluster.
func TestRestoredReservationGivesNoAddressOnAPlainSwitch(t *testing.T) {
	inRig(t, func(r *rig) {
		const address = "10.0.0.9/24"
		r.makePlainSwitch(`{}`)
		pod := cnitest.KeepingPod("shop", "a")
		r.Del(r.RunPod(pod))
		hint := apisim.All[*v1alpha1.NetworkEndpoint](r.API)[0].DeepCopy()
		hint.OwnerReferences = nil
		hint.Spec.Addresses = []v1alpha1.IPAddress{"10.0.0.9"}
		if !hint.IsHint() {
			r.T.Fatalf("%s is no reservation", hint.Name)
		}
		r.API.Put(hint)
		synctest.Wait()
		r.Refuses(r.requestAddresses(pod, address), "may belong to a guest")
		r.gets(r.requestAddresses(pod))
	})
}

func TestPodOnAPlainSwitchIsToldThatPrefixesAreMissing(t *testing.T) {
	inRig(t, func(r *rig) {
		go r.o.Events.Run(r.T.Context())
		r.makePlainSwitch(`{}`)
		r.RunPod(r.VMPod("shop", "vm"))
		r.RunPod(cnitest.PodIn("shop", "bare"))
		all := apisim.All[*corev1.Event](r.API)
		if len(all) != 1 || all[0].Reason != "NoAddress" || !strings.Contains(all[0].Message, "spec.prefixes") {
			r.T.Errorf("got the Events %v, want one NoAddress that names spec.prefixes", all)
		}
	})
}
