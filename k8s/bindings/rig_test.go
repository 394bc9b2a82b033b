// SPDX-License-Identifier: Apache-2.0

package bindings

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/history"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

// rig runs the parts of node n1's agent that read objects and write bindings. The rig's simulated API server has the
// Network red.
type rig struct {
	*apisim.Server
	t       *testing.T
	link    *apisim.Link
	api     *client.Client // the test's own client, which simulates all other writers
	static  *Static
	learned *Learned

	mu      sync.Mutex
	why     string // if set, the reason why the endpoints have no port
	dropped string // if set, the reason why the ports drop all frames
	device  string // the device name of every port; if empty, each device has the name of its endpoint
	open    bool   // whether a deleted endpoint's port is still open
	full    bool   // whether the queue for writes of learned bindings is full
	reports []string
	results []model.Result
	admit   func(patch []byte) ([]byte, error) // if set, changes or refuses the agent's patches
	lost    error                              // if set, replaces the answer to each patch that the API server has stored
}

func inRig(t *testing.T, before []apisim.Object, test func(*rig)) {
	apisim.Test(t, func(t *testing.T) {
		r := &rig{t: t, Server: apisim.New()}
		r.Put(&v1alpha1.Network{Name: "red", UID: "uid-red", Spec: v1alpha1.NetworkSpec{NamespaceSelector: &v1alpha1.LabelSelector{},
			ID: 1, Prefixes: []v1alpha1.Prefix{"10.0.0.0/24", "10.0.1.0/24"},
			PortSecurity: v1alpha1.PortSecurityNone, // some endpoints have only learned MACs
		}})
		r.Put(before...)
		r.link = r.Link()
		api, err := client.New(r.link.Config())
		testkit.Must(t, err)
		r.api, err = client.New(r.Link().Config())
		testkit.Must(t, err)
		w := writer.New[source.Object](writer.Options{API: admission{api, r}})
		from := source.New(source.Options{Client: api, Node: "n1", Feedback: r.feedback, Notices: true})
		journal := NewJournal(from, func(c history.Change) { r.report(c.Key, c.Kind, c.Holder().Endpoint.Name) })
		r.static = NewStatic(StaticOptions{Source: from, Journal: journal, Node: "n1", Port: r.port, Queue: w, Announce: func(model.Move) {},
			Closed: func(model.EndpointKey) (closed bool) {
				r.locked(func() { closed = !r.open })
				return closed
			}})
		r.learned = NewLearned(LearnedOptions{API: api, Source: from, Journal: journal, Queue: learnedQueue{w, r}, Feedback: r.feedback, Took: func(float64) { r.report("took") }})
		var group sync.WaitGroup
		t.Cleanup(group.Wait)
		group.Go(func() { from.Run(t.Context()) })
		time.Sleep(time.Second)
		r.static.Resync()
		group.Go(func() { w.Run(t.Context(), r.static, r.learned) })
		test(r)
	})
}

func (r *rig) locked(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

func (r *rig) report(words ...any) {
	r.locked(func() { r.reports = append(r.reports, strings.TrimSpace(fmt.Sprintln(words...))) })
}

// reported fails the test unless the agent has reported a problem with this text exactly "want" times.
func (r *rig) reported(text string, want int) {
	r.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(slices.DeleteFunc(slices.Clone(r.reports), func(s string) bool { return s != text })) != want {
		r.t.Errorf("want the report %q %d times, got the reports %q", text, want, r.reports)
	}
}

func (r *rig) port(k model.EndpointKey) (port, why string, settled bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.why == "" {
		return cmp.Or(r.device, k.Name), r.dropped, true
	}
	return "", r.why, r.why != "not yet"
}

func (r *rig) feedback(f model.Feedback) {
	switch f.Kind {
	case model.BindingStored:
		r.report("set", f.Key, f.Binding.Node)
	case model.BindingGone:
		r.report("gone")
	case model.ServerRestored:
		r.report("restored")
	case model.WriteDone:
		r.locked(func() { r.results = append(r.results, f.Result) })
	}
}

// learnedQueue records the priority class of each write of a learned binding. It refuses the write while rig.full is
// set.
type learnedQueue struct {
	Queue
	r *rig
}

func (q learnedQueue) Enqueue(k source.Object, c writer.Class) bool {
	q.r.report("class", c)
	return !q.r.full && q.Queue.Enqueue(k, c)
}

// admission passes the agent's patches through rig.admit.
type admission struct {
	writer.API
	r *rig
}

func (a admission) Patch(ctx context.Context, at client.Resource, name, subresource string, patch []byte, out runtime.Object) (err error) {
	a.r.locked(func() {
		if a.r.admit != nil {
			patch, err = a.r.admit(patch)
		}
	})
	if err != nil {
		return err
	}
	err = a.API.Patch(ctx, at, name, subresource, patch, out)
	a.r.locked(func() { err = cmp.Or(err, a.r.lost) })
	return err
}

func (r *rig) admitWith(f func(patch []byte) ([]byte, error)) { r.locked(func() { r.admit = f }) }

func (r *rig) patch(resource, name, patch string) {
	r.t.Helper()
	at := client.Resource{Name: resource}
	if resource == v1alpha1.ResourceNetworkEndpoints {
		at.Namespace = "default"
	}
	testkit.Must(r.t, r.api.Patch(r.t.Context(), at, name, "", []byte(patch), &v1alpha1.Network{}))
}

// want waits a second, and then checks the number of writes since the last call and the objects on the API server. The
// expected text lists each endpoint with the reasons of its conditions, and then each MAC and IP address with its
// endpoint. A "~" marks a learned binding.
func (r *rig) want(writes int, want string) {
	r.t.Helper()
	time.Sleep(time.Second)
	var got []string
	for _, e := range apisim.All[*v1alpha1.NetworkEndpoint](r.Server) {
		text := e.Name
		for _, c := range e.Status.Conditions {
			good := c.Reason == "Programmed" || c.Reason == "NoConflict"
			text += ":" + c.Reason
			if (c.Status == metav1.ConditionTrue) != (good == (c.Type == v1alpha1.ConditionReady)) ||
				c.Message == "" || (c.ObservedGeneration != e.Generation && e.DeletionTimestamp == nil) {
				r.t.Errorf("%s has the generation %d, but the condition %+v", e.Name, e.Generation, c)
			}
		}
		got = append(got, strings.TrimSuffix(text, ":NoConflict"))
	}
	add := func(o metav1.Object, key string, s v1alpha1.BindingSource, e *v1alpha1.EndpointReference) {
		got = append(got, key+map[v1alpha1.BindingSource]string{v1alpha1.SourceStatic: "=", v1alpha1.SourceLearned: "~"}[s]+e.Name)
		if refs := o.GetOwnerReferences(); len(refs) != 1 || refs[0].UID != "uid-red" {
			r.t.Errorf("%s has the owners %v", o.GetName(), refs)
		}
	}
	for _, b := range apisim.All[*v1alpha1.FDBEntry](r.Server) {
		add(b, "mac"+string(b.Spec.MAC[16:]), b.Spec.Source, b.Status.Endpoint)
	}
	for _, b := range apisim.All[*v1alpha1.Neighbor](r.Server) {
		add(b, string(b.Spec.IP)+"/mac"+string(b.Status.MAC[min(16, len(b.Status.MAC)):]), b.Spec.Source, b.Status.Endpoint)
	}
	made := 0
	for cause, cost := range r.link.TakeCosts() {
		if !slices.Contains([]string{"get", "list", "watch"}, cause.Verb) {
			made += cost.Requests
		}
	}
	if text := strings.Join(got, " "); text != want || made != writes {
		r.t.Fatalf("got  %d writes: %s\nwant %d writes: %s", made, text, writes, want)
	}
}

func mac(n byte) packet.MAC { return packet.MAC{2, 5: n} }

func pod(name string, n byte, addresses ...v1alpha1.IPAddress) *v1alpha1.NetworkEndpoint {
	return &v1alpha1.NetworkEndpoint{Namespace: "default", Name: name,
		Spec: v1alpha1.NetworkEndpointSpec{Network: "red", NodeName: "n1", Interface: name, MAC: v1alpha1.MACAddress(mac(n).String()), Addresses: addresses}}
}

// others returns an FDBEntry for MAC number 1 and a Neighbor for 10.0.0.1. Both belong to the endpoint x on the given
// node.
func others(node string, s v1alpha1.BindingSource) (*v1alpha1.FDBEntry, *v1alpha1.Neighbor) {
	meta := func(name string) metav1.ObjectMeta {
		return metav1.ObjectMeta{Name: name, Labels: map[string]string{wellknown.NetworkLabel: "red"}, OwnerReferences: []metav1.OwnerReference{{UID: "uid-red"}}}
	}
	ref := v1alpha1.EndpointReference{Namespace: "default", Name: "x", UID: "uid-x"}
	return &v1alpha1.FDBEntry{ObjectMeta: meta(model.FDBName("red", mac(1))), Spec: v1alpha1.FDBEntrySpec{Network: "red", MAC: "02:00:00:00:00:01", Source: s},
			Status: &v1alpha1.FDBEntryStatus{ManagingNode: node, Endpoint: new(ref)}},
		&v1alpha1.Neighbor{ObjectMeta: meta(model.NeighborName("red", netip.MustParseAddr("10.0.0.1"))), Spec: v1alpha1.NeighborSpec{Network: "red", IP: "10.0.0.1", Source: s},
			Status: &v1alpha1.NeighborStatus{ManagingNode: node, Endpoint: new(ref), MAC: "02:00:00:00:00:01"}}
}
