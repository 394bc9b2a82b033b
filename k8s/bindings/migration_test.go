// SPDX-License-Identifier: Apache-2.0

package bindings

import (
	"errors"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/source"
)

// launcher returns the endpoint of a VM's launcher pod. The VM has MAC number 1 and the address 10.0.0.1.
func launcher(name string) *v1alpha1.NetworkEndpoint {
	e := pod(name, 1, "10.0.0.1")
	e.Labels = map[string]string{cniapi.Label: name}
	e.Spec.InstanceID = "vm"
	return e
}

// elsewhere returns the FDBEntry and the Neighbor that the VM of [launcher] has while the VM runs on another node.
func elsewhere() (*v1alpha1.FDBEntry, *v1alpha1.Neighbor) {
	entry, neighbor := others("n2", v1alpha1.SourceStatic)
	entry.Status.InstanceID = "vm"
	neighbor.Status.InstanceID = "vm"
	return entry, neighbor
}

func (r *rig) sends(e *v1alpha1.NetworkEndpoint, announcement bool) {
	r.static.Migrated(model.EndpointRef{Namespace: e.Namespace, Name: e.Name, UID: string(e.UID)}, announcement)
}

func TestMigrationTargetWaitsForItsWorkload(t *testing.T) {
	entry, neighbor := elsewhere()
	e := launcher("a")
	inRig(t, []apisim.Object{entry, neighbor, e}, func(r *rig) {
		earlier := e.DeepCopy()
		earlier.UID = "of an earlier endpoint"
		r.sends(earlier, true)
		r.want(2, "a:Standby mac1=x 10.0.0.1/mac1=x")
		r.sends(e, false)
		r.want(0, "a:Standby mac1=x 10.0.0.1/mac1=x")
		r.sends(e, true)
		r.want(3, "a:Programmed mac1=a 10.0.0.1/mac1=a")
		// The guest announces its MAC again. This announcement must not move the bindings back to this node after the
		// VM's next migration.
		r.sends(e, true)
		r.Put(entry.DeepCopy())
		r.want(1, "a:Migrated mac1=x 10.0.0.1/mac1=a")
		r.sends(e, false)
		r.want(0, "a:Migrated mac1=x 10.0.0.1/mac1=a")
		r.Delete(entry) // the migration fails after the traffic has moved to the other node
		r.want(2, "a:Programmed mac1=a 10.0.0.1/mac1=a")
	})
}

// A restarted agent treats any frame from the target pod of a migration as the guest's announcement, because the guest
// may have announced itself while no agent was running.
func TestRestartedAgentAcceptsAnyFrameAtTheTarget(t *testing.T) {
	entry, neighbor := elsewhere()
	e := launcher("a")
	e.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonStandby}}
	inRig(t, []apisim.Object{entry, neighbor, e}, func(r *rig) {
		r.want(2, "a:Standby mac1=x 10.0.0.1/mac1=x")
		r.sends(e, false)
		r.want(3, "a:Programmed mac1=a 10.0.0.1/mac1=a")
	})
}

// When a VM returns to a node, the endpoint of its earlier pod can still exist there. The VM's MAC and addresses are
// then bound to the endpoint from which the guest sends.
func TestGuestChoosesAmongTheEndpointsOfANode(t *testing.T) {
	entry, neighbor := elsewhere()
	a, b := launcher("a"), launcher("b")
	inRig(t, []apisim.Object{entry, neighbor, a, b}, func(r *rig) {
		r.want(4, "a:Standby b:Standby mac1=x 10.0.0.1/mac1=x")
		r.sends(b, true)
		r.want(4, "a:Standby b:Programmed mac1=b 10.0.0.1/mac1=b")
		r.sends(a, true)
		r.want(4, "a:Programmed b:Migrated mac1=a 10.0.0.1/mac1=a")
	})
}

// A virtual address keeps its Router flag when its VM migrates. Hosts stop using a default router whose Neighbor
// Advertisement lacks that flag (RFC 4861 section 7.2.5).
func TestVirtualAddressMigratesWithItsRouterFlag(t *testing.T) {
	entry, neighbor := elsewhere()
	neighbor.Status.Virtual = true
	neighbor.Status.Router = new(true)
	e := launcher("a")
	e.Spec.Addresses, e.Spec.VirtualAddresses = nil, e.Spec.Addresses
	inRig(t, []apisim.Object{entry, neighbor, e}, func(r *rig) {
		r.want(2, "a:Standby mac1=x 10.0.0.1/mac1=x")
		r.sends(e, true)
		r.want(3, "a:Programmed mac1=a 10.0.0.1/mac1=a")
		if s := apisim.All[*v1alpha1.Neighbor](r.Server)[0].Status; !s.Virtual || s.Router == nil || !*s.Router {
			r.t.Errorf("the Neighbor has the wrong status after the migration: %+v", s)
		}
	})
}

func TestEndpointWhoseFramesAreDroppedKeepsItsBindingsAndCanMigrate(t *testing.T) {
	e := launcher("a")
	inRig(t, []apisim.Object{e}, func(r *rig) {
		r.want(4, "a:Programmed mac1=a 10.0.0.1/mac1=a")
		r.locked(func() { r.dropped = "another MAC" })
		r.static.Changed(source.EndpointObject(model.EndpointKey{Namespace: e.Namespace, Name: e.Name}))
		r.want(1, "a:FramesDropped mac1=a 10.0.0.1/mac1=a")
		entry, _ := elsewhere()
		r.Put(entry)
		r.want(1, "a:Migrated mac1=x 10.0.0.1/mac1=a")
	})
}

// The node is cut off while its guest arrives by the VM's second move. The other nodes write meanwhile.
func TestTakeoverFollowsTheCountOfMoves(t *testing.T) {
	for name, x := range map[string]struct {
		meanwhile func(*rig, *v1alpha1.FDBEntry)
		owner     string
		moves     int32
	}{
		"nothing changes": {
			meanwhile: func(*rig, *v1alpha1.FDBEntry) {},
			owner:     "a", moves: 2,
		},
		"the source's labels change": {
			meanwhile: func(_ *rig, entry *v1alpha1.FDBEntry) { entry.Status.Labels = new("app=vm") },
			owner:     "a", moves: 2,
		},
		"the first move is stored late": {
			meanwhile: func(_ *rig, entry *v1alpha1.FDBEntry) { moveTo(entry, "y", 1) },
			owner:     "a", moves: 2,
		},
		"a later move is stored": {
			meanwhile: func(_ *rig, entry *v1alpha1.FDBEntry) { moveTo(entry, "z", 3) },
			owner:     "z", moves: 3,
		},
		"the entry is taken over without counting": {
			meanwhile: func(_ *rig, entry *v1alpha1.FDBEntry) { moveTo(entry, "z", 0) },
			owner:     "z", moves: 0,
		},
		"the port closes": {
			meanwhile: func(r *rig, _ *v1alpha1.FDBEntry) {
				r.static.PortClosed(model.EndpointKey{Namespace: "default", Name: "a"})
			},
			owner: "x", moves: 0,
		},
	} {
		t.Run(name, func(t *testing.T) {
			entry, neighbor := elsewhere()
			e := launcher("a")
			inRig(t, []apisim.Object{entry, neighbor, e}, func(r *rig) {
				r.want(2, "a:Standby mac1=x 10.0.0.1/mac1=x")
				r.admitWith(func([]byte) ([]byte, error) { return nil, errors.New("no connection") })
				r.hearsOfMove(1)
				r.sends(e, true)
				x.meanwhile(r, entry)
				r.Put(entry.DeepCopy())
				r.admitWith(nil)
				r.wantOwner(x.owner, x.moves)
			})
		})
	}
}

// The guest has left and returned before its departure was stored. That write must not take the MAC away afterwards.
func TestReturnOfAGuestIsCounted(t *testing.T) {
	for _, departureIsStoredFirst := range []bool{false, true} {
		e := launcher("a")
		inRig(t, []apisim.Object{e}, func(r *rig) {
			r.want(4, "a:Programmed mac1=a 10.0.0.1/mac1=a")
			r.admitWith(func([]byte) ([]byte, error) { return nil, errors.New("no connection") })
			r.hearsOfMove(1)
			r.sends(e, true)
			time.Sleep(time.Second)
			if departureIsStoredFirst {
				entry := apisim.All[*v1alpha1.FDBEntry](r.Server)[0].DeepCopy()
				moveTo(entry, "y", 1)
				r.Put(entry)
			}
			r.admitWith(nil)
			r.wantOwner("a", 2)
		})
	}
}

func moveTo(entry *v1alpha1.FDBEntry, endpoint string, moves int32) {
	entry.Status.ManagingNode = "node-of-" + endpoint
	entry.Status.Endpoint = &v1alpha1.EndpointReference{Namespace: "default", Name: endpoint, UID: "uid-" + endpoint}
	entry.Status.Moves = moves
}

// hearsOfMove passes the notice that the VM of [launcher] has moved to the endpoint y.
func (r *rig) hearsOfMove(count int32) {
	k := model.MACKey("red", mac(1))
	stored, _, _ := r.static.o.Source.Stored(k)
	r.static.o.Source.ReceiveMove(model.Move{Key: k, Node: "node-of-y", Segment: 7, Entry: stored.Identity(), Count: count})
}

// wantOwner waits until the agent has repeated its failed writes, and checks the VM's FDBEntry.
func (r *rig) wantOwner(endpoint string, moves int32) {
	r.t.Helper()
	time.Sleep(time.Minute)
	got := apisim.All[*v1alpha1.FDBEntry](r.Server)[0].Status
	if got.Endpoint.Name != endpoint || got.Moves != moves {
		r.t.Errorf("the FDBEntry names %s after %d moves, want %s after %d", got.Endpoint.Name, got.Moves, endpoint, moves)
	}
	if holder, _ := r.static.o.Source.Holder(model.MACKey("red", mac(1))); holder.Notice {
		r.t.Errorf("the entry still rests on a notice: %+v", holder)
	}
}

// The endpoint has no pod, so any frame shows the guest's first arrival. Its status still says Standby when the guest has
// moved on.
func TestLastFramesOfAGuestDoNotBringItBack(t *testing.T) {
	entry, neighbor := elsewhere()
	e := pod("a", 1, "10.0.0.1")
	e.Spec.InstanceID = "vm"
	inRig(t, []apisim.Object{entry, neighbor, e}, func(r *rig) {
		r.want(2, "a:Standby mac1=x 10.0.0.1/mac1=x")
		r.admitWith(func([]byte) ([]byte, error) { return nil, errors.New("no connection") })
		r.sends(e, false)
		r.hearsOfMove(2)
		r.sends(e, false)
		if holder, _ := r.static.o.Source.Holder(model.MACKey("red", mac(1))); holder.Node != "node-of-y" {
			r.t.Errorf("an ordinary frame has drawn the MAC back to %s", holder.Node)
		}
	})
}

// withoutPod returns the endpoint "a" that an administrator has written for the VM of [launcher].
func withoutPod() *v1alpha1.NetworkEndpoint {
	e := launcher("a")
	e.Labels = nil
	return e
}

// The guest announced its return before this node knew that it had left, so the data path did not report that.
func TestGuestWithoutAPodReturnsByAnOrdinaryFrame(t *testing.T) {
	e := withoutPod()
	inRig(t, []apisim.Object{e}, func(r *rig) {
		r.want(4, "a:Programmed mac1=a 10.0.0.1/mac1=a")
		entry, _ := elsewhere()
		r.Put(entry)
		time.Sleep(100 * time.Millisecond)
		r.sends(e, false) // this frame may be older than the migration
		r.want(1, "a:Migrated mac1=x 10.0.0.1/mac1=a")
		r.sends(e, false)
		r.want(2, "a:Programmed mac1=a 10.0.0.1/mac1=a")
	})
}

func TestGuestWithoutAPodReturnsWhileTheAgentRestarts(t *testing.T) {
	entry, neighbor := elsewhere()
	e := withoutPod()
	e.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonMigrated}}
	inRig(t, []apisim.Object{entry, neighbor, e}, func(r *rig) {
		r.sends(e, false)
		r.wantOwner("a", 1)
	})
}

// The guest runs on a node that is cut off from the API server, and the source of that migration ends.
func TestDormantEndpointLeavesAReleasedMACToTheSenderOfANotice(t *testing.T) {
	for name, release := range map[string]func(*rig, *v1alpha1.FDBEntry){
		"deleted": func(r *rig, entry *v1alpha1.FDBEntry) { r.Delete(entry) },
		"reserved": func(r *rig, entry *v1alpha1.FDBEntry) {
			entry.Status = &v1alpha1.FDBEntryStatus{ManagingNode: "n2", Reservation: "vm", Endpoint: &v1alpha1.EndpointReference{Namespace: "default", Name: "vm"}}
			r.Put(entry)
		},
	} {
		t.Run(name, func(t *testing.T) {
			entry, _ := elsewhere()
			e := launcher("a")
			e.Spec.Reservation = "vm"
			inRig(t, []apisim.Object{entry, e}, func(r *rig) {
				r.want(2, "a:Standby mac1=x")
				r.hearsOfMove(1)
				release(r, entry.DeepCopy())
				time.Sleep(time.Second)
				if holder, _ := r.static.o.Source.Holder(model.MACKey("red", mac(1))); holder.Node != "node-of-y" {
					r.t.Fatalf("the MAC is at %q, although the guest runs at node-of-y", holder.Node)
				}
				time.Sleep(5 * time.Second) // that migration fails, and its notices end
				r.want(3, "a:Programmed mac1=a 10.0.0.1/mac1=a")
			})
		})
	}
}

// A restore of etcd lowers the count while the guest's arrival waits for its write.
func TestTakeoverSurvivesALowerCountOfMoves(t *testing.T) {
	entry, neighbor := elsewhere()
	entry.Status.Moves = 5
	e := launcher("a")
	inRig(t, []apisim.Object{entry, neighbor, e}, func(r *rig) {
		r.want(2, "a:Standby mac1=x 10.0.0.1/mac1=x")
		r.admitWith(func([]byte) ([]byte, error) { return nil, errors.New("no connection") })
		r.sends(e, true)
		entry.Status.Moves = 3
		r.Put(entry.DeepCopy())
		r.admitWith(nil)
		r.wantOwner("a", 6)
	})
}
