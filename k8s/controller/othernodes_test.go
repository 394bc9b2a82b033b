// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"log/slog"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apisim"
)

func TestLocatorTakesNothingOfAnotherNode(t *testing.T) {
	p := newAllocator(Locators{}, slog.New(slog.DiscardHandler))
	p.hosts["owner"] = host{podCIDR: prefix("2001:db8:1::/48")}
	// The owner's edit of its locator was refused, so it still uses the accepted one.
	stored := map[string]srv6Node{"owner": {nodeSpec: nodeSpec{accepted: prefix("2001:db8:2::/64"), refused: true}}}
	for _, locator := range []string{"2001:db8:1:ff::/64", "2001:db8:2::/64"} {
		for _, name := range []string{"owner", "other"} {
			if why := p.conflict(name, prefix(locator), stored); (why == "") != (name == "owner") {
				t.Errorf("%s asks for %s: got the conflict %q", name, locator, why)
			}
		}
	}
}

func TestOnlyOneTaintPutsANodeOutOfService(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		n := idleTerm(t, apisim.New()).nodes
		for key, want := range map[string]bool{corev1.TaintNodeOutOfService: true, corev1.TaintNodeUnschedulable: false} {
			n.setNode(&corev1.Node{Name: "n1", Spec: corev1.NodeSpec{Taints: []corev1.Taint{{Key: key}}}}, false)
			if n.exists["n1"] != want {
				t.Errorf("with the taint %s, the node is out of service: %t", key, !want)
			}
		}
	})
}

func TestPodsOfEachNodeWithoutAnAgentAreReported(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		server := apisim.New()
		for _, pod := range []*corev1.Pod{webPod("shop", "n1"), webPod("bank", "n2"), webPod("served", "n3")} {
			pod.Annotations = map[string]string{wellknown.NetworksAnnotation: "red"}
			server.Put(pod)
		}
		s := idleTerm(t, server).agentless
		s.nodes = func() []string { return []string{"n1", "n2"} }
		s.run(testkit.Within(t, time.Minute))
		if got := s.findings(); len(got) != 2 {
			t.Errorf("got %v, want the pods of n1 and n2", got)
		}
	})
}
