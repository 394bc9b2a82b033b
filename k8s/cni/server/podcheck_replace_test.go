// SPDX-License-Identifier: Apache-2.0

package server

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/wellknown"
)

// A pod that runs without an interface is better than a replacement that the agent refuses.
func TestPodStaysIfItsReplacementWouldBeRefused(t *testing.T) {
	networks := func(name string) (model.Network, bool) {
		return model.Network{Name: name, Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}, name == "red"
	}
	for _, x := range []struct{ key, value, want string }{
		{wellknown.NetworksAnnotation, "red", "<nil>"},
		{wellknown.NetworksAnnotation, `[{"name": "red", "ips": ["10.0.0.5"]}]`, "<nil>"},
		{wellknown.NetworksAnnotation, `[{"name": "red", "ips": ["10.9.0.5"]}]`, "outside the prefixes"},
		{wellknown.NetworksAnnotation, "red, gone", "no usable Network gone"},
		{wellknown.NetworksAnnotation, "red, red", "listed twice"},
		{wellknown.RouterAnnotation, "true", "does not let this pod be a router"},
		{wellknown.VirtualAddressesAnnotation, "rde=10.0.0.9", wellknown.VirtualAddressesAnnotation},
		{wellknown.NextHopForAnnotation, "default", wellknown.NextHopForAnnotation},
		{wellknown.GroupsAnnotation, "red=10.0.0.9", wellknown.GroupsAnnotation},
		{wellknown.KeepAddressesAnnotation, "true", "no StatefulSet"},
		{wellknown.GROAnnotation, "yes", wellknown.GROAnnotation},
	} {
		pod := &corev1.Pod{}
		pod.Annotations = map[string]string{x.key: x.value}
		wants, err := wantsOf(pod, []defect{{restart: true, network: "red"}})
		if err == nil {
			err = checkRequests(&podObjects{pod: &pod.ObjectMeta}, wants, networks)
		}
		if !strings.Contains(fmt.Sprint(err), x.want) {
			t.Errorf("%s: %s: got %v, want %q", x.key, x.value, err, x.want)
		}
	}
}
