// SPDX-License-Identifier: Apache-2.0

package request

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/wellknown"
)

func TestAnnotationOfVirtualAddresses(t *testing.T) {
	lookUp := func(name string) (model.Network, bool) {
		return model.Network{Name: name, Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24"), netip.MustParsePrefix("fd00::/64")},
			Gateway: model.Gateway{Addresses: []netip.Addr{netip.MustParseAddr("10.0.0.1")}}}, name == "red" || name == "blue"
	}
	for text, want := range map[string]string{
		"": "[] <nil>",
		"red=10.0.0.9, blue=10.0.0.8,red=FD00::9, red=10.0.0.9": "[10.0.0.9 fd00::9] <nil>",
		"10.0.0.9":            "write it like",
		"red=10.0.0.9/24":     "write it like",
		"rde=10.0.0.9":        `Network "rde" does not exist`,
		"red=10.0.1.9":        "outside the prefixes",
		"red=fe80::ff:fe00:b": "outside the prefixes",
		"red=10.0.0.1":        "the gateway's address",
		"red=fd00::1,red=fd00::2,red=fd00::3,red=fd00::4,red=fd00::5": "at most 4",
	} {
		got := fmt.Sprintln(VirtualAddresses(&metav1.ObjectMeta{Annotations: map[string]string{wellknown.VirtualAddressesAnnotation: text}}, "red", lookUp))
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}
