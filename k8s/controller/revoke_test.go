// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apisim"
)

// machines is a simulated cluster with a controller, whose agents renew their Leases with or without a Node.
type machines struct {
	t       *testing.T
	server  *apisim.Server
	link    *apisim.Link
	options Options
	replica *Replica
	stop    func()
	agents  []string
}

// withMachines runs a test in simulated time, once the Nodes n1, n2 and n3 have their SRv6Nodes.
func withMachines(t *testing.T, pool string, test func(m *machines)) {
	apisim.Test(t, func(t *testing.T) {
		m := &machines{t: t, server: apisim.New(), options: testOptions(), agents: []string{"n1", "n2", "n3"}}
		m.link = m.server.Link()
		m.options.LocatorPool = pool
		m.start()
		defer func() { m.stop() }()
		m.register(m.agents...)
		m.wait(time.Minute)
		m.want("n1", "n2", "n3")
		test(m)
	})
}

const (
	largePool = "2001:db8::/48"
	poolOf4   = "2001:db8::/62"
)

func (m *machines) start() { m.replica, m.stop = startReplica(m.t, m.link, m.options) }

// withoutController calls f between the terms of two replicas.
func (m *machines) withoutController(f func()) {
	m.stop()
	f()
	m.start()
}

func (m *machines) wait(d time.Duration) {
	for range d / time.Second {
		if time.Now().Second()%5 == 0 {
			for _, name := range m.agents {
				m.server.Put(&coordinationv1.Lease{Namespace: v1alpha1.NodesNamespace, Name: name})
			}
		}
		time.Sleep(time.Second)
	}
}

func (m *machines) register(names ...string) {
	for _, name := range names {
		m.server.Put(&corev1.Node{Name: name})
	}
}

func (m *machines) annotate(name, locator string) {
	o := &corev1.Node{Name: name, Annotations: map[string]string{wellknown.LocatorAnnotation: locator}}
	for _, old := range apisim.All[*corev1.Node](m.server) {
		if old.Name == name {
			o.UID = old.UID
		}
	}
	m.server.Put(o)
}

func (m *machines) deleteNodes(names ...string) {
	for _, name := range names {
		m.server.Delete(&corev1.Node{Name: name})
	}
}

// get returns a copy of an SRv6Node, which is empty if there is none.
func (m *machines) get(name string) *v1alpha1.SRv6Node {
	for _, o := range apisim.All[*v1alpha1.SRv6Node](m.server) {
		if o.Name == name {
			return o.DeepCopy()
		}
	}
	return &v1alpha1.SRv6Node{}
}

// want checks which SRv6Nodes exist.
func (m *machines) want(names ...string) {
	m.t.Helper()
	var got []string
	for _, o := range apisim.All[*v1alpha1.SRv6Node](m.server) {
		got = append(got, o.Name)
	}
	if !slices.Equal(got, names) {
		m.t.Fatalf("got the SRv6Nodes %v, want %v", got, names)
	}
}

// wantNoDeletion checks that the controller has never deleted an SRv6Node.
func (m *machines) wantNoDeletion() {
	m.t.Helper()
	if n := m.link.TakeCosts()[apisim.Cause{Verb: "delete", Resource: v1alpha1.ResourceSRv6Nodes}].Requests; n > 0 {
		m.t.Errorf("the controller sent %d deletions of SRv6Nodes", n)
	}
}

// restore replaces an SRv6Node with a copy that has a new UID, as a backup tool does.
func (m *machines) restore(name string, withStatus bool) {
	o := m.get(name)
	m.server.Delete(o)
	o.UID = ""
	if !withStatus {
		o.Status = v1alpha1.SRv6NodeStatus{}
	}
	m.server.Put(o)
}

func TestSRv6NodeIsDeletedWithItsNode(t *testing.T) {
	deleteSRv6Node := func(m *machines) { m.server.Delete(m.get("n2")) }
	for name, steps := range map[string]func(*machines){
		"only the Node": func(m *machines) { m.deleteNodes("n2") },
		"the SRv6Node an hour earlier": func(m *machines) {
			deleteSRv6Node(m)
			m.wait(time.Hour)
			m.deleteNodes("n2")
		},
		"while the SRv6Node is created again": func(m *machines) {
			m.link.Set(apisim.Faults{Delay: 200 * time.Millisecond})
			deleteSRv6Node(m)
			time.Sleep(100 * time.Millisecond)
			m.deleteNodes("n2")
		},
		"after the Node has returned": func(m *machines) {
			m.deleteNodes("n2")
			m.wait(time.Minute)
			m.register("n2")
			m.wait(time.Minute)
			m.want("n1", "n2", "n3")
			m.deleteNodes("n2")
		},
		"after a restore": func(m *machines) {
			m.withoutController(func() { m.restore("n2", true) })
			m.wait(time.Minute)
			m.withoutController(func() { m.deleteNodes("n2") })
		},
		"while no controller runs": func(m *machines) { m.withoutController(func() { m.deleteNodes("n2") }) },
		"whatever the messages of its conditions say": func(m *machines) {
			m.withoutController(func() {
				o := m.get("n2")
				for i := range o.Status.Conditions {
					o.Status.Conditions[i].Message = "other words"
				}
				m.server.Put(o)
				m.deleteNodes("n2")
			})
		},
		"just before the controller ends": func(m *machines) {
			m.deleteNodes("n2")
			m.wait(time.Second)
			m.withoutController(func() {})
		},
		"while no agent renews its Lease": func(m *machines) {
			m.agents = nil
			m.wait(time.Minute)
			m.deleteNodes("n2")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withMachines(t, largePool, func(m *machines) {
				steps(m)
				m.wait(8 * time.Second)
				m.want("n1", "n3")
				m.wait(3 * time.Minute)
				m.want("n1", "n3")
			})
		})
	}
}

func TestSRv6NodeOfTheLastNodeIsDeletedToo(t *testing.T) {
	withMachines(t, largePool, func(m *machines) {
		m.deleteNodes("n1", "n2")
		m.wait(8 * time.Second)
		m.want("n3")
		m.deleteNodes("n3")
		m.wait(8 * time.Second)
		m.want()
	})
}

func TestNodeThatWasNotRemovedKeepsItsSRv6Node(t *testing.T) {
	testkit.SkipInCore(t, "simulated hours")
	returnOneByOne := func(m *machines) {
		for _, name := range m.agents {
			m.wait(5 * time.Minute)
			m.register(name)
			m.withoutController(func() {})
		}
	}
	restored := func(withStatus bool) func(*machines) {
		return func(m *machines) {
			m.withoutController(func() {
				m.deleteNodes("n2")
				m.restore("n2", withStatus)
			})
			m.wait(time.Hour)
			if uid := m.get("n2").Status.RegisteredUID; uid != "" {
				m.t.Errorf("the Node is missing, but status.registeredUID is %q", uid)
			}
			m.register("n2")
		}
	}
	for name, steps := range map[string]func(*machines){
		"unreachable": func(m *machines) {
			m.agents = []string{"n1", "n3"}
			m.wait(2 * time.Hour)
		},
		"written by hand": func(m *machines) {
			o := m.get("n2")
			o.Labels = nil
			m.server.Put(o)
			m.deleteNodes("n2")
		},
		"replaced with a new UID": func(m *machines) {
			m.deleteNodes("n2")
			m.wait(2 * time.Second)
			m.register("n2")
		},
		"restored before its Node":                  restored(false),
		"restored before its Node, with the status": restored(true),
		"all Nodes are missing for a while": func(m *machines) {
			m.deleteNodes(m.agents...)
			returnOneByOne(m)
		},
		"all Nodes are missing when the controller starts": func(m *machines) {
			m.withoutController(func() { m.deleteNodes(m.agents...) })
			returnOneByOne(m)
		},
		"etcd is restored": func(m *machines) {
			restore := m.server.Backup()
			m.deleteNodes("n2")
			m.wait(time.Second)
			restore()
		},
		"the watch lags behind": func(m *machines) {
			m.deleteNodes("n2")
			m.wait(time.Second)
			m.link.Set(apisim.Faults{WatchLag: time.Minute})
			m.register("n2")
		},
		"the watch of Nodes fails": func(m *machines) {
			m.withoutController(func() { m.link.Set(apisim.Faults{BrokenWatches: "nodes"}) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			withMachines(t, largePool, func(m *machines) {
				steps(m)
				m.wait(3 * time.Minute)
				m.want("n1", "n2", "n3")
				m.wantNoDeletion()
			})
		})
	}
}

// wantWithoutNode checks which SRv6Nodes the controller reports for their missing Node.
func (m *machines) wantWithoutNode(names ...string) {
	m.t.Helper()
	var got []string
	for _, f := range m.replica.Findings().WithCode(finding.SRv6NodeWithoutNode) {
		got = append(got, f.Object.Name)
	}
	if !slices.Equal(got, names) {
		m.t.Fatalf("the SRv6Nodes %v are reported, want %v", got, names)
	}
}

func TestEachSRv6NodeWithoutANodeIsReported(t *testing.T) {
	for name, steps := range map[string]func(*machines){
		"restored after its revocation": func(m *machines) {
			backup := m.get("n2")
			m.deleteNodes("n2")
			for range 8 {
				m.wait(time.Second)
				m.wantWithoutNode() // an ordinary deletion causes no Event
			}
			m.want("n1", "n3")
			backup.UID = ""
			m.server.Put(backup)
			m.wait(2 * time.Second)
			m.wantWithoutNode("n2")
			m.withoutController(func() {})
			m.wait(time.Minute)
			m.wantWithoutNode("n2")
			m.server.Delete(m.get("n2"))
		},
		"all Nodes are missing": func(m *machines) {
			m.deleteNodes(m.agents...)
			m.wait(2 * time.Second)
			m.wantWithoutNode(m.agents...)
			m.register(m.agents...)
		},
		"its deletion waits for a finalizer": func(m *machines) {
			o := m.get("n2")
			o.Finalizers = []string{"example.com/keep"}
			m.server.Put(o)
			m.deleteNodes("n2")
			m.wait(time.Minute)
			m.wantWithoutNode("n2")
			m.register("n2")
		},
		"written by hand": func(m *machines) {
			o := m.get("n2")
			o.Labels = nil
			m.server.Put(o)
			m.deleteNodes("n2")
		},
		"the Nodes cannot be read": func(m *machines) {
			m.withoutController(func() { m.link.Set(apisim.Faults{BrokenWatches: "nodes"}) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			withMachines(t, largePool, func(m *machines) {
				steps(m)
				m.wait(20 * time.Second)
				m.wantWithoutNode()
			})
		})
	}
}

// The cache lacks a Node, and the API server does not confirm that.
func TestNoSRv6NodeIsDeletedWithoutAnAnswerAboutItsNode(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		server := apisim.New()
		o := &v1alpha1.SRv6Node{Name: "n2", Labels: map[string]string{wellknown.ManagedByLabel: wellknown.ManagedByPicot}}
		server.Put(o)
		n := nodesWithRefusals(t, server, func(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, "/nodes") })
		n.setSRv6Node(o, false)
		n.watching = [numWatches]bool{true, true, true}
		n.deleted["n2"] = time.Now().Add(-time.Minute)
		err := n.revoke(t.Context(), "n2")
		if left := len(apisim.All[*v1alpha1.SRv6Node](server)); err == nil || left != 1 {
			t.Errorf("got the error %v and %d SRv6Nodes, want an error and the SRv6Node", err, left)
		}
	})
}

// No agent probes a node without an SRv6Node, so none can confirm that it is down.
func TestEndpointOfADeletedNodeKeepsItsAddressUntilItsPodIsGone(t *testing.T) {
	withMachines(t, largePool, func(m *machines) {
		pod := webPod("shop", "n1")
		e := webEndpoint("shop", "own")
		e.Finalizers = []string{v1alpha1.EndpointFinalizer}
		e.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue}}
		m.server.Put(pod, e, neighborOf(e))
		m.deleteNodes("n1")
		m.agents = []string{"n2", "n3"}
		m.wait(10 * time.Minute)
		m.want("n2", "n3")
		endpoints := apisim.All[*v1alpha1.NetworkEndpoint](m.server)
		if len(endpoints) != 1 || !endpoints[0].Status.NodeDown() || len(apisim.All[*v1alpha1.Neighbor](m.server)) != 1 {
			m.t.Fatalf("got the endpoints %+v, want one that is not ready, with its Neighbor", endpoints)
		}
		m.server.Delete(pod)
		m.wait(2 * time.Minute)
		if left := apisim.All[*v1alpha1.Neighbor](m.server); len(left) > 0 {
			m.t.Errorf("the pod is gone, but its address is not free: %+v", left[0])
		}
	})
}
