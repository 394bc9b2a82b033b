// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/cni/request"
)

func TestOnlyAGuestOfAnotherPluginIsAwaited(t *testing.T) {
	const otherMAC = "00:50:56:00:00:77"
	for name, c := range map[string]struct {
		status, binding, mac, network string
		starts                        bool // the pod is not the target of a migration
		dormant                       bool
		refusal                       string
	}{
		"from another plugin":               {status: cnitest.RunsWithLAN, dormant: true},
		"with its macAddress":               {status: cnitest.RunsWithLAN, mac: cnitest.ChosenMAC, dormant: true},
		"with another MAC":                  {status: cnitest.RunsWithLAN, mac: otherMAC, refusal: "its guest uses " + cnitest.ChosenMAC},
		"behind masquerade":                 {status: cnitest.RunsWithLAN, binding: "masquerade"},
		"an ordinary start":                 {status: cnitest.HasNeverRun, starts: true},
		"a hot-plug":                        {status: cnitest.RunsWithOther},
		"a hot-plug of the first interface": {status: cnitest.RunsWithoutCards},
		"from another namespace":            {status: cnitest.HasNeverRun, refusal: "set macAddress"},
		"from there with macAddress":        {status: cnitest.HasNeverRun, mac: cnitest.ChosenMAC},
		"from there without port security":  {status: cnitest.HasNeverRun, network: `{"portSecurity": "None"}`},
		"from there behind masquerade":      {status: cnitest.HasNeverRun, binding: "masquerade"},
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				if c.network != "" {
					r.EditRed(c.network)
				}
				pod := r.TargetPod(c.status, c.binding)
				if c.starts {
					delete(pod.Labels, request.MigrationLabel)
				}
				call := r.Request(pod, "red", cnitest.LANInPod)
				call.MAC = c.mac
				if c.refusal != "" {
					r.Refuses(call, c.refusal)
					return
				}
				testkit.Must(r.T, r.Add(call))
				if got := call.Attachments[0].Dormant; got != c.dormant {
					r.T.Errorf("the endpoint is dormant: %t, want %t", got, c.dormant)
				}
			})
		})
	}
}

func TestGuestThatMayUseNoAddressStaysWithItsPlugin(t *testing.T) {
	const (
		lan    = `{"external": {"device": "eth1"}, "prefixes": null}`
		ranges = `{"external": {"device": "eth1"}, "allocation": {"ranges": ["10.0.0.0/28"]}}`
		leases = `{"external": {"device": "eth1"}, "allocation": {"ranges": ["10.0.0.0/28"]}, "dhcp": {"server": "Network"}}`
	)
	for name, c := range map[string]struct {
		network, binding, rights string
		addresses                []string
		refused                  bool
	}{
		"a LAN without prefixes": {network: lan, refused: true},
		"a LAN without ranges":   {network: `{"external": {"device": "eth1"}}`, refused: true},
		"the LAN's DHCP server":  {network: leases, refused: true},
		"a plain switch":         {network: `{"prefixes": null}`, refused: true},
		"port security MAC":      {network: lan, rights: `, "portSecurity": "MAC"`},
		"behind masquerade":      {network: lan, binding: "masquerade"},
		"an allocated address":   {network: ranges},
		"a requested address":    {network: `{"prefixes": null}`, rights: `, "chooseAddress": "Any"`, addresses: []string{"10.0.0.9/24"}},
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				r.EditRed(c.network)
				r.EditRed(`{"grants": [{"namespaces": ["shop"], "chooseMAC": true` + c.rights + `}]}`)
				call := r.Request(r.TargetPod(cnitest.RunsWithLAN, c.binding), "red", cnitest.LANInPod)
				call.Addresses = c.addresses
				if c.refused {
					r.Refuses(call, "portSecurity: MAC")
					return
				}
				testkit.Must(r.T, r.Add(call))
			})
		})
	}
}

func TestEachVLANOfATrunkAwaitsTheGuest(t *testing.T) {
	inRig(t, func(r *rig) {
		call := r.Request(r.TargetPod(cnitest.RunsWithLAN, "bridge"), "red", cnitest.LANInPod)
		call.Trunk = []cniapi.VLAN{{ID: 7, Network: "blue"}}
		testkit.Must(r.T, r.Add(call))
		if all := call.Attachments; len(all) != 2 || !all[0].Dormant || !all[1].Dormant {
			r.T.Errorf("got %+v, want two dormant attachments", all)
		}
	})
}

func TestAnotherNamespaceCannotTakeTheMACOfAnIncomingGuest(t *testing.T) {
	inRig(t, func(r *rig) {
		r.EditRed(`{"portSecurity": "MAC"}`)
		testkit.Must(r.T, r.Add(r.Request(r.TargetPod(cnitest.RunsWithLAN, "bridge"), "red", cnitest.LANInPod)))
		r.API.Put(&corev1.Namespace{Name: "banking"})
		call := r.Request(cnitest.PodIn("banking", "other"), "red", cnitest.FirstNIC)
		call.MAC = cnitest.ChosenMAC
		ctx, cancel := context.WithTimeout(r.T.Context(), time.Minute)
		defer cancel()
		var err error
		call.Attachments, err = r.plan(ctx, call)
		if err == nil {
			_, err = r.attach(ctx, call)
		}
		if err == nil || !strings.Contains(err.Error(), "is reserved") {
			r.T.Errorf("got %v, want an error that says that the MAC is reserved", err)
		}
	})
}

// The guest runs on a node that is cut off from the API server, so its endpoint there still shows Standby.
func TestNextTargetIsDormantWhileTheLastMigrationIsNotStored(t *testing.T) {
	for name, sourceEndsFirst := range map[string]bool{"the old pod has ended": true, "the old pod ends later": false} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				pod := r.TargetPod(cnitest.HasNeverRun, "bridge")
				delete(pod.Labels, request.MigrationLabel)
				source := r.Request(pod, "red", cnitest.LANInPod)
				testkit.Must(r.T, r.Add(source))

				cutOff, err := r.o.Client.Endpoints("shop").Get(r.T.Context(), cnitest.EndpointKeyOf(source).Name, metav1.GetOptions{})
				testkit.Must(r.T, err)
				cutOff.ObjectMeta = metav1.ObjectMeta{Namespace: "shop", Name: "first." + cnitest.LANInPod, OwnerReferences: cutOff.OwnerReferences}
				cutOff.Spec.NodeName = "cut-off"
				cutOff.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonStandby}}
				r.API.Put(cutOff)
				if sourceEndsFirst {
					r.Del(source)
				}

				next := r.TargetPod(cnitest.RunsWithLAN, "bridge")
				next.Name = "next"
				next.UID = "next"
				target := r.Request(next, "red", cnitest.LANInPod)
				testkit.Must(r.T, r.Add(target))
				if !sourceEndsFirst {
					r.Del(source)
				}
				e, _ := r.o.Source.Endpoint(cnitest.EndpointKeyOf(target))
				if !target.Attachments[0].Dormant || !e.Status.Dormant() {
					r.T.Fatalf("the target has the MAC before its guest has arrived: %+v", e.Status)
				}

				r.Static.Migrated(e.EndpointRef, true)
				time.Sleep(time.Second)
				if entry, _, _ := r.o.Source.Stored(model.MACKey("red", e.MAC)); !e.Owns(&entry) {
					r.T.Errorf("the guest has announced itself at the target, but the FDBEntry is %+v", entry)
				}
			})
		})
	}
}
