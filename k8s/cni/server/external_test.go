// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/cni/request"
)

// joinLAN gives the Network red an external port. Its range holds the router .1, a node .2, and the free address .3.
func (r *rig) joinLAN() {
	r.API.Put(&v1alpha1.SRv6Node{
		Name: "other",
		Spec: v1alpha1.SRv6NodeSpec{Locator: "2001:db8::/64", Addresses: []v1alpha1.IPAddress{"10.0.0.2"}},
	})
	r.EditRed(`{"external": {"device": "eth1"}, "allocation": {"ranges": ["10.0.0.0/30"]},
		"routes": [{"to": "0.0.0.0/0", "via": ["10.0.0.1"]}]}`)
}

func (r *rig) requestMAC(pod *corev1.Pod, mac string) *cniapi.Request {
	call := r.Request(pod, "red", cnitest.FirstNIC)
	call.MAC = mac
	return call
}

func TestChoosingAMACOnALANNeedsAGrantOrRelaxedSecurity(t *testing.T) {
	ways := map[string]func(*rig) *cniapi.Request{
		"runtime":     func(r *rig) *cniapi.Request { return r.requestMAC(cnitest.PodIn("shop", "a"), cnitest.ChosenMAC) },
		"VM":          func(r *rig) *cniapi.Request { return r.requestMAC(r.VMPod("shop", "a"), cnitest.ChosenMAC) },
		"StatefulSet": func(r *rig) *cniapi.Request { return r.requestMAC(cnitest.KeepingPod("shop", "a"), cnitest.ChosenMAC) },
		"annotation": func(r *rig) *cniapi.Request {
			pod := cnitest.PodIn("shop", "a")
			pod.Annotations[wellknown.NetworksAnnotation] = `[{"name": "red", "mac": "` + cnitest.ChosenMAC + `"}]`
			return r.Request(pod, "", "eth0")
		},
		"virtual function": func(r *rig) *cniapi.Request {
			call := r.requestMAC(cnitest.PodIn("shop", "a"), cnitest.ChosenMAC)
			call.Device = "rep0"
			return call
		},
	}
	for _, c := range []struct {
		spec    string
		allowed bool
	}{
		{`{}`, false},
		{`{"portSecurity": "MACAndIP"}`, false},
		{`{"portSecurity": "MAC"}`, true},
		{`{"grants": [{"namespaces": ["shop"], "portSecurity": "None"}]}`, true},
		{`{"grants": [{"namespaces": ["shop"], "chooseMAC": true}]}`, true},
		{`{"grants": [{"namespaces": ["bank"], "chooseMAC": true}]}`, false},
		{`{"portSecurity": "MAC", "grants": [{"namespaces": ["shop"], "chooseMAC": false}]}`, false},
	} {
		for way, ask := range ways {
			t.Run(way+" "+c.spec, func(t *testing.T) {
				inRig(t, func(r *rig) {
					r.joinLAN()
					r.EditRed(c.spec)
					if c.allowed {
						testkit.Must(r.T, r.Add(ask(r)))
					} else {
						r.Refuses(ask(r), "chooseMAC: true")
					}
				})
			})
		}
	}
}

func TestVMOnALANNeedsNoGrantForItsReservedMAC(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := r.VMPod("shop", "vm")
		first := r.requestMAC(pod, cnitest.ChosenMAC)
		testkit.Must(r.T, r.Add(first))
		r.joinLAN()
		r.Del(first)
		r.Refuses(r.requestMAC(pod, "00:50:56:00:00:02"), "chooseMAC: true")
		testkit.Must(r.T, r.Add(r.requestMAC(pod, cnitest.ChosenMAC)))

		target := pod.DeepCopy()
		target.Name = "target"
		target.UID = "target"
		target.Labels[request.MigrationLabel] = "job"
		testkit.Must(r.T, r.Add(r.requestMAC(target, cnitest.ChosenMAC)))
	})
}

func TestMemberGetsNoAddressOfARouterANodeOrAnOutsideHost(t *testing.T) {
	ways := map[string]func(*rig, *corev1.Pod, string) error{
		"fixed": func(r *rig, pod *corev1.Pod, address string) error {
			call := r.Request(pod, "red", cnitest.FirstNIC)
			call.Addresses = []string{address}
			return r.Add(call)
		},
		"virtual": func(r *rig, pod *corev1.Pod, address string) error {
			r.EditRed(`{"allocation": {"ranges": ["10.0.0.0/29"]}}`) // the pod needs an address of its own too
			pod.Annotations[wellknown.VirtualAddressesAnnotation] = "red=" + address
			return r.Add(r.Request(pod, "red", cnitest.FirstNIC))
		},
		"IPAM plugin": func(r *rig, pod *corev1.Pod, address string) (err error) {
			call := r.Request(pod, "red", cnitest.FirstNIC)
			call.Attachments, err = r.plan(r.T.Context(), call)
			testkit.Must(r.T, err)
			call.Attachments[0].Assigned = true
			call.Attachments[0].Addresses = []netip.Prefix{netip.MustParsePrefix(address + "/24")}
			_, err = r.attach(r.T.Context(), call)
			return err
		},
	}
	for way, ask := range ways {
		for _, address := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.200", "fe80::1"} {
			inRig(t, func(r *rig) {
				r.joinLAN()
				err := ask(r, cnitest.PodIn("shop", "a"), address)
				if (err == nil) != (address == "10.0.0.3") {
					r.T.Errorf("%s, %s: got the error %v", way, address, err)
				}
			})
		}
	}
	inRig(t, func(r *rig) {
		r.joinLAN()
		r.RunPod(cnitest.PodIn("shop", "a"))
		r.Refuses(r.Request(cnitest.PodIn("shop", "b"), "red", cnitest.FirstNIC), "no free address")
	})
}
