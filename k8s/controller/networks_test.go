// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/source"
)

// An invalid Network does not take the ID of a valid Network, even if the invalid Network is older. Networks that were
// created while no controller was active have no status.id, so normally the older Network would get the ID.
func TestInvalidNetworkDoesNotTakeTheIDOfAValidOne(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		network := func(name string, id int32, age time.Duration, gateway v1alpha1.IPAddress) *v1alpha1.Network {
			return &v1alpha1.Network{
				Name: name, UID: types.UID(name), CreationTimestamp: metav1.NewTime(time.Now().Add(-age)),
				Spec: v1alpha1.NetworkSpec{NamespaceSelector: &v1alpha1.LabelSelector{}, ID: id, Prefixes: []v1alpha1.Prefix{"10.0.0.0/24"},
					Gateway: &v1alpha1.Gateway{Addresses: []v1alpha1.IPAddress{gateway}, MAC: "02:00:00:00:00:01"}}}
		}
		server := apisim.New()
		server.Put(network("invalid", 5, time.Hour, "10.9.0.1"), network("valid", 5, time.Minute, "10.0.0.1"), network("alone", 6, time.Hour, "10.9.0.1"))
		_, stop := startReplica(t, server.Link(), testOptions())
		defer stop()
		time.Sleep(10 * time.Second)
		want := map[string]int32{"invalid": 0, "valid": 5, "alone": 6}
		for _, n := range apisim.All[*v1alpha1.Network](server) {
			if n.Status.ID != want[n.Name] {
				t.Errorf("Network %s has status.id %d, want %d", n.Name, n.Status.ID, want[n.Name])
			}
		}
	})
}

func TestOnlyATakenIDHasTheReasonDuplicateID(t *testing.T) {
	for field, want := range map[string]string{"spec.id": "DuplicateID", "spec.gateway.addresses": "Invalid"} {
		if got := validity([]model.Problem{{Field: field, Is: model.ErrDuplicate}}).Reason; got != want {
			t.Errorf("a duplicate in %s has the reason %s, want %s", field, got, want)
		}
	}
}

func TestTwoNetworksNeverGetTheSameID(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		server := apisim.New()
		n := idleTerm(t, server).networks
		// These two UIDs have the same checksum.
		first := &source.NetworkObject{Version: model.Version{UID: "plumless"}}
		second := &source.NetworkObject{Version: model.Version{UID: "buckeroo"}}
		id := n.idOf(first)
		if n.idOf(second) == id || n.idOf(first) != id {
			t.Error("an ID that is not yet stored did not stay with its Network")
		}
		red := routedNetwork()
		red.Status.ID = id
		server.Put(red)
		if idleTerm(t, server).networks.idOf(second) == id {
			t.Error("a stored ID was given to another Network")
		}
	})
}
