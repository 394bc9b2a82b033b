// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller"
)

// The controller refuses a requested locator (a node's SRv6 prefix) that covers an address in use, and reports the
// reason. The node keeps its previous locator.
func TestLocatorInUseIsRefused(t *testing.T) {
	t.Parallel()
	s := server(t)
	c := s.Client(t)
	testkit.Must(t, s.TryApply(t, `
apiVersion: networking.k8s.io/v1
kind: ServiceCIDR
metadata: {name: six}
spec: {cidrs: ["fd00:96::/112"]}
---
apiVersion: v1
kind: Node
metadata: {name: pods}
spec: {podCIDR: "fd00:244::/64", podCIDRs: ["fd00:244::/64"]}
`))
	nodeObject(t, s, "n0", "", "2001:db8:ff::1")
	nodeObject(t, s, "n1", `picot.dev/locator: "2001:db8:1:1::/64"`, "2001:db8:ee::1")
	testkit.Must(t, create(c, &v1alpha1.SRv6Node{TypeMeta: typeMeta("SRv6Node"), Name: "by-hand", Spec: v1alpha1.SRv6NodeSpec{Locator: "2001:db8:1:2::/64"}}))
	startController(t, s, controller.Options{LocatorPool: "2001:db8:2::/48", Stale: time.Second})
	// uses waits until the node uses the given locator, and its requested locator is refused with the given reason. An
	// empty reason means that the request is accepted.
	uses := func(name, locator, reason string) {
		t.Helper()
		untilPlaced(t, c, name, func(o *v1alpha1.SRv6Node) bool {
			if o == nil || o.Status.Locator != locator {
				return false
			}
			x := meta.FindStatusCondition(o.Status.Conditions, v1alpha1.ConditionAccepted)
			return x != nil && (x.Status == metav1.ConditionTrue) == (reason == "") && strings.Contains(x.Message, reason)
		})
	}
	annotate := func(key, value string) {
		s.Patch(t, "/api/v1/nodes/n1", fmt.Sprintf(`{"metadata":{"annotations":{%q:%q}}}`, key, value))
	}
	edit := func(locator string) {
		s.Patch(t, "/apis/"+v1alpha1.APIVersion+"/srv6nodes/by-hand", fmt.Sprintf(`{"spec":{"locator":%q}}`, locator))
	}
	uses("n1", "2001:db8:1:1::/64", "")
	uses("by-hand", "2001:db8:1:2::/64", "")
	for locator, reason := range map[string]string{
		"2001:db8:ff::/64": "covers the address 2001:db8:ff::1 of node n0",
		"2001:db8:ee::/48": "covers the address 2001:db8:ee::1 of node n1",
		"fd00:244::/32":    "overlaps the pod CIDR fd00:244::/64",
		"fd00:96::/64":     "overlaps the service range fd00:96::/112",
		"2001:db8:1::/48":  "overlaps the locator of node",
	} {
		annotate(wellknown.LocatorAnnotation, locator)
		uses("n1", "2001:db8:1:1::/64", reason)
		edit(locator)
		uses("by-hand", "2001:db8:1:2::/64", reason)
	}
	edit("2001:db8:1:3::/64")
	uses("by-hand", "2001:db8:1:3::/64", "")
	annotate(wellknown.LocatorAnnotation, "2001:db8:1:4::/64")
	uses("n1", "2001:db8:1:4::/64", "")

	// A kubelet cannot invalidate another node's locator by reporting an address inside that locator.
	s.Patch(t, "/api/v1/nodes/n1/status", `{"status":{"addresses":[{"type":"InternalIP","address":"2001:db8:1:3::1"}]}}`)
	annotate(wellknown.NextHopAnnotation, "ff02::1")
	uses("n1", "2001:db8:1:4::/64", "not a global or link-local IPv6 address")
	s.Patch(t, "/apis/"+v1alpha1.APIVersion+"/srv6nodes/by-hand", `{"spec":{"nextHop":"2001:db8:ff::9"}}`)
	untilPlaced(t, c, "by-hand", func(o *v1alpha1.SRv6Node) bool {
		return meta.FindStatusCondition(o.Status.Conditions, v1alpha1.ConditionAccepted).ObservedGeneration == o.Generation
	})
	uses("by-hand", "2001:db8:1:3::/64", "")
}

func TestNeitherAKubeletNorAnAgentChoosesItsLocator(t *testing.T) {
	t.Parallel()
	s := server(t)
	nodeObject(t, s, "n1", "", "2001:db8:ee::1")
	s.Apply(t, "{apiVersion: picot.dev/v1alpha1, kind: SRv6Node, metadata: {name: n1}, spec: {locator: \"2001:db8:1:1::/64\"}}")
	wantErr(t, agentClient(t, s, "n1").Patch(ctx(), client.Resource{Name: v1alpha1.ResourceSRv6Nodes}, "n1", "status",
		[]byte(`{"status":{"locator":"2001:db8:53::/64"}}`), &v1alpha1.SRv6Node{}), "of its own SRv6Node")
	as := s.Config()
	as.Impersonate = rest.ImpersonationConfig{UserName: "system:node:n1", Groups: []string{"system:masters"}}
	kubelet, err := dynamic.NewForConfig(as)
	testkit.Must(t, err)
	for _, subresource := range [][]string{nil, {"status"}} {
		patch := func(key string) error {
			_, err := kubelet.Resource(corev1.SchemeGroupVersion.WithResource("nodes")).Patch(ctx(), "n1", types.MergePatchType,
				fmt.Appendf(nil, `{"metadata":{"annotations":{%q:"2001:db8:53::/64"}}}`, key), metav1.PatchOptions{}, subresource...)
			return err
		}
		wantErr(t, patch("example.org/other"), "")
		for _, key := range []string{wellknown.LocatorAnnotation, wellknown.AddressAnnotation, wellknown.UplinkAnnotation, wellknown.NextHopAnnotation} {
			wantErr(t, patch(key), "a kubelet may not")
		}
	}
}
