// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"fmt"
	"slices"
	"testing"

	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// colliding returns two names whose first hash gives the same segment (the number that identifies an endpoint's
// frames). The function seed returns the input of the hash for a name.
func colliding(seed func(name string) string) (a, b string) {
	seen := map[uint32]string{}
	for i := 0; ; i++ {
		b = fmt.Sprint("p", i)
		segment := hashedSegment(seed(b), 0)
		a = seen[segment]
		if a != "" {
			return a, b
		}
		seen[segment] = b
	}
}

// podEndpoint returns the endpoint of a pod on node n1. The pod had the label app=old when it started.
func podEndpoint(name string, stored uint32) *v1alpha1.NetworkEndpoint {
	return &v1alpha1.NetworkEndpoint{
		Namespace: "default", Name: name, UID: types.UID("uid-" + name), Labels: map[string]string{cniapi.Label: "id"},
		Spec:   v1alpha1.NetworkEndpointSpec{Network: "red", NodeName: "n1", MAC: "02:00:00:00:00:01", PodLabels: map[string]string{"app": "old"}},
		Status: v1alpha1.NetworkEndpointStatus{Segment: v1alpha1.Segment(stored)},
	}
}

func podKey(name string) model.EndpointKey {
	return model.EndpointKey{Namespace: "default", Name: name}
}

func TestSegmentIsUniqueConstantAndNotReused(t *testing.T) {
	a, b := colliding(func(name string) string { return "id/default/" + name })
	first := hashedSegment("id/default/"+a, 0)
	second := hashedSegment("id/default/"+b, 1)
	type step func(*Resolver)
	set := func(name string, stored uint32) step {
		return func(r *Resolver) { r.SetEndpoint(podKey(name), podEndpoint(name, stored)) }
	}
	deleteA := func(r *Resolver) { r.SetEndpoint(podKey(a), nil) }
	remember := func(name string, segment uint32) step {
		e := model.Endpoint{EndpointKey: podKey(name), UID: "uid-" + name, Segment: segment, Interface: cniapi.DeviceName("id", name)}
		return func(r *Resolver) {
			r.Remember(model.State{Endpoints: map[model.EndpointKey]model.Endpoint{e.EndpointKey: e}})
		}
	}
	recreateB := func(r *Resolver) {
		o := podEndpoint(b, 0)
		o.UID = "new"
		o.Spec.Interface = cniapi.DeviceName("id", b)
		if _, running := r.Endpoint(podKey(b)); running {
			r.Keep(podKey(b), podEndpoint(b, 0), "")
			r.SetEndpoint(podKey(b), nil)
		}
		r.Keep(podKey(b), o, "")
		r.SetEndpoint(podKey(b), o)
	}
	for name, c := range map[string]struct {
		steps []step
		want  [2]uint32
	}{
		"the second endpoint takes another segment":      {[]step{set(a, 0), set(b, 0)}, [2]uint32{first, second}},
		"the second keeps it after the first is deleted": {[]step{set(a, 0), set(b, 0), deleteA, set(b, 0)}, [2]uint32{0, second}},
		"a recreated endpoint keeps its segment":         {[]step{set(b, 9), recreateB}, [2]uint32{0, 9}},
		"a deleted one is not reused":                    {[]step{set(a, 0), deleteA, set(b, 0)}, [2]uint32{0, second}},
		"a segment is not reused after a restart":        {[]step{remember(a, first), set(b, 0)}, [2]uint32{0, second}},
		"the checkpoint restores it":                     {[]step{remember(b, 9), set(b, 0)}, [2]uint32{0, 9}},
		"the checkpoint has an earlier UID":              {[]step{remember(b, 9), recreateB}, [2]uint32{0, 9}},
		"a stored one is listed later":                   {[]step{set(b, 0), set(a, first)}, [2]uint32{first, second}},
		"the other agent stored it":                      {[]step{set(a, 0), set(a, 9), set(b, 0)}, [2]uint32{9, second}},
		"the status is edited":                           {[]step{set(a, 0), set(a, first), set(a, 9)}, [2]uint32{first, 0}},
		"two have stored the same":                       {[]step{set(a, first), set(b, first)}, [2]uint32{first, second}},
		"an invalid one is stored":                       {[]step{set(a, v1alpha1.MaxSegment+1)}, [2]uint32{first, 0}},
	} {
		r := New("n1", bindingMap{})
		for _, do := range c.steps {
			do(r)
		}
		x, _ := r.Endpoint(podKey(a))
		y, _ := r.Endpoint(podKey(b))
		if got := [2]uint32{x.Segment, y.Segment}; got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestRetiredSegmentsAreBounded(t *testing.T) {
	s := segments{holders: map[uint32]*endpointRow{}}
	s.retire(&model.Endpoint{Segment: 1})
	s.give(&endpointRow{}, 1, true)
	for i := range uint32(2 * maxRetired) {
		s.retire(&model.Endpoint{Segment: 2 + i})
	}
	if len(s.holders) != maxRetired+1 || s.holders[1] == nil {
		t.Errorf("%d segments are taken, and the one in use has the holder %v", len(s.holders), s.holders[1])
	}
}

func TestNodesAgreeOnTheSegmentsOfManifests(t *testing.T) {
	nameA, nameB := colliding(func(name string) string { return fmt.Sprint("default/", name, "/red/", model.Endpoint{}.MAC) })
	a := endpoint(nameA, "red", "n1", 0)
	b := endpoint(nameB, "red", "n1", 0)
	resolve := func(s *Standalone, endpoints ...model.Endpoint) []uint32 {
		state, _ := s.Resolve(Candidates{Networks: []model.Network{network("red", 1)}, Endpoints: endpoints})
		return []uint32{state.Endpoints[a.EndpointKey].Segment, state.Endpoints[b.EndpointKey].Segment}
	}
	var running, restarted Standalone
	alone := resolve(&running, a)[0]
	both := resolve(&running, a, b)
	if other := resolve(&restarted, b, a); !slices.Equal(both, other) || both[0] == both[1] || both[1] == alone || slices.Contains(both, 0) {
		t.Errorf("first %d, then %v; another node has %v", alone, both, other)
	}
}

func TestPodHasItsLatestKnownLabels(t *testing.T) {
	k, s := podKey("a"), newSnapshot("n1")
	s.SetNetwork("red", &v1alpha1.Network{Name: "red", Spec: v1alpha1.NetworkSpec{ID: 1, NamespaceSelector: &v1alpha1.LabelSelector{}}})
	set := func() { s.SetEndpoint(k, podEndpoint("a", 9)) }
	entry := func(segment uint32, p model.Profile) func() {
		b := model.Binding{Static: true, Node: "n1", Endpoint: model.EndpointRef{EndpointKey: k, UID: "uid-a"}, Segment: segment, Profile: p}
		return func() { s.SetBinding(model.MACKey("red", mac(1)), b) }
	}
	for _, c := range []struct {
		name string
		do   func()
		want model.Profile // the expected labels; empty if the endpoint must not be in effect
	}{
		{"at its start", set, "app=old;"},
		{"an entry with another segment", entry(7, ""), "app=old;"},
		{"the entry of the previous agent", entry(9, "app=stored;"), "app=stored;"},
		{"a later pod of the same name", func() { s.SetPodProfile(k, "other", "app=other;") }, "app=stored;"},
		{"the Pod", func() { s.SetPodProfile(k, "id", "app=new;") }, "app=new;"},
		{"the entry lags", entry(9, "app=stored;"), "app=new;"},
		{"the status is written", set, "app=new;"},
		{"too many labels", func() { s.SetPodProfile(k, "id", "") }, ""},
		{"fewer again", func() { s.SetPodProfile(k, "id", ";") }, ";"},
	} {
		c.do()
		if e, ok := s.State().Endpoints[k]; e.Profile != c.want || ok != c.want.Known() || ok != (len(s.EndpointProblems(k)) == 0) {
			t.Errorf("%s: profile %q, in effect %t, problems %v; want %q", c.name, e.Profile, ok, s.EndpointProblems(k), c.want)
		}
	}
}

func TestNewPodInheritsNeitherLabelsNorSegmentFromItsNamesake(t *testing.T) {
	key := podKey("web")
	earlier := model.Endpoint{EndpointKey: key, UID: "earlier", Segment: 9, Profile: "app=admin;"}
	s := resolverWithRed()
	s.Remember(model.State{Endpoints: map[model.EndpointKey]model.Endpoint{key: earlier}})
	s.SetEndpoint(key, podEndpoint("web", 0))
	e, _ := s.Endpoint(key)
	// Segments are unique only on one node.
	b := model.Binding{Static: true, Node: "n2", Endpoint: earlier.EndpointRef, Segment: e.Segment, Profile: earlier.Profile}
	s.SetBinding(model.MACKey("red", e.MAC), b)
	if e, _ := s.Endpoint(key); e.Segment == earlier.Segment || e.Profile == earlier.Profile {
		t.Errorf("the new pod has the segment %d and the labels %q", e.Segment, e.Profile)
	}
}
