// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"log/slog"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/resolve"
)

func TestAttachmentFollowsTheNode(t *testing.T) {
	const (
		address = wellknown.AddressAnnotation
		uplink  = wellknown.UplinkAnnotation
		nextHop = wellknown.NextHopAnnotation
	)
	current := attachment{"10.7.0.1", "eth7", "fe80::7"}
	for name, c := range map[string]struct {
		internal, external string
		key, value         string // the key and value of an annotation on the Node
		current, want      attachment
		problem            string
	}{
		"the first InternalIP of each family":          {internal: "fe80::1,fd00::1,fd00::2,10.0.0.1,10.0.0.2", external: "192.0.2.1", want: attachment{addresses: "fd00::1,10.0.0.1"}},
		"an ExternalIP only if there is no InternalIP": {external: "192.0.2.1", want: attachment{addresses: "192.0.2.1"}},
		"a Node without addresses":                     {current: attachment{addresses: "10.7.0.1"}, want: attachment{addresses: "10.7.0.1"}},
		"annotations were removed":                     {internal: "10.0.0.1", current: current, want: attachment{addresses: "10.0.0.1"}},
		"annotated addresses":                          {internal: "10.0.0.1", key: address, value: "10.9.0.1, FD00:9::1,10.9.0.1", want: attachment{addresses: "10.9.0.1,fd00:9::1"}},
		"annotated uplinks":                            {key: uplink, value: "eth0, ens*,10.0.0.0/8,fd00::/64", want: attachment{uplink: "eth0,ens*,10.0.0.0/8,fd00::/64"}},
		"link-local next hop":                          {key: nextHop, value: "fe80::1", want: attachment{nextHop: "fe80::1"}},
		"invalid address": {internal: "10.0.0.1", key: address, value: "10.9.0.1/24", current: current,
			want: attachment{addresses: "10.7.0.1"}, problem: "without prefix lengths"},
		"invalid address of a new node": {internal: "10.0.0.1", key: address, value: "fe80::1", want: attachment{addresses: "10.0.0.1"}, problem: address},
		"invalid uplink":                {key: uplink, value: "10.0.0.0/33", current: attachment{uplink: "eth7"}, want: attachment{uplink: "eth7"}, problem: uplink},
		"invalid pattern":               {key: uplink, value: "eth[0", problem: uplink},
		"next hop with a zone":          {key: nextHop, value: "fe80::1%eth0", current: attachment{nextHop: "fe80::7"}, want: attachment{nextHop: "fe80::7"}, problem: "without a zone"},
	} {
		t.Run(name, func(t *testing.T) {
			o := corev1.Node{Annotations: map[string]string{c.key: c.value}}
			for kind, list := range map[corev1.NodeAddressType]string{corev1.NodeInternalIP: c.internal, corev1.NodeExternalIP: c.external} {
				for _, text := range items(list) {
					o.Status.Addresses = append(o.Status.Addresses, corev1.NodeAddress{Type: kind, Address: text})
				}
			}
			p := newAllocator(Locators{}, slog.New(slog.DiscardHandler))
			p.setHost(trimNode(&o), false)
			h := p.hosts[""]
			got, err := h.attachment(c.current)
			if got != c.want || (err != nil) != (c.problem != "") || (err != nil && !strings.Contains(err.Error(), c.problem)) {
				t.Errorf("got %+v and the error %v, want %+v and %q", got, err, c.want, c.problem)
			}
		})
	}
}

// No annotation of a Node may result in an SRv6Node that the agents reject, or that the controller rewrites endlessly.
func FuzzAnnotationsGiveAValidSRv6Node(f *testing.F) {
	f.Add("10.0.0.1, fd00::1", "eth*,10.0.0.0/8", "fe80::1")
	f.Fuzz(func(t *testing.T, addresses, uplink, nextHop string) {
		h := host{annotated: attachment{addresses: addresses, uplink: uplink, nextHop: nextHop}}
		a, _ := h.attachment(attachment{})
		o := v1alpha1.SRv6Node{Name: "n", Spec: a.spec(prefix("2001:db8::/64"))}
		if _, problems := resolve.ParseNode(&o); len(problems) > 0 || attachmentOf(&o.Spec) != a {
			t.Errorf("%+v becomes %+v with the problems %v", a, o.Spec, problems)
		}
	})
}

func TestNodeOfAKubeletGetsItsSRv6NodeOnlyWithAnAddress(t *testing.T) {
	p := newAllocator(Locators{Pool: prefix("2001:db8:1::/48")}, slog.New(slog.DiscardHandler))
	var o corev1.Node
	o.Status.NodeInfo.KubeletVersion = "v1.33.0"
	for _, a := range []corev1.NodeAddress{{Type: corev1.NodeHostName, Address: "n"}, {Type: corev1.NodeInternalIP, Address: "192.0.2.1"}} {
		o.Status.Addresses = append(o.Status.Addresses, a)
		changed := p.setHost(trimNode(&o), false)
		if got := written(t, p.decide("", nil)); !changed || (got != "") != (a.Type == corev1.NodeInternalIP) {
			t.Errorf("with the addresses %v the Node gets the locator %q", o.Status.Addresses, got)
		}
	}
}
