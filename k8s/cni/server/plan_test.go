// SPDX-License-Identifier: Apache-2.0

package server

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
)

func object(labels, annotations map[string]string) *metav1.ObjectMeta {
	return &metav1.ObjectMeta{Name: "x", Labels: labels, Annotations: annotations}
}

// A recreated pod gets the same endpoint name again, and different pods get different names.
func TestEndpointNamesAreValidAndTellPodsApart(t *testing.T) {
	long := strings.Repeat("a", 253)
	seen := map[string]string{}
	for _, c := range [][2]string{
		{"web-0", "net1"}, {"web-0", "net2"}, {"web", "0.net1"}, {"web-0.net1", "net1"}, {"web-0", "Net1"}, {"web-0", "net_1"},
		{long, "net1"}, {long[:252] + "b", "net1"}, {long, "net2"},
	} {
		name := cniapi.EndpointName(c[0], c[1])
		if name != cniapi.EndpointName(c[0], c[1]) || len(name) > cniapi.MaxName {
			t.Errorf("%v: the name %s is too long, or differs between calls", c, name)
		}
		if len(validation.IsDNS1123Subdomain(name)) > 0 {
			t.Errorf("%v: %s is not an object's name", c, name)
		}
		if other, ok := seen[name]; ok {
			t.Errorf("%v and %s are both %s", c, other, name)
		}
		seen[name] = c[0] + " " + c[1]
	}
	if mac := request.MACOf(testCluster, "red", "default", "web-0.net1"); mac[0]&3 != 2 || mac == request.MACOf(testCluster, "red", "default", "web-1.net1") {
		t.Errorf("the MAC %s is not a locally administered unicast address, or another pod has it too", mac)
	}
}
