// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"errors"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// withPort returns a Network with an external port on eth1. A Network with a lower ID is older.
func withPort(name string, id, vlan int32) *v1alpha1.Network {
	return &v1alpha1.Network{
		Name: name, CreationTimestamp: metav1.Unix(int64(id), 0),
		Spec: v1alpha1.NetworkSpec{ID: id, PortSecurity: "MAC", NamespaceSelector: &v1alpha1.LabelSelector{},
			External: &v1alpha1.ExternalPort{Device: "eth1", VLAN: vlan}},
	}
}

func TestOneNetworkOwnsTheDefaultDevice(t *testing.T) {
	r := newSnapshot("")
	for id, name := range []string{"old", "in-use", "no-port"} {
		o := withPort(name, int32(id+1), 0)
		o.Spec.External = &v1alpha1.ExternalPort{SharedWithNode: true}
		switch name {
		case "in-use":
			o.Status.External = &v1alpha1.ExternalLink{}
		case "no-port":
			o.Spec.External = nil
		}
		r.SetNetwork(name, o)
	}
	for _, name := range []string{"old", "in-use", "no-port"} {
		port := r.State().Networks[name].External
		list := r.NetworkProblems(name)
		if port.Enabled() != (name == "in-use") || (len(list) > 0) != (name == "old") {
			t.Errorf("Network %s has the port %+v and the problems %v", name, port, list)
		}
	}
}

func TestOneNetworkOwnsALink(t *testing.T) {
	inUse := withPort("young", 2, 100)
	inUse.Status.External = &inUse.Spec.External.ExternalLink
	r := newSnapshot("")
	for _, step := range []struct {
		what, name string
		object     *v1alpha1.Network
		refused    string
	}{
		{"a first network", "young", withPort("young", 2, 100), ""},
		{"another VLAN is free", "old", withPort("old", 1, 200), ""},
		{"the older network wins an unused link", "old", withPort("old", 1, 100), "young"},
		{"the network that uses the link keeps it", "young", inUse, "old"},
		{"a deleted network frees its link", "young", nil, ""},
	} {
		r.SetNetwork(step.name, step.object)
		for name, n := range r.State().Networks {
			list := r.NetworkProblems(name)
			if refused := name == step.refused; n.External.Enabled() == refused || refused != (len(list) == 1 && errors.Is(list[0].Is, model.ErrLinkInUse)) {
				t.Errorf("%s: Network %s has the port %+v and the problems %v", step.what, name, n.External, list)
			}
		}
	}
}

func TestInvalidExternalPorts(t *testing.T) {
	for field, change := range map[string]func(*v1alpha1.NetworkSpec){
		"spec.external.device": func(s *v1alpha1.NetworkSpec) { s.External.Device = "" },
		"spec.external.vlan":   func(s *v1alpha1.NetworkSpec) { s.External.VLAN = 4095 },
		"spec.external.nodeSelector": func(s *v1alpha1.NetworkSpec) {
			s.External.NodeSelector = &v1alpha1.LabelSelector{MatchLabels: map[string]string{"a b": "c"}}
		},
	} {
		o := withPort("red", 1, 100)
		change(&o.Spec)
		_, list := ParseNetwork(o)
		wantProblems(t, list, "Network red "+field)
	}
}
