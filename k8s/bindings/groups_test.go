// SPDX-License-Identifier: Apache-2.0

package bindings

import (
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
)

func (r *rig) setMulticast(mode string) {
	r.patch(v1alpha1.ResourceNetworks, "red", `{"spec":{"multicast":"`+mode+`"}}`)
}

func (r *rig) wantGroups(writes int, objects, groups string) {
	r.t.Helper()
	r.want(writes, objects)
	if got := apisim.All[*v1alpha1.FDBEntry](r.Server)[0].Status.Groups; got != groups {
		r.t.Fatalf("the FDBEntry has the groups %q, want %q", got, groups)
	}
}

func (r *rig) segment() uint32 {
	return uint32(apisim.All[*v1alpha1.FDBEntry](r.Server)[0].Status.Segment)
}

func TestFDBEntryListsThePortsGroups(t *testing.T) {
	e := pod("a", 1)
	e.Spec.Groups = []v1alpha1.GroupAddress{"224.0.1.251"}
	inRig(t, nil, func(r *rig) {
		const objects = "a:Programmed mac1=a"
		k := model.MACKey("red", mac(1))
		r.setMulticast("Groups")
		r.Put(e)
		r.wantGroups(3, objects, "224.0.1.251")
		// The agent ignores multicast groups that were reported for an earlier endpoint. Such a report has another
		// segment ID, the number that identifies an endpoint on its node.
		r.static.SetGroups(k, r.segment()+1, "239.9.9.9")
		r.wantGroups(0, objects, "224.0.1.251")
		r.static.SetGroups(k, r.segment(), "224.0.1.251,239.1.1.1")
		r.wantGroups(1, objects, "224.0.1.251,239.1.1.1")
		r.static.SetGroups(k, 0, "") // a restarted agent does not know the groups yet
		r.patch(v1alpha1.ResourceNetworkEndpoints, "a", `{"spec":{"podLabels":{"app":"db"}}}`)
		r.wantGroups(2, objects, "224.0.1.251,239.1.1.1")
		r.setMulticast("None")
		r.wantGroups(1, objects, "")
	})
}

func TestGroupsMigrateInTheWriteThatMovesTheMAC(t *testing.T) {
	entry, neighbor := elsewhere()
	entry.Status.Groups = "224.0.1.18"
	e := launcher("a")
	inRig(t, []apisim.Object{entry, neighbor, e}, func(r *rig) {
		r.setMulticast("Groups")
		r.want(2, "a:Standby mac1=x 10.0.0.1/mac1=x")
		r.sends(e, true)
		r.wantGroups(3, "a:Programmed mac1=a 10.0.0.1/mac1=a", "224.0.1.18")
	})
}

func TestLearnedEntryHasGroupsThatNoEndpointInherits(t *testing.T) {
	entry, _ := others("n1", v1alpha1.SourceLearned)
	entry.Status.Segment = 99
	inRig(t, []apisim.Object{entry}, func(r *rig) {
		r.setMulticast("Groups")
		r.static.SetGroups(model.MACKey("red", mac(1)), 99, "239.1.1.1")
		r.wantGroups(1, "mac1~x", "239.1.1.1")
		// Remove the groups, as if the MAC had been learned again.
		r.patch(v1alpha1.ResourceFDBEntries, entry.Name, `{"status":{"groups":null}}`)
		r.wantGroups(1, "mac1~x", "239.1.1.1")
		r.Put(pod("a", 1))
		r.wantGroups(3, "a:Programmed mac1=a", "")
	})
}

func TestGroupsAreNotWrittenToTheEntryOfAnotherNode(t *testing.T) {
	entry, _ := others("n2", v1alpha1.SourceLearned)
	entry.Status.Segment = 99
	inRig(t, []apisim.Object{entry, pod("a", 2)}, func(r *rig) {
		const objects = "a:Programmed mac1~x mac2=a"
		r.want(3, objects)
		r.static.SetGroups(model.MACKey("red", mac(1)), 99, "239.1.1.1")
		r.wantGroups(0, objects, "")
	})
}
