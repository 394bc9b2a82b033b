// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
)

const chosenMAC = "00:50:56:00:00:01"

// joinLAN gives the Network red an external port. Its range holds the router .1, a node .2, and the free address .3.
func (r *rig) joinLAN() {
	r.api.Put(&v1alpha1.SRv6Node{
		ObjectMeta: metav1.ObjectMeta{Name: "other"},
		Spec:       v1alpha1.SRv6NodeSpec{Locator: "2001:db8::/64", Addresses: []v1alpha1.IPAddress{"10.0.0.2"}},
	})
	r.editRed(`{"external": {"device": "eth1"}, "allocation": {"ranges": ["10.0.0.0/30"]},
		"routes": [{"to": "0.0.0.0/0", "via": ["10.0.0.1"]}]}`)
}

func (r *rig) requestMAC(pod *corev1.Pod, mac string) *cniapi.Request {
	call := r.request(pod, "red", firstNIC)
	call.MAC = mac
	return call
}

func TestChoosingAMACOnALANNeedsAGrantOrRelaxedSecurity(t *testing.T) {
	ways := map[string]func(*rig) *cniapi.Request{
		"runtime":     func(r *rig) *cniapi.Request { return r.requestMAC(podIn("shop", "a"), chosenMAC) },
		"VM":          func(r *rig) *cniapi.Request { return r.requestMAC(r.vmPod("shop", "a"), chosenMAC) },
		"StatefulSet": func(r *rig) *cniapi.Request { return r.requestMAC(keepingPod("shop", "a"), chosenMAC) },
		"annotation": func(r *rig) *cniapi.Request {
			pod := podIn("shop", "a")
			pod.Annotations[wellknown.NetworksAnnotation] = `[{"name": "red", "mac": "` + chosenMAC + `"}]`
			return r.request(pod, "", "eth0")
		},
		"virtual function": func(r *rig) *cniapi.Request {
			call := r.requestMAC(podIn("shop", "a"), chosenMAC)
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
					r.editRed(c.spec)
					if c.allowed {
						testkit.Must(r.t, r.add(ask(r)))
					} else {
						r.refuses(ask(r), "chooseMAC: true")
					}
				})
			})
		}
	}
}

func TestVMOnALANNeedsNoGrantForItsReservedMAC(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := r.vmPod("shop", "vm")
		first := r.requestMAC(pod, chosenMAC)
		testkit.Must(r.t, r.add(first))
		r.joinLAN()
		r.del(first)
		r.refuses(r.requestMAC(pod, "00:50:56:00:00:02"), "chooseMAC: true")
		testkit.Must(r.t, r.add(r.requestMAC(pod, chosenMAC)))

		target := pod.DeepCopy()
		target.Name = "target"
		target.UID = "target"
		target.Labels[request.MigrationLabel] = "job"
		testkit.Must(r.t, r.add(r.requestMAC(target, chosenMAC)))
	})
}

func TestMemberGetsNoAddressOfARouterANodeOrAnOutsideHost(t *testing.T) {
	ways := map[string]func(*rig, *corev1.Pod, string) error{
		"fixed": func(r *rig, pod *corev1.Pod, address string) error {
			call := r.request(pod, "red", firstNIC)
			call.Addresses = []string{address}
			return r.add(call)
		},
		"virtual": func(r *rig, pod *corev1.Pod, address string) error {
			r.editRed(`{"allocation": {"ranges": ["10.0.0.0/29"]}}`) // the pod needs an address of its own too
			pod.Annotations[wellknown.VirtualAddressesAnnotation] = "red=" + address
			return r.add(r.request(pod, "red", firstNIC))
		},
		"IPAM plugin": func(r *rig, pod *corev1.Pod, address string) (err error) {
			call := r.request(pod, "red", firstNIC)
			call.Attachments, err = r.plan(r.t.Context(), call)
			testkit.Must(r.t, err)
			call.Attachments[0].Assigned = true
			call.Attachments[0].Addresses = []netip.Prefix{netip.MustParsePrefix(address + "/24")}
			_, err = r.attach(r.t.Context(), call)
			return err
		},
	}
	for way, ask := range ways {
		for _, address := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.200", "fe80::1"} {
			inRig(t, func(r *rig) {
				r.joinLAN()
				err := ask(r, podIn("shop", "a"), address)
				if (err == nil) != (address == "10.0.0.3") {
					r.t.Errorf("%s, %s: got the error %v", way, address, err)
				}
			})
		}
	}
	inRig(t, func(r *rig) {
		r.joinLAN()
		r.run(podIn("shop", "a"))
		r.refuses(r.request(podIn("shop", "b"), "red", firstNIC), "no free address")
	})
}
