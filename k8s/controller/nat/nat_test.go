// SPDX-License-Identifier: Apache-2.0

package nat

import (
	"errors"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// red returns a Network with three addresses for routers. The fields of the YAML text replace those of its spec.
func red(t *testing.T, edit string) network {
	t.Helper()
	o := &v1alpha1.Network{Name: "red", UID: "1"}
	const spec = `{prefixes: [10.0.0.0/24], gateway: {addresses: [10.0.0.1]}, nat: {addresses: [10.0.0.2, 10.0.0.3, 10.0.0.4]}}`
	testkit.Must(t, yaml.UnmarshalStrict([]byte(spec), &o.Spec), yaml.UnmarshalStrict([]byte("{"+edit+"}"), &o.Spec))
	n := parseNetwork(o)
	if n.invalid != "" {
		t.Fatal(n.invalid)
	}
	return n
}

func TestRoutersRestartOnlyForSettingsThatTheirPodsKeep(t *testing.T) {
	before := red(t, "").want.builtFor
	for edit, restart := range map[string]bool{
		"mtu: 1400":                              true,
		"gateway: {addresses: [10.0.0.254]}":     true,
		"prefixes: [10.0.0.0/23]":                true,
		"nat: {addresses: [10.0.0.2, 10.0.0.5]}": true,

		"mtu: 1500, bandwidth: {egress: 1G}":                                                false,
		"nat: {addresses: [10.0.0.4, 10.0.0.3, 10.0.0.2]}":                                  false,
		"routes: [{to: 10.9.0.0/16, via: [10.0.0.9]}]":                                      false,
		"prefixes: [10.0.1.0/24, 10.0.0.0/24], gateway: {addresses: [10.0.1.1, 10.0.0.1]}":  false,
		`prefixes: [10.0.0.0/24, "fd00::/64"], gateway: {addresses: [10.0.0.1, "fd00::1"]}`: false,
	} {
		if after := red(t, edit).want.builtFor; (after != before) != restart {
			t.Errorf("%s: built for %q and then for %q, want a restart: %t", edit, before, after, restart)
		}
	}
}

func TestFamilyWithOneAddressLeavesNoStandby(t *testing.T) {
	got := red(t, `prefixes: [10.0.0.0/24, "fd00::/64"], gateway: {addresses: [10.0.0.1, "fd00::1"]}, nat: {addresses: [10.0.0.2, "fd00::2", 10.0.0.3]}`).want
	if got.replicas != 1 || got.nextHopFor != "0.0.0.0/0,::/0" {
		t.Errorf("got %+v, want one next hop for both default routes", got)
	}
}

// twoRouters returns the state of a Network whose two routers are ready on node a, while node b is free.
func twoRouters(t *testing.T) *state {
	n := red(t, "")
	s := &state{
		now: time.Now(), networks: []network{n}, template: &corev1.PodTemplate{}, published: true,
		nodes: nodesOf([]*corev1.Node{{Name: "a"}, {Name: "b"}}), endpoints: func(string) []*v1alpha1.NetworkEndpoint { return nil },
	}
	set := n.replicaSet(nil, n.want, s.template)
	p := &corev1.Pod{
		Labels: n.labels(), CreationTimestamp: metav1.NewTime(s.now), OwnerReferences: []metav1.OwnerReference{{UID: set.UID, Controller: new(true)}},
		Spec:   corev1.PodSpec{NodeName: "a"},
		Status: corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}},
	}
	s.setObjects([]*appsv1.ReplicaSet{set}, nil, []*corev1.Pod{p, p.DeepCopy()}, nil)
	return s
}

func TestBudgetProtectsTheLastRouterOnlyWhileAnotherCanStart(t *testing.T) {
	withSecondNode := func(spec corev1.NodeSpec) nodes { return nodesOf([]*corev1.Node{{Name: "a"}, {Name: "b", Spec: spec}}) }
	holds := func(s *state, namespace string) {
		e := &v1alpha1.NetworkEndpoint{Namespace: namespace}
		e.Spec = v1alpha1.NetworkEndpointSpec{NodeName: "c", Addresses: []v1alpha1.IPAddress{"10.0.0.3", "10.0.0.4"}}
		s.endpoints = func(string) []*v1alpha1.NetworkEndpoint { return []*v1alpha1.NetworkEndpoint{e} }
	}
	for _, c := range []struct {
		name           string
		standbyReady   bool
		change         func(s *state, standby *corev1.Pod)
		maxUnavailable int32
	}{
		{"both are ready", true, func(*state, *corev1.Pod) {}, 1},
		{"the replacement starts during a drain", false, func(s *state, p *corev1.Pod) {
			s.nodes.open = []string{"b"}
			p.Spec.NodeName = "b"
		}, 1},
		{"the evicted router still has an address", false, func(s *state, _ *corev1.Pod) { holds(s, "picot-nat") }, 1},
		{"the other node is cordoned", true, func(s *state, _ *corev1.Pod) { s.nodes = withSecondNode(corev1.NodeSpec{Unschedulable: true}) }, 2},
		{"the other node is tainted", true, func(s *state, _ *corev1.Pod) {
			s.nodes = withSecondNode(corev1.NodeSpec{Taints: []corev1.Taint{{Effect: corev1.TaintEffectNoSchedule}}})
		}, 2},
		{"the standby is unschedulable", false, func(_ *state, p *corev1.Pod) {
			p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonUnschedulable}}
		}, 2},
		{"a tenant has the free addresses", false, func(s *state, _ *corev1.Pod) { holds(s, "shop") }, 2},
		{"a failed node has the free addresses", false, func(s *state, _ *corev1.Pod) {
			holds(s, "picot-nat")
			s.nodes.failed["c"] = true
		}, 2},
		{"the standby hangs for an unknown reason", false, func(s *state, _ *corev1.Pod) { s.now = s.now.Add(time.Hour) }, 2},
	} {
		s := twoRouters(t)
		standby := s.pods["red"][1]
		if !c.standbyReady {
			standby.Status.Conditions = nil
		}
		c.change(s, standby)
		if got := s.plan().writes[0].object.(*policyv1.PodDisruptionBudget).Spec.MaxUnavailable.IntVal; got != c.maxUnavailable {
			t.Errorf("%s: maxUnavailable is %d, want %d", c.name, got, c.maxUnavailable)
		}
		if got := s.condition(&s.networks[0], false, false); got.Status != metav1.ConditionTrue {
			t.Errorf("%s: one router is ready, but the condition is %+v", c.name, got)
		}
	}
}

func TestInvalidNetworkKeepsItsRoutersAndFollowsTheTemplate(t *testing.T) {
	s := twoRouters(t)
	had := s.networks[0].want
	o := s.networks[0].DeepCopy()
	o.Spec.Gateway = nil
	s.networks[0] = parseNetwork(o)
	s.template = &corev1.PodTemplate{Template: corev1.PodTemplateSpec{Spec: corev1.PodSpec{ServiceAccountName: "new"}}}

	w := s.plan().writes[0]
	if set := w.object.(*appsv1.ReplicaSet); w.verb != update || settingsOf(set) != had || set.Spec.Template.Spec.ServiceAccountName != "new" {
		t.Errorf("got a request to %s %v", w.verb, set)
	}
	if c := s.condition(&s.networks[0], false, false); c.Reason != "Invalid" {
		t.Errorf("the condition is %+v", c)
	}
	s.setObjects(nil, nil, nil, nil)
	if writes := s.plan().writes; len(writes) > 0 {
		t.Errorf("an invalid Network gets new objects: %v", writes)
	}
}

func TestListThatIsTooLongBlocksEverything(t *testing.T) {
	var prefixes []netip.Prefix
	for a := netip.MustParseAddr("2001:db8:1111:2222:3333:4444:5555:1000"); len(prefixes) < 25_000; a = a.Next() {
		prefixes = append(prefixes, netip.PrefixFrom(a, 128))
	}
	if got := addressList(slices.Clone(prefixes[:20_000]), nil); got == allAddresses || len(got) >= 1<<20 {
		t.Errorf("a list that fits has %d bytes", len(got))
	}
	if got := addressList(prefixes, nil); got != allAddresses {
		t.Errorf("a list that is too long has %d bytes", len(got))
	}
}

func TestFailedRequestIsNotRepeatedInEveryPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a attempts
		requests := 0
		for range 300 {
			err := a.try(task{}, func() error {
				requests++
				return errors.New("refused")
			})
			if !a.endPass() || err == nil {
				t.Fatal("the failure was forgotten")
			}
			time.Sleep(batchDelay)
		}
		if requests < 5 || requests > 15 {
			t.Errorf("sent %d requests in a minute", requests)
		}
	})
}
