// SPDX-License-Identifier: Apache-2.0

package server

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
)

func TestAnotherTenantCannotBlockAPodByTakingItsMAC(t *testing.T) {
	usual := request.MACOf(testCluster, "red", "default", "pod.net1")
	for _, c := range []struct {
		name, holder, asked string
		keeps               bool
	}{
		{"another namespace has the MAC", "other", "", false},
		{"an earlier pod of the namespace has the MAC", "default", "", true},
		{"the pod asks for the MAC", "other", usual.String(), true},
	} {
		t.Run(c.name, func(t *testing.T) {
			apisim.Test(t, func(t *testing.T) {
				api := apisim.New()
				s, _ := serverOn(t, api)
				red := apisim.All[*v1alpha1.Network](api)[0].DeepCopy()
				red.Spec.Grants = []v1alpha1.Grant{{Namespaces: []string{"default"}, ChooseMAC: new(false)}}
				api.Put(red, &v1alpha1.FDBEntry{
					ObjectMeta: client.BindingMeta(model.FDBName("red", usual), "red", ""),
					Spec:       v1alpha1.FDBEntrySpec{Network: "red", MAC: v1alpha1.MACAddress(usual.String()), Source: v1alpha1.SourceStatic},
					Status:     &v1alpha1.FDBEntryStatus{Endpoint: &v1alpha1.EndpointReference{Namespace: c.holder, Name: "x.net1"}},
				})
				time.Sleep(time.Second)
				macs := map[string]bool{}
				for _, sandbox := range []string{"first", "second"} {
					r := &cniapi.Request{ID: sandbox, Pod: cniapi.Pod{Namespace: "default", Name: "pod"}, Network: "red", Interface: "net1", MAC: c.asked}
					planned, err := s.plan(t.Context(), r)
					testkit.Must(t, err)
					r.Attachments = planned
					a := &planned[0]
					o := &podObjects{pod: &podWithUID("first").ObjectMeta, namespaceLabels: namespaceOfTeam("a").Labels}
					// If another tenant has taken the pod's usual MAC, each sandbox must get a new replacement MAC. If
					// picot reused a replacement, the other tenant could take that MAC too.
					if (a.MAC == usual.String()) != c.keeps || (!c.keeps && macs[a.MAC]) {
						t.Errorf("sandbox %s gets %s; the usual MAC is %s, and earlier sandboxes had %v", sandbox, a.MAC, usual, macs)
					}
					macs[a.MAC] = true
					if err := s.allocate(t.Context(), r, o, a, endpointOf(r, a, o.pod, "node")); err != nil {
						t.Errorf("allocate refused a MAC that picot chose, although it needs no grant: %v", err)
					}
				}
			})
		})
	}
}

func TestErrorNamesOnlyAnOwnerOfThePodsNamespace(t *testing.T) {
	mac := request.MACOf(testCluster, "red", "any", "db")
	for _, namespace := range []string{"default", "bank"} {
		apisim.Test(t, func(t *testing.T) {
			api := apisim.New()
			s, _ := serverOn(t, api)
			owner := &v1alpha1.EndpointReference{Namespace: namespace, Name: "secret", UID: "1"}
			api.Put(&v1alpha1.FDBEntry{
				ObjectMeta: client.BindingMeta(model.FDBName("red", mac), "red", ""),
				Spec:       v1alpha1.FDBEntrySpec{Network: "red", MAC: v1alpha1.MACAddress(mac.String()), Source: v1alpha1.SourceStatic},
				Status:     &v1alpha1.FDBEntryStatus{ManagingNode: "other", Endpoint: owner},
			})
			pod := &podWithUID("first").ObjectMeta
			res := &request.Reservation{}
			res.Key.Namespace = pod.Namespace
			res.Key.Name = "vm"
			err := s.checkMAC(t.Context(), res, pod, &cniapi.Attachment{Network: "red", MAC: mac.String()})
			named := strings.Contains(fmt.Sprint(err), "secret")
			hidden := strings.Contains(fmt.Sprint(err), "another namespace")
			if named == hidden || named != (namespace == pod.Namespace) {
				t.Errorf("the owner is in namespace %s, and the pod gets the error %v", namespace, err)
			}
		})
	}
}
