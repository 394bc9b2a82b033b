// SPDX-License-Identifier: Apache-2.0

package bindings

import (
	"testing"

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
	r.static.Migrated(model.EndpointRef{EndpointKey: model.EndpointKey{Namespace: e.Namespace, Name: e.Name}, UID: string(e.UID)}, announcement)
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
