// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/clusterwide"
	"picot.dev/picot/k8s/controller"
	"picot.dev/picot/k8s/lease"
)

// stale is the age at which a Lease counts as stale in these tests. This time spans many renewals, so that no node
// seems dead on an overloaded machine. If all renewals stall, the controller considers itself disconnected before it
// declares any node dead.
const stale = 3 * time.Second

// fleet is a group of simulated nodes that renew their Leases, with a controller that checks them.
type fleet struct {
	t     *testing.T
	s     *apitest.Server
	c     *client.Client
	names []string

	mu     sync.Mutex
	silent map[string]bool
	// Each node lists the nodes that it cannot hear in an annotation of its Lease. notes maps a node's name to a text
	// that replaces this list.
	notes map[string]string
}

// startFleet creates the nodes and starts renewing their Leases.
func startFleet(t *testing.T, s *apitest.Server, prefix string, count int, withNodes bool) *fleet {
	t.Helper()
	f := &fleet{t: t, s: s, c: s.Client(t), silent: map[string]bool{}}
	for i := range count {
		name := fmt.Sprintf("%s-%d", prefix, i)
		f.names = append(f.names, name)
		if withNodes {
			_ = s.TryApply(t, "apiVersion: v1\nkind: Node\nmetadata: {name: "+name+"}\n")
		}
		testkit.Must(t, create(f.c, &v1alpha1.SRv6Node{TypeMeta: typeMeta("SRv6Node"), Name: name,
			Spec: v1alpha1.SRv6NodeSpec{Locator: fmt.Sprintf("2001:db8:%x:%x::/64", serial.Add(1), i)}}))
	}
	run, stop := context.WithCancel(ctx())
	var done sync.WaitGroup
	done.Go(func() { f.renew(run) })
	t.Cleanup(func() {
		stop()
		done.Wait()
		f.disband()
	})
	return f
}

// disband removes the nodes from the cluster. Otherwise the next subtest would count them as nodes that have stopped
// renewing their Leases.
func (f *fleet) disband() {
	for _, name := range f.names {
		testkit.Must(f.t, f.c.Delete(ctx(), client.Resource{Name: v1alpha1.ResourceSRv6Nodes}, name, "", ""))
		_ = leases(f.t, f.s).Delete().Namespace("picot-nodes").Resource("leases").Name(name).Do(ctx()).Error()
	}
}

// renew renews the Leases of all nodes except those in f.silent. Each Lease lists the silent nodes in an annotation.
func (f *fleet) renew(ctx context.Context) {
	api := leases(f.t, f.s)
	for beat := 0; ctx.Err() == nil; beat++ {
		// Renew all Leases at once. In turn, a slow API server would let one become stale while others are renewed.
		var round sync.WaitGroup
		for _, name := range f.names {
			f.mu.Lock()
			silent := f.silent[name]
			notes := map[string]string{lease.SilentAnnotation: "", lease.AnsweringAnnotation: ""}
			notes[cmp.Or(f.notes[name], lease.SilentAnnotation)] = strings.Join(slices.Sorted(maps.Keys(f.silent)), ",")
			f.mu.Unlock()
			if silent {
				continue
			}
			annotations, _ := json.Marshal(notes)
			patch := fmt.Sprintf(`{"metadata":{"annotations":%s},"spec":{"renewTime":"2026-01-01T00:%02d:%02d.000000Z"}}`, annotations, beat/60%60, beat%60)
			round.Go(func() {
				err := api.Patch(types.MergePatchType).Namespace("picot-nodes").Resource("leases").Name(name).Body([]byte(patch)).Do(ctx).Error()
				if err != nil {
					l := &coordinationv1.Lease{Name: name}
					_ = api.Post().Namespace("picot-nodes").Resource("leases").Body(l).Do(ctx).Error()
				}
			})
		}
		round.Wait()
		select {
		case <-ctx.Done():
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func (f *fleet) silence(names ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.silent)
	for _, n := range names {
		f.silent[n] = true
	}
}

// lead runs a replica of the controller until the test ends or stop is called.
func (f *fleet) lead(s clusterwide.Settings) (stop func()) {
	f.t.Helper()
	return startController(f.t, f.s, controller.Options{Settings: s}).end
}

// testLog returns a logger that writes to the test's output.
func testLog(t *testing.T) *slog.Logger { return slog.New(slog.NewTextHandler(t.Output(), nil)) }

// alive waits until the Alive condition of each named node has the given status.
func (f *fleet) alive(status metav1.ConditionStatus, names ...string) {
	f.t.Helper()
	for _, name := range names {
		testkit.Eventually(f.t, fmt.Sprintf("Alive %s of %s", status, name), func() error {
			if got := f.condition(name); got != status {
				return fmt.Errorf("%q", got)
			}
			return nil
		})
	}
}

func (f *fleet) condition(name string) metav1.ConditionStatus {
	f.t.Helper()
	var n v1alpha1.SRv6Node
	testkit.Must(f.t, f.c.Get(ctx(), client.Resource{Name: v1alpha1.ResourceSRv6Nodes}, name, &n))
	if c := meta.FindStatusCondition(n.Status.Conditions, v1alpha1.ConditionAlive); c != nil {
		return c.Status
	}
	return ""
}

// nodeBindings holds the names of the objects that settle creates for a node.
type nodeBindings struct {
	node, network     string
	learned, neighbor string // the names of the learned FDBEntry and Neighbor
	static, byHand    string
	endpoint          string
}

// settle creates one binding of each type for a node, and an endpoint with a finalizer.
func (f *fleet) settle(node, net string) nodeBindings {
	f.t.Helper()
	b := nodeBindings{node: node, network: net, endpoint: unique("ep")}
	e := endpoint(b.endpoint, net, node, "")
	e.Finalizers = []string{v1alpha1.EndpointFinalizer}
	testkit.Must(f.t, create(f.c, e))
	ref := &v1alpha1.EndpointReference{Namespace: "default", Name: b.endpoint, UID: string(e.UID)}
	b.learned = f.fdb(net, node, v1alpha1.SourceLearned, ref)
	b.static = f.fdb(net, node, v1alpha1.SourceStatic, ref)
	b.byHand = f.fdb(net, node, v1alpha1.SourceStatic, nil)
	ip := fmt.Sprintf("10.9.%d.%d", serial.Add(1)/250%250, serial.Add(1)%250+1)
	b.neighbor = net + "." + ip
	testkit.Must(f.t, create(f.c, &v1alpha1.Neighbor{TypeMeta: typeMeta("Neighbor"),
		Name: b.neighbor, Labels: map[string]string{wellknown.NetworkLabel: net},
		Spec:   v1alpha1.NeighborSpec{Network: v1alpha1.NetworkName(net), IP: v1alpha1.IPAddress(ip), Source: v1alpha1.SourceLearned},
		Status: &v1alpha1.NeighborStatus{ManagingNode: node, MAC: "02:00:00:00:00:01", Endpoint: ref}}))
	return b
}

func (f *fleet) fdb(net, node string, source v1alpha1.BindingSource, ref *v1alpha1.EndpointReference) string {
	f.t.Helper()
	var m [6]byte
	copy(m[:], []byte{2, 9, 0, 0, byte(serial.Load() >> 8), byte(serial.Add(1))})
	name := model.FDBName(net, m)
	testkit.Must(f.t, create(f.c, &v1alpha1.FDBEntry{TypeMeta: typeMeta("FDBEntry"),
		Name: name, Labels: map[string]string{wellknown.NetworkLabel: net},
		Spec: v1alpha1.FDBEntrySpec{Network: v1alpha1.NetworkName(net), MAC: v1alpha1.MACAddress(
			fmt.Sprintf("%02x:%02x:%02x:%02x:%02x:%02x", m[0], m[1], m[2], m[3], m[4], m[5])), Source: source},
		Status: &v1alpha1.FDBEntryStatus{ManagingNode: node, Endpoint: ref}}))
	return name
}

// has returns one letter for each object of the node that still exists. The letters are l (learned FDBEntry), n
// (Neighbor), s (static binding), h (binding that an operator wrote by hand), f (the endpoint's finalizer) and L
// (Lease).
func (f *fleet) has(b nodeBindings) (out string) {
	f.t.Helper()
	there := func(mark, resource, name string) {
		var o interface {
			metav1.Object
		}
		var err error
		switch resource {
		case v1alpha1.ResourceFDBEntries:
			x := &v1alpha1.FDBEntry{}
			o, err = x, f.c.Get(ctx(), client.Resource{Name: resource}, name, x)
		default:
			x := &v1alpha1.Neighbor{}
			o, err = x, f.c.Get(ctx(), client.Resource{Name: resource}, name, x)
		}
		if err == nil && o.GetName() != "" {
			out += mark
		}
	}
	there("l", v1alpha1.ResourceFDBEntries, b.learned)
	there("n", v1alpha1.ResourceNeighbors, b.neighbor)
	there("s", v1alpha1.ResourceFDBEntries, b.static)
	there("h", v1alpha1.ResourceFDBEntries, b.byHand)
	var e v1alpha1.NetworkEndpoint
	if err := f.c.Get(ctx(), client.Resource{Name: v1alpha1.ResourceNetworkEndpoints, Namespace: "default"}, b.endpoint, &e); !apierrors.IsNotFound(err) {
		testkit.Must(f.t, err)
	}
	if len(e.Finalizers) > 0 {
		out += "f"
	}
	if leases(f.t, f.s).Get().Namespace("picot-nodes").Resource("leases").Name(b.node).Do(ctx()).Error() == nil {
		out += "L"
	}
	return out
}

func (f *fleet) untilHas(b nodeBindings, want string) {
	f.t.Helper()
	testkit.Eventually(f.t, "the remaining objects of "+b.node, func() error {
		if got := f.has(b); got != want {
			return fmt.Errorf("%q, want %q", got, want)
		}
		return nil
	})
}

// still fails the test if a node's objects or its Alive condition change. The check lasts longer than a Lease takes to
// become stale.
func (f *fleet) still(b nodeBindings, want string, status metav1.ConditionStatus) {
	f.t.Helper()
	for end := time.Now().Add(stale * 3 / 2); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if got := f.has(b); got != want {
			f.t.Fatalf("%s has the objects %q, want %q to remain", b.node, got, want)
		}
		if got := f.condition(b.node); got != status {
			f.t.Fatalf("Alive of %s is %q, want it to remain %q", b.node, got, status)
		}
	}
}

// The controller detects dead nodes and deletes their objects, using only information from the API server.
func TestNodes(t *testing.T) {
	t.Parallel()
	s := server(t)
	net := unique("net")
	testkit.Must(t, create(s.Client(t), network(net, serial.Add(1), "10.9.0.0/16")))

	t.Run("gone", func(t *testing.T) {
		f := startFleet(t, s, "gone", 6, true)
		b := make([]nodeBindings, len(f.names))
		for i, n := range f.names {
			b[i] = f.settle(n, net)
		}
		f.lead(clusterwide.Settings{Stale: stale})
		f.alive(metav1.ConditionTrue, f.names...)
		t.Run("silent", func(t *testing.T) {
			f.silence(f.names[1])
			f.alive(metav1.ConditionFalse, f.names[1])
			f.still(b[1], "lnshfL", metav1.ConditionFalse)
			f.silence()
			f.alive(metav1.ConditionTrue, f.names[1])
		})
		t.Run("half of all silent", func(t *testing.T) {
			f.silence(f.names[1], f.names[2], f.names[3])
			f.alive(metav1.ConditionFalse, f.names[1:4]...)
			f.still(b[3], "lnshfL", metav1.ConditionFalse)
			f.silence()
			f.alive(metav1.ConditionTrue, f.names...)
		})
		t.Run("out of service", func(t *testing.T) {
			f.taint(f.names[2], `[{"key":"node.kubernetes.io/out-of-service","effect":"NoExecute"}]`)
			f.silence(f.names[2])
			f.alive(metav1.ConditionFalse, f.names[2])
			f.untilHas(b[2], "shfL")
			f.taint(f.names[2], `null`)
			f.silence()
			f.alive(metav1.ConditionTrue, f.names[2]) // this node renews its Lease again
			f.still(b[2], "shfL", metav1.ConditionTrue)
		})
		t.Run("Node deleted", func(t *testing.T) {
			s.Delete(t, "/api/v1/nodes/"+f.names[4])
			f.still(b[4], "lnshfL", metav1.ConditionTrue) // this node's agent still runs
			f.silence(f.names[4])
			f.untilHas(b[4], "shfL")
			f.alive(metav1.ConditionFalse, f.names[4])
			f.untilGoneWithEndpoint(b[4])
		})
		for _, i := range []int{0, 1, 3, 5} {
			if got := f.has(b[i]); got != "lnshfL" {
				t.Errorf("the healthy node %s has only the objects %q, want all", f.names[i], got)
			}
		}
	})
	t.Run("silent for long", func(t *testing.T) {
		f := startFleet(t, s, "long", 4, true)
		b := f.settle(f.names[1], net)
		end := f.lead(clusterwide.Settings{Stale: stale, Forget: time.Hour})
		f.alive(metav1.ConditionTrue, f.names...)
		f.silence(f.names[1])
		f.alive(metav1.ConditionFalse, f.names[1])
		f.still(b, "lnshfL", metav1.ConditionFalse)
		end() // stop this replica; the next replica must measure the node's silence from its own start
		f.lead(clusterwide.Settings{Stale: stale, Forget: stale * 2})
		f.untilHas(b, "shfL")
		f.silence()
		f.alive(metav1.ConditionTrue, f.names[1])
	})
	t.Run("endpoint deleted on a dead node", testSuccessorOfADeadNode(s, net))
	t.Run("without Node objects", testWithoutNodeObjects(s, net))
	t.Run("named by bindings alone", func(t *testing.T) {
		f := startFleet(t, s, "named", 2, true)
		b := f.settle("long-forgotten", net)
		f.lead(clusterwide.Settings{Stale: stale})
		f.untilHas(b, "shf")
		f.untilGoneWithEndpoint(b)
	})
}

// untilGoneWithEndpoint deletes the endpoint of a removed node, and waits until only the operator's binding remains.
func (f *fleet) untilGoneWithEndpoint(b nodeBindings) {
	f.t.Helper()
	testkit.Must(f.t, f.c.Delete(ctx(), client.Resource{Name: v1alpha1.ResourceNetworkEndpoints, Namespace: "default"}, b.endpoint, "", ""))
	f.untilHas(b, "h")
}

// testSuccessorOfADeadNode recreates a pod of a dead node on another node, while the dead node's Node object still
// exists. The new pod must get the name, the MAC and the address of the old NetworkEndpoint. While a node is alive,
// only that node's agent may finish the deletion of an endpoint on the node.
func testSuccessorOfADeadNode(s *apitest.Server, net string) func(t *testing.T) {
	return func(t *testing.T) {
		f := startFleet(t, s, "off", 4, true)
		b, other := f.settle(f.names[1], net), f.settle(f.names[1], net)
		f.lead(clusterwide.Settings{Stale: stale})
		f.alive(metav1.ConditionTrue, f.names...)
		endpoints := client.Resource{Name: v1alpha1.ResourceNetworkEndpoints, Namespace: "default"}
		testkit.Must(t, f.c.Delete(ctx(), endpoints, b.endpoint, "", ""))
		f.still(b, "lnshfL", metav1.ConditionTrue)
		f.silence(f.names[1])
		testkit.Eventually(t, "the name to be free", func() error {
			e := endpoint(b.endpoint, net, f.names[2], "")
			return create(f.c, e)
		})
		if got := f.has(b); got != "hL" {
			t.Errorf("the dead node has the objects %q, want only the hand-made binding and its Lease", got)
		}
		f.still(other, "lnshfL", metav1.ConditionFalse)
	}
}

// testWithoutNodeObjects checks that a silent node keeps its objects in a cluster that has no Node objects at all.
// There, a missing Node does not mean that the node was removed.
func testWithoutNodeObjects(s *apitest.Server, net string) func(t *testing.T) {
	return func(t *testing.T) {
		f := startFleet(t, s, "bare", 4, false)
		b := f.settle(f.names[1], net)
		f.lead(clusterwide.Settings{Stale: stale})
		f.alive(metav1.ConditionTrue, f.names...)
		f.silence(f.names[1])
		f.alive(metav1.ConditionFalse, f.names[1])
		f.still(b, "lnshfL", metav1.ConditionFalse)
	}
}

func (f *fleet) taint(node, taints string) {
	f.t.Helper()
	f.s.Patch(f.t, "/api/v1/nodes/"+node, `{"spec":{"taints":`+taints+`}}`)
}
