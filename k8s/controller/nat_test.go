// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apisim"
)

func networkWithNAT() *v1alpha1.Network {
	return &v1alpha1.Network{Name: "red", Spec: v1alpha1.NetworkSpec{
		NamespaceSelector: &v1alpha1.LabelSelector{},
		Prefixes:          []v1alpha1.Prefix{"10.0.0.0/24", "10.0.1.0/24"},
		Gateway:           &v1alpha1.Gateway{Addresses: []v1alpha1.IPAddress{"10.0.0.1"}},
		NAT:               &v1alpha1.NAT{Addresses: []v1alpha1.IPAddress{"10.0.0.2", "10.0.0.3"}},
	}}
}

func joinedEndpoint(namespace string, address v1alpha1.IPAddress) *v1alpha1.NetworkEndpoint {
	e := &v1alpha1.NetworkEndpoint{Namespace: namespace, Name: "pod"}
	e.Spec = v1alpha1.NetworkEndpointSpec{Network: "red", NodeName: "n1", Addresses: []v1alpha1.IPAddress{address}}
	e.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue}}
	return e
}

// settledNetwork runs a controller for a while, and returns the only Network.
func settledNetwork(t *testing.T, server *apisim.Server, nat bool) *v1alpha1.Network {
	o := testOptions()
	o.NAT = nat
	_, stop := startReplica(t, server.Link(), o)
	defer stop()
	time.Sleep(15 * time.Second)
	return apisim.All[*v1alpha1.Network](server)[0].DeepCopy()
}

func TestRoutersAreNoMembersWhileTheSettingIsOn(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		server := apisim.New()
		server.Put(networkWithNAT(), joinedEndpoint(wellknown.NATNamespace, "10.0.0.2"))
		want := func(nat bool, prefixes ...string) {
			t.Helper()
			n := settledNetwork(t, server, nat)
			inUse := meta.FindStatusCondition(n.Status.Conditions, v1alpha1.ConditionInUse)
			held := len(prefixes) > 0
			if (inUse.Status == metav1.ConditionTrue) != held || (len(n.Finalizers) > 0) != held || !slices.Equal(n.Status.PrefixesInUse, prefixes) {
				t.Errorf("setting %t: got %+v, the prefixes %v and the finalizers %v", nat, inUse, n.Status.PrefixesInUse, n.Finalizers)
			}
			if nat && strings.Contains(inUse.Message, wellknown.NATNamespace) {
				t.Errorf("the condition names the routers: %s", inUse.Message)
			}
			if free := n.Status.Pools[0].Free; free != 2*254-3 {
				t.Errorf("setting %t: %d addresses are free, want all but those of the gateway and the routers", nat, free)
			}
		}
		want(false, "10.0.0.0/24")
		want(true)
		server.Put(joinedEndpoint("shop", "10.0.1.9"))
		want(true, "10.0.1.0/24")
	})
}

func TestControllerWritesNATReadyOnlyWithoutTheSetting(t *testing.T) {
	for _, c := range []struct {
		setting, field bool
		want           string
	}{
		{true, true, "True FromPicotNAT"},
		{true, false, "True FromPicotNAT"},
		{false, true, "False NotInstalled"},
		{false, false, ""},
	} {
		apisim.Test(t, func(t *testing.T) {
			n := networkWithNAT()
			n.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionNATReady, Status: metav1.ConditionTrue, Reason: "FromPicotNAT"}}
			if !c.field {
				n.Spec.NAT = nil
			}
			server := apisim.New()
			server.Put(n)
			n = settledNetwork(t, server, c.setting)
			got := ""
			if x := meta.FindStatusCondition(n.Status.Conditions, v1alpha1.ConditionNATReady); x != nil {
				got = fmt.Sprint(x.Status, " ", x.Reason)
			}
			if got != c.want || n.Status.ID == 0 {
				t.Errorf("%+v: got the status %+v", c, n.Status)
			}
		})
	}
}

func TestRoutersGetADefinitionWhateverTheNetworkAsksFor(t *testing.T) {
	for _, c := range []struct {
		nat      bool
		generate v1alpha1.AttachmentDefinitions
		others   int
		want     string
	}{
		{true, "", 1, "[picot-nat] false"},
		{true, v1alpha1.AttachmentDefinitionsNone, maxDefinitions + 1, "[picot-nat] false"},
		{true, v1alpha1.AttachmentDefinitionsGenerate, 1, "[picot-nat shop-0] false"},
		{true, v1alpha1.AttachmentDefinitionsGenerate, maxDefinitions + 1, "[picot-nat] true"},
		{false, "", 1, "[] false"},
	} {
		k := newLabelChecks(nil)
		add := func(name string) { k.set(name, labels.Set{corev1.LabelMetadataName: name}) }
		add(wellknown.NATNamespace)
		for i := range c.others {
			add(fmt.Sprint("shop-", i))
		}
		n := networkWithNAT()
		n.Spec.AttachmentDefinitions = c.generate
		if got := fmt.Sprint(definitionNamespaces(k, n, c.nat)); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
