// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
)

// These are statuses of a VirtualMachineInstance whose spec has the interfaces "lan" and "other".
const (
	runsWithLAN      = `{"phase": "Running", "interfaces": [{"name": "lan", "mac": "` + chosenMAC + `"}]}`
	runsWithOther    = `{"phase": "Running", "interfaces": [{"name": "other", "mac": "` + chosenMAC + `"}]}`
	runsWithoutCards = `{"phase": "Running"}`
	hasNeverRun      = `{"phase": "WaitingForSync"}`
)

// targetPod creates an instance with the given status and binding, and returns the target pod of its migration.
func (r *rig) targetPod(status, binding string) *corev1.Pod {
	pod := r.vmPod("shop", "vm")
	pod.Labels[request.MigrationLabel] = "job"
	r.owners.Store("shop/virtualmachineinstances/vm", json.RawMessage(fmt.Sprintf(`{"metadata": {"name": "vm", "uid": %q}, "status": %s, "spec": {
		"domain": {"devices": {"interfaces": [{"name": "lan", %q: {}}]}},
		"networks": [{"name": "lan", "multus": {"networkName": "lan"}}, {"name": "other"}]}}`, pod.OwnerReferences[0].UID, status, binding)))
	return pod
}

func TestOnlyAGuestOfAnotherPluginIsAwaited(t *testing.T) {
	const otherMAC = "00:50:56:00:00:77"
	for name, c := range map[string]struct {
		status, binding, mac, network string
		starts                        bool // the pod is not the target of a migration
		dormant                       bool
		refusal                       string
	}{
		"from another plugin":               {status: runsWithLAN, dormant: true},
		"with its macAddress":               {status: runsWithLAN, mac: chosenMAC, dormant: true},
		"with another MAC":                  {status: runsWithLAN, mac: otherMAC, refusal: "its guest uses " + chosenMAC},
		"behind masquerade":                 {status: runsWithLAN, binding: "masquerade"},
		"an ordinary start":                 {status: hasNeverRun, starts: true},
		"a hot-plug":                        {status: runsWithOther},
		"a hot-plug of the first interface": {status: runsWithoutCards},
		"from another namespace":            {status: hasNeverRun, refusal: "set macAddress"},
		"from there with macAddress":        {status: hasNeverRun, mac: chosenMAC},
		"from there without port security":  {status: hasNeverRun, network: `{"portSecurity": "None"}`},
		"from there behind masquerade":      {status: hasNeverRun, binding: "masquerade"},
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				if c.network != "" {
					r.editRed(c.network)
				}
				pod := r.targetPod(c.status, c.binding)
				if c.starts {
					delete(pod.Labels, request.MigrationLabel)
				}
				call := r.request(pod, "red", lanInPod)
				call.MAC = c.mac
				if c.refusal != "" {
					r.refuses(call, c.refusal)
					return
				}
				testkit.Must(r.t, r.add(call))
				if got := call.Attachments[0].Dormant; got != c.dormant {
					r.t.Errorf("the endpoint is dormant: %t, want %t", got, c.dormant)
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
				r.editRed(c.network)
				r.editRed(`{"grants": [{"namespaces": ["shop"], "chooseMAC": true` + c.rights + `}]}`)
				call := r.request(r.targetPod(runsWithLAN, c.binding), "red", lanInPod)
				call.Addresses = c.addresses
				if c.refused {
					r.refuses(call, "portSecurity: MAC")
					return
				}
				testkit.Must(r.t, r.add(call))
			})
		})
	}
}

func TestEachVLANOfATrunkAwaitsTheGuest(t *testing.T) {
	inRig(t, func(r *rig) {
		call := r.request(r.targetPod(runsWithLAN, "bridge"), "red", lanInPod)
		call.Trunk = []cniapi.VLAN{{ID: 7, Network: "blue"}}
		testkit.Must(r.t, r.add(call))
		if all := call.Attachments; len(all) != 2 || !all[0].Dormant || !all[1].Dormant {
			r.t.Errorf("got %+v, want two dormant attachments", all)
		}
	})
}

func TestLeaseOfTheLANIsNotOutdated(t *testing.T) {
	for network, warnings := range map[string]int{
		`{}`:                              1,
		`{"dhcp": {"server": "Network"}}`: 1,
		`{"external": {"device": "eth1"}, "allocation": {"ranges": ["10.0.0.0/28"]}}`:                                1,
		`{"external": {"device": "eth1"}, "allocation": {"ranges": ["10.0.0.0/28"]}, "dhcp": {"server": "Network"}}`: 0,
		`{"external": {"device": "eth1"}, "prefixes": null}`:                                                         1,
		`{"external": {"device": "eth1"}, "prefixes": null, "dhcp": {"server": "Network"}}`:                          0,
	} {
		inRig(t, func(r *rig) {
			r.editRed(network)
			r.editRed(`{"portSecurity": "MAC", "grants": [{"namespaces": ["shop"], "chooseMAC": true}]}`)
			testkit.Must(r.t, r.add(r.request(r.targetPod(runsWithLAN, "bridge"), "red", lanInPod)))
			if got := len(r.vmEvents); got != warnings {
				r.t.Errorf("Network %s: the VM gets %d Events, want %d", network, got, warnings)
			}
		})
	}
}

func TestRecreatedEndpointAwaitsOnlyAGuestThatHasNotArrived(t *testing.T) {
	inRig(t, func(r *rig) {
		call := r.request(r.targetPod(runsWithLAN, "bridge"), "red", lanInPod)
		testkit.Must(r.t, r.add(call))
		key := endpointKeyOf(call)
		recreate := func(wantIncoming bool) model.EndpointRef {
			r.t.Helper()
			old, _ := r.o.Source.Endpoint(key)
			testkit.Must(r.t, r.remove(r.t.Context(), old.EndpointRef))
			time.Sleep(time.Second)
			r.checkAll(r.t.Context())
			time.Sleep(time.Second)
			e, err := r.o.Client.Endpoints(key.Namespace).Get(r.t.Context(), key.Name, metav1.GetOptions{})
			testkit.Must(r.t, err)
			if string(e.UID) == old.UID || e.Spec.IncomingMigration != wantIncoming || e.Status.Dormant() != wantIncoming {
				r.t.Fatalf("got %+v, want a new endpoint that awaits its guest: %t", e, wantIncoming)
			}
			return refOf(e)
		}
		r.static.Migrated(recreate(true), true)
		time.Sleep(time.Second)
		recreate(false)
	})
}

func TestAnotherNamespaceCannotTakeTheMACOfAnIncomingGuest(t *testing.T) {
	inRig(t, func(r *rig) {
		r.editRed(`{"portSecurity": "MAC"}`)
		testkit.Must(r.t, r.add(r.request(r.targetPod(runsWithLAN, "bridge"), "red", lanInPod)))
		r.api.Put(&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "banking"}})
		call := r.request(podIn("banking", "other"), "red", firstNIC)
		call.MAC = chosenMAC
		ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
		defer cancel()
		var err error
		call.Attachments, err = r.plan(ctx, call)
		if err == nil {
			_, err = r.attach(ctx, call)
		}
		if err == nil || !strings.Contains(err.Error(), "is reserved") {
			r.t.Errorf("got %v, want an error that says that the MAC is reserved", err)
		}
	})
}

// The guest runs on a node that is cut off from the API server, so its endpoint there still shows Standby.
func TestNextTargetIsDormantWhileTheLastMigrationIsNotStored(t *testing.T) {
	for name, sourceEndsFirst := range map[string]bool{"the old pod has ended": true, "the old pod ends later": false} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				pod := r.targetPod(hasNeverRun, "bridge")
				delete(pod.Labels, request.MigrationLabel)
				source := r.request(pod, "red", lanInPod)
				testkit.Must(r.t, r.add(source))

				cutOff, err := r.o.Client.Endpoints("shop").Get(r.t.Context(), endpointKeyOf(source).Name, metav1.GetOptions{})
				testkit.Must(r.t, err)
				cutOff.ObjectMeta = metav1.ObjectMeta{Namespace: "shop", Name: "first." + lanInPod, OwnerReferences: cutOff.OwnerReferences}
				cutOff.Spec.NodeName = "cut-off"
				cutOff.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonStandby}}
				r.api.Put(cutOff)
				if sourceEndsFirst {
					r.del(source)
				}

				next := r.targetPod(runsWithLAN, "bridge")
				next.Name = "next"
				next.UID = "next"
				target := r.request(next, "red", lanInPod)
				testkit.Must(r.t, r.add(target))
				if !sourceEndsFirst {
					r.del(source)
				}
				e, _ := r.o.Source.Endpoint(endpointKeyOf(target))
				if !target.Attachments[0].Dormant || !e.Status.Dormant() {
					r.t.Fatalf("the target has the MAC before its guest has arrived: %+v", e.Status)
				}

				r.static.Migrated(e.EndpointRef, true)
				time.Sleep(time.Second)
				if entry, _, _ := r.o.Source.Stored(model.MACKey("red", e.MAC)); !e.Owns(&entry) {
					r.t.Errorf("the guest has announced itself at the target, but the FDBEntry is %+v", entry)
				}
			})
		})
	}
}
