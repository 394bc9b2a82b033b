// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"encoding/json"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/ipam"
)

// testReservationAccess checks who may write reservations, and the FDBEntries and Neighbors that belong to
// reservations.
func testReservationAccess(t *testing.T, s *apitest.Server) {
	clientOf := func(account, node string) *client.Client {
		c, err := client.New(s.TokenConfig(t, account, node))
		testkit.Must(t, err)
		return c
	}
	admin, agent := s.Client(t), clientOf("picot-agent", "node-c")
	reservation := func(name string) *v1alpha1.NetworkEndpoint {
		e := endpoint(name, "kept", "", "02:00:00:00:00:01")
		e.Spec.ReservedFor = "VirtualMachine/db"
		e.OwnerReferences = []metav1.OwnerReference{{APIVersion: "kubevirt.io/v1", Kind: "VirtualMachine", Name: "db", UID: "db"}}
		return e
	}
	stored := reservation("vm.db.kept")
	testkit.Must(t, create(agent, stored))
	wantErr(t, agent.Delete(ctx(), resource(stored), stored.Name, "", ""), "only its own endpoints")

	entry := func(last string, e v1alpha1.EndpointReference, reservation string) *v1alpha1.FDBEntry {
		o := &v1alpha1.FDBEntry{TypeMeta: typeMeta("FDBEntry"), ObjectMeta: label("kept.02-00-00-00-00-"+last, "kept"),
			Spec:   v1alpha1.FDBEntrySpec{Network: "kept", MAC: v1alpha1.MACAddress("02:00:00:00:00:" + last), Source: v1alpha1.SourceStatic},
			Status: &v1alpha1.FDBEntryStatus{ManagingNode: "node-b", Endpoint: &e, Reservation: reservation}}
		testkit.Must(t, create(admin, o))
		return o
	}
	running := entry("01", v1alpha1.EndpointReference{Namespace: "default", Name: "pod", UID: "1"}, stored.Name)
	stopped := entry("02", v1alpha1.EndpointReference{Namespace: "default", Name: stored.Name}, stored.Name)
	byHand := entry("03", v1alpha1.EndpointReference{Namespace: "default", Name: stored.Name}, "")
	giveBack, err := json.Marshal(ipam.ReservePatch(stored.Name))
	testkit.Must(t, err)
	claim := func(namespace, reservation string) string {
		return `{"status": {"managingNode": "node-c", "reservation": "` + reservation + `", "endpoint": {"namespace": "` + namespace + `", "name": "next", "uid": "2"}}}`
	}
	const refusal = "does not take over"
	for _, c := range []struct {
		what                 string
		as                   *client.Client
		object               runtime.Object
		name, patch, refusal string
	}{
		{"an agent changes a reservation", agent, stored, stored.Name, `{"spec": {"mac": "02:00:00:00:00:02"}}`, ""},
		{"the reservation becomes an endpoint", admin, stored, stored.Name, `{"spec": {"reservedFor": null, "nodeName": "node-c"}}`, "nodeName is immutable"},
		{"an agent takes a running VM's MAC", agent, running, running.Name, claim("default", stored.Name), refusal},
		{"an agent returns a running VM's MAC to the reservation", agent, running, running.Name, string(giveBack), "writes only the bindings it manages"},
		{"the controller returns that MAC to the reservation", controllerClient(t, s), running, running.Name, string(giveBack), ""},
		{"an agent takes an operator's binding", agent, byHand, byHand.Name, claim("default", stored.Name), refusal},
		{"an agent takes a stopped VM's MAC for another namespace", agent, stopped, stopped.Name, claim("other", stored.Name), refusal},
		{"an agent takes a stopped VM's MAC for another VM", agent, stopped, stopped.Name, claim("default", "vm.other.kept"), refusal},
		{"the VM starts on the agent's node", agent, stopped, stopped.Name, claim("default", stored.Name), ""},
		{"the VM stops on the agent's node", agent, stopped, stopped.Name, string(giveBack), ""},
	} {
		t.Run(c.what, func(t *testing.T) {
			r := resource(c.object)
			wantErr(t, c.as.Patch(ctx(), r, c.name, "", []byte(c.patch), out(r)), c.refusal)
		})
	}
}
