// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
)

func TestOnlyGuestsAutoconfigureIPv6ByDefault(t *testing.T) {
	type pairs = map[string]string
	vm := []metav1.OwnerReference{{APIVersion: "kubevirt.io/v1", Kind: request.KindInstance, Name: "db.prod", Controller: new(true)}}
	for name, c := range map[string]struct {
		pod      metav1.ObjectMeta
		tap      bool
		hostname string
		on       bool
	}{
		"a plain pod":       {pod: metav1.ObjectMeta{Name: "web-0"}, hostname: "web-0"},
		"a pod that asks":   {pod: metav1.ObjectMeta{Name: "web-0", Annotations: pairs{wellknown.AutoconfigureIPv6Annotation: "true"}}, hostname: "web-0", on: true},
		"a pod with a tap":  {pod: metav1.ObjectMeta{Name: "Guest"}, tap: true, hostname: "guest", on: true},
		"a VM":              {pod: metav1.ObjectMeta{Name: "virt-launcher-db-x7", OwnerReferences: vm}, hostname: "db", on: true},
		"a VM's host name":  {pod: metav1.ObjectMeta{OwnerReferences: vm, Labels: pairs{hostnameLabel: "primary"}}, hostname: "primary", on: true},
		"a VM that refuses": {pod: metav1.ObjectMeta{OwnerReferences: vm, Annotations: pairs{wellknown.AutoconfigureIPv6Annotation: "false"}}, hostname: "db"},
		"a long name":       {pod: metav1.ObjectMeta{Name: strings.Repeat("a", 62) + "-b"}, hostname: strings.Repeat("a", 62)},
		"an invalid name":   {pod: metav1.ObjectMeta{Name: "a_b"}},
	} {
		var spec v1alpha1.NetworkEndpointSpec
		describeGuest(&spec, &cniapi.Attachment{Guest: c.tap}, &c.pod)
		if spec.Hostname != c.hostname || spec.AutoconfigureIPv6 != c.on {
			t.Errorf("%s: got %q and %t, want %q and %t", name, spec.Hostname, spec.AutoconfigureIPv6, c.hostname, c.on)
		}
	}
}

func TestEndpointGetsOnlyValidRoutes(t *testing.T) {
	prefix, addr := netip.MustParsePrefix, netip.MustParseAddr
	var spec v1alpha1.NetworkEndpointSpec
	describeGuest(&spec, &cniapi.Attachment{
		Routes:     []cniapi.Route{{Dst: prefix("10.9.0.0/16"), GW: addr("10.0.0.9")}, {Dst: prefix("224.0.0.0/4")}},
		IPAMRoutes: []cniapi.Route{{Dst: prefix("10.8.0.1/16"), GW: addr("0.0.0.0")}},
	}, &metav1.ObjectMeta{})
	if want := []v1alpha1.GuestRoute{{To: "10.9.0.0/16", Via: "10.0.0.9"}, {To: "10.8.0.0/16"}}; !slices.Equal(spec.Routes, want) {
		t.Errorf("got %v, want %v", spec.Routes, want)
	}
}
