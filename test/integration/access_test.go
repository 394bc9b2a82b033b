// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
)

func out(r client.Resource) runtime.Object {
	switch r.Name {
	case v1alpha1.ResourceNetworks:
		return &v1alpha1.Network{}
	case v1alpha1.ResourceNetworkEndpoints:
		return &v1alpha1.NetworkEndpoint{}
	case v1alpha1.ResourceFDBEntries:
		return &v1alpha1.FDBEntry{}
	case v1alpha1.ResourceNeighbors:
		return &v1alpha1.Neighbor{}
	}
	return &v1alpha1.SRv6Node{}
}

// testAccess checks which writes the token of node-a's agent may make, and which the API server refuses.
func testAccess(t *testing.T, s *apitest.Server) {
	admin := s.Client(t)
	clientOf := func(account, node string) *client.Client {
		c, err := client.New(s.TokenConfig(t, account, node))
		testkit.Must(t, err)
		return c
	}
	a := clientOf("picot-agent", "node-a")
	nobody := clientOf("picot-agent", "")
	entry := func(mac, source, node string) *v1alpha1.FDBEntry {
		o := &v1alpha1.FDBEntry{TypeMeta: typeMeta("FDBEntry"), Spec: v1alpha1.FDBEntrySpec{Network: "acc", MAC: v1alpha1.MACAddress(mac), Source: v1alpha1.BindingSource(source)}}
		o.Name = "acc." + strings.ReplaceAll(mac, ":", "-")
		o.Labels = map[string]string{wellknown.NetworkLabel: "acc"}
		if node != "" {
			o.Status = &v1alpha1.FDBEntryStatus{ManagingNode: node}
		}
		return o
	}
	res := client.Resource{Name: v1alpha1.ResourceFDBEntries}
	ofB := entry("02:00:00:00:00:b1", "static", "node-b")
	learnedB := entry("02:00:00:00:00:b2", "learned", "node-b")
	migrating := func(mac, instance string) *v1alpha1.FDBEntry {
		o := entry(mac, "static", "node-b")
		o.Status.InstanceID = instance
		o.Status.Endpoint = &v1alpha1.EndpointReference{Namespace: "x", Name: "source", UID: "source"}
		return o
	}
	ofVM := migrating("02:00:00:00:00:b3", "vm")
	ofPod := migrating("02:00:00:00:00:b4", "")
	neighborB := &v1alpha1.Neighbor{TypeMeta: typeMeta("Neighbor"), ObjectMeta: label("acc.10.0.0.11", "acc"),
		Spec:   v1alpha1.NeighborSpec{Network: "acc", IP: "10.0.0.11", Source: "static"},
		Status: &v1alpha1.NeighborStatus{MAC: "02:00:00:00:00:b1", ManagingNode: "node-b"}}
	epA := endpoint(unique("ep"), "acc", "node-a", "02:00:00:00:00:aa")
	epB := endpoint(unique("ep"), "acc", "node-b", "")
	reserved := func(ip, node, name string) *v1alpha1.Neighbor {
		return &v1alpha1.Neighbor{TypeMeta: typeMeta("Neighbor"), ObjectMeta: label("acc."+ip, "acc"),
			Spec:   v1alpha1.NeighborSpec{Network: "acc", IP: v1alpha1.IPAddress(ip), Source: "static"},
			Status: &v1alpha1.NeighborStatus{ManagingNode: node, Endpoint: &v1alpha1.EndpointReference{Namespace: "default", Name: name}}}
	}
	reservedB := reserved("10.0.0.12", "node-b", "e")
	neighbors := client.Resource{Name: v1alpha1.ResourceNeighbors}
	virtualB := reserved("10.0.0.99", "node-b", "e")
	virtualB.Status.Virtual = true
	srnB := &v1alpha1.SRv6Node{TypeMeta: typeMeta("SRv6Node"), Name: "node-b", Spec: v1alpha1.SRv6NodeSpec{Locator: "2001:db8:0:b::/64"}}
	for _, o := range []runtime.Object{ofB, learnedB, ofVM, ofPod, neighborB, reservedB, virtualB, epA, epB, srnB} {
		testkit.Must(t, create(admin, o))
	}
	// Wait until the API server's own informers have loaded the policies and roles.
	testkit.Eventually(t, "the policy to be in force", func() error {
		err := create(a, entry("02:00:00:00:00:b0", "static", "node-b"))
		if err == nil {
			testkit.Must(t, admin.Delete(ctx(), res, "acc.02-00-00-00-00-b0", "", ""))
			return errNotYet
		}
		if strings.Contains(err.Error(), "writes only the bindings it manages") {
			return nil
		}
		return err
	})
	const onlyStatus = "writes only the status and the finalizer"
	const eitherPolicy = "denied request: an agent writes" // two policies refuse the write, and either may answer
	const own = "writes only the bindings it manages"
	patch := func(c *client.Client, r client.Resource, name, sub, body string) error {
		return c.Patch(ctx(), r, name, sub, []byte(body), out(r))
	}
	takeVirtual := func(namespace, virtual string) error {
		return patch(a, neighbors, virtualB.Name, "", `{"status":{"managingNode":"node-a","virtual":`+virtual+
			`,"mac":"02:00:00:00:00:a1","endpoint":{"namespace":"`+namespace+`","name":"x","uid":"u"}}}`)
	}
	mine := entry("02:00:00:00:00:a1", "static", "node-a")
	// attached returns an endpoint like those that an agent creates for the CNI plugin.
	attached := func(node string, change func(*v1alpha1.NetworkEndpoint)) *v1alpha1.NetworkEndpoint {
		e := endpoint(unique("pod"), "acc", node, "")
		e.Spec.Interface = "v-pod"
		e.Labels = map[string]string{"picot.dev/attachment": "x"}
		e.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: "pod", UID: "1"}}
		change(e)
		return e
	}
	asIs := func(*v1alpha1.NetworkEndpoint) {}
	podA, podB := attached("node-a", asIs), attached("node-b", asIs)
	testkit.Must(t, create(admin, podB))
	const onlyPods = "only the endpoints of pods that its CNI plugin attaches"
	for _, x := range []struct {
		name    string
		do      func() error
		refusal string
	}{
		{"creates its own binding", func() error { return create(a, mine) }, ""},
		{"creates another's", func() error { return create(a, entry("02:00:00:00:00:a2", "static", "node-b")) }, own},
		{"creates a binding without a node", func() error { return create(a, entry("02:00:00:00:00:a3", "static", "")) }, own},
		{"changes its own binding", func() error { return patch(a, res, mine.Name, "", `{"status":{"segment":2}}`) }, ""},
		{"gives its own binding to another node", func() error {
			return patch(a, res, mine.Name, "", `{"status":{"managingNode":"node-b","endpoint":{"namespace":"x","name":"y","uid":"z"}}}`)
		}, own},
		{"changes another's", func() error { return patch(a, res, ofB.Name, "", `{"status":{"segment":2}}`) }, own},
		{"deletes another node's binding", func() error { return a.Delete(ctx(), res, ofB.Name, "", "") }, "deletes only the bindings that it manages"},
		{"takes over a learned binding", func() error { return patch(a, res, learnedB.Name, "", `{"status":{"managingNode":"node-a"}}`) }, ""},
		{"takes a static binding", func() error { return patch(a, res, ofB.Name, "", `{"status":{"managingNode":"node-a"}}`) }, "keeps its managingNode"},
		{"takes a static binding for an endpoint it invented", func() error {
			return patch(a, res, ofB.Name, "", `{"status":{"managingNode":"node-a","endpoint":{"namespace":"x","name":"y","uid":"invented"}}}`)
		}, "does not take over a static binding"},
		{"takes a static Neighbor for an endpoint it invented", func() error {
			return patch(a, client.Resource{Name: v1alpha1.ResourceNeighbors}, neighborB.Name, "", `{"status":{"managingNode":"node-a","endpoint":{"namespace":"x","name":"y","uid":"invented"}}}`)
		}, "does not take over a static binding"},
		{"reserves an address", func() error { return create(a, reserved("10.0.0.13", "node-a", "e")) }, ""},
		{"reserves an address for another node", func() error { return create(a, reserved("10.0.0.14", "node-b", "e")) }, own},
		{"releases its reservation", func() error { return a.Delete(ctx(), neighbors, "acc.10.0.0.13", "", "") }, ""},
		{"releases another's reservation", func() error { return a.Delete(ctx(), neighbors, reservedB.Name, "", "") }, "deletes only the bindings that it manages"},
		{"claims another's reservation for another endpoint", func() error {
			return patch(a, neighbors, reservedB.Name, "", `{"status":{"managingNode":"node-a","mac":"02:00:00:00:00:a1","endpoint":{"namespace":"default","name":"x","uid":"u"}}}`)
		}, "does not take over a static binding"},
		{"claims another's reservation for its endpoint", func() error {
			return patch(a, neighbors, reservedB.Name, "", `{"status":{"managingNode":"node-a","mac":"02:00:00:00:00:a1","endpoint":{"namespace":"default","name":"e","uid":"u"}}}`)
		}, ""},
		{"takes a virtual address into another namespace", func() error { return takeVirtual("other", "true") }, "does not take over a static binding"},
		{"takes a virtual address as an ordinary one", func() error { return takeVirtual("default", "null") }, "does not take over a static binding"},
		{"takes a virtual address", func() error { return takeVirtual("default", "true") }, ""},
		{"takes a VM's binding into another namespace", func() error {
			return patch(a, res, ofVM.Name, "", `{"status":{"managingNode":"node-a","endpoint":{"namespace":"y","name":"target","uid":"target"}}}`)
		}, "does not take over a static binding"},
		{"takes a VM's binding for another VM", func() error {
			return patch(a, res, ofVM.Name, "", `{"status":{"managingNode":"node-a","instanceID":"other","endpoint":{"namespace":"x","name":"target","uid":"target"}}}`)
		}, "does not take over a static binding"},
		{"takes a pod's binding as if it were a VM's", func() error {
			return patch(a, res, ofPod.Name, "", `{"status":{"managingNode":"node-a","instanceID":"vm","endpoint":{"namespace":"x","name":"target","uid":"target"}}}`)
		}, "does not take over a static binding"},
		{"takes a VM's binding in a migration", func() error {
			return patch(a, res, ofVM.Name, "", `{"status":{"managingNode":"node-a","endpoint":{"namespace":"x","name":"target","uid":"target"}}}`)
		}, ""},
		{"deletes its own binding", func() error { return a.Delete(ctx(), res, mine.Name, "", "") }, ""},
		{"its endpoint", func() error {
			return patch(a, resource(epA), epA.Name, "", `{"metadata":{"finalizers":["picot.dev/bindings"]}}`)
		}, ""},
		{"makes its endpoint a pod's", func() error {
			return patch(a, resource(epA), epA.Name, "", `{"metadata":{"labels":{"picot.dev/attachment":"x"}}}`)
		}, onlyStatus},
		{"its endpoint's addresses", func() error { return patch(a, resource(epA), epA.Name, "", `{"spec":{"addresses":["10.0.0.9"]}}`) }, onlyStatus},
		{"its endpoint's podLabels", func() error { return patch(a, resource(epA), epA.Name, "", `{"spec":{"podLabels":{"app":"router"}}}`) }, onlyStatus},
		{"its endpoint's interface", func() error { return patch(a, resource(epA), epA.Name, "", `{"spec":{"interface":"eth9"}}`) }, "denied request"},
		{"its endpoint's labels", func() error { return patch(a, resource(epA), epA.Name, "", `{"metadata":{"labels":{"x":"y"}}}`) }, eitherPolicy},
		{"its endpoint's other finalizers", func() error {
			return patch(a, resource(epA), epA.Name, "", `{"metadata":{"finalizers":["picot.dev/bindings","x.dev/y"]}}`)
		}, eitherPolicy},
		{"its endpoint's finalizer, off", func() error { return patch(a, resource(epA), epA.Name, "", `{"metadata":{"finalizers":null}}`) }, ""},
		{"its endpoint's status", func() error { return patch(a, resource(epA), epA.Name, "status", `{"status":{"port":"1"}}`) }, ""},
		{"another's endpoint", func() error {
			return patch(a, resource(epB), epB.Name, "", `{"metadata":{"finalizers":["picot.dev/bindings"]}}`)
		}, "writes only its own endpoints"},
		{"the status of another node's endpoint", func() error { return patch(a, resource(epB), epB.Name, "status", `{"status":{"port":"1"}}`) }, "writes only its own endpoints"},
		{"creates a pod's endpoint", func() error { return create(a, podA) }, ""},
		{"creates an endpoint on another node", func() error { return create(a, attached("node-b", asIs)) }, "writes only its own endpoints"},
		{"creates an endpoint without an attachment", func() error {
			return create(a, attached("node-a", func(e *v1alpha1.NetworkEndpoint) { e.Labels = nil }))
		}, onlyPods},
		{"creates an endpoint without a pod", func() error {
			return create(a, attached("node-a", func(e *v1alpha1.NetworkEndpoint) { e.OwnerReferences = nil }))
		}, onlyPods},
		{"deletes a pod's endpoint", func() error { return a.Delete(ctx(), resource(podA), podA.Name, "", "") }, ""},
		{"deletes an endpoint on another node", func() error { return a.Delete(ctx(), resource(podB), podB.Name, "", "") }, "writes only its own endpoints"},
		{"deletes an endpoint that a user made", func() error { return a.Delete(ctx(), resource(epA), epA.Name, "", "") }, onlyPods},
		{"another's SRv6Node", func() error { return patch(a, resource(srnB), srnB.Name, "", `{"spec":{"nextHop":"fe80::1"}}`) }, "forbidden"},
		{"a Network", func() error { return create(a, network(unique("net"), 55)) }, "forbidden"},
		{"a token without a node", func() error { return create(nobody, entry("02:00:00:00:00:a4", "static", "node-a")) }, "names no node"},
		{"a token without a node, of no node", func() error { return create(nobody, entry("02:00:00:00:00:a5", "static", "")) }, "names no node"},
	} {
		t.Run(x.name, func(t *testing.T) { wantErr(t, x.do(), x.refusal) })
	}
}

type notYet struct{}

func (notYet) Error() string { return "the request was accepted" }

var errNotYet error = notYet{}
