// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/cnitest"
)

// workload is a random pod or VM, and the state of its Networks when it starts again.
type workload struct {
	edits       []string // edits are merged into the spec of the Network red.
	selection   map[string]any
	annotations map[string]string
	rival       string // rival is picot's annotation of a pod in another namespace.
	// These fields are only for a pod.
	second string // second is a further Network.
	keeps  bool   // keeps is true if the pod has a reservation.
	// trunk is true if the interface has the Network blue as a VLAN. It is only for a VM.
	trunk bool
}

// twist is one thing that a workload or its administrator does.
type twist struct {
	edit, field string
	value       any
	key, text   string // an annotation
	rival       string
	second      string
	// refusal is a part of an error that the twist can cause. The test fails unless an ADD has that error.
	refusal string
	only    string // only is "pod", "VM", or empty for both.
}

func twists() []twist {
	const (
		mac     = "02:00:00:00:00:05"
		gateway = `{"gateway": {"addresses": ["10.0.0.1"]}}`
		route   = `"gateway": {"addresses": ["10.0.0.1"]}, "routes": [{"to": "0.0.0.0/0", "via": ["10.0.0.2"]}]`
		routers = `"grants": [{"namespaces": ["shop"], "roles": ["Router"]}]`
		lan     = `{"external": {"device": "eth1"}, "gateway": null, "routes": null, "allocation": {"ranges": ["10.0.0.128/25"]}}`
	)
	ips := func(address string) []string { return []string{address} }
	return []twist{
		{},
		{field: "ips", value: ips("10.0.0.5/24")},
		{field: "mac", value: mac},
		{key: wellknown.VirtualAddressesAnnotation, text: "red=10.0.0.9"},
		{key: wellknown.NextHopForAnnotation, text: "red=0.0.0.0/0", edit: "{" + route + ", " + routers + "}"},
		{edit: `{"portSecurity": "MAC"}`},
		{edit: `{"prefixes": null, "gateway": null, "routes": null, "allocation": null, "portSecurity": "MAC"}`, second: "red", only: "pod"},
		{second: "blue", only: "pod"},
		{second: "red", refusal: "list each network once", only: "pod"},
		{second: "gone", refusal: "gone", only: "pod"},
		{edit: `{"allocation": {"ranges": ["10.0.0.5/32"]}}`, rival: asksForAddress, refusal: "no free address", only: "pod"},
		{edit: `{"mtu": 1280}`, refusal: "the trunk has only the MTU", only: "VM"},
		{field: "ips", value: ips("ten"), refusal: "invalid address"},
		{field: "ips", value: ips("10.9.0.5/24"), refusal: "outside the prefixes"},
		{field: "ips", value: ips("10.0.0.255/24"), refusal: "broadcast address"},
		{field: "ips", value: ips("10.0.0.1/24"), edit: gateway, refusal: "is the gateway of"},
		{field: "ips", value: ips("10.0.0.2/24"), edit: "{" + route + "}", refusal: "is the next hop"},
		{field: "ips", value: ips("10.0.0.5/24"), edit: noAddressChoice, refusal: "choose the address"},
		{field: "ips", value: ips("10.0.0.5/24"), edit: `{"allocation": {"ranges": ["10.0.0.128/25"]}}`, refusal: "out of the pool"},
		{field: "ips", value: ips("10.0.0.5/24"), edit: lan, refusal: "left to the hosts"},
		{field: "ips", value: ips("10.0.0.5/24"), rival: asksForAddress, refusal: "address is taken"},
		{field: "ips", value: ips("10.0.0.5/24"), edit: `{"prefixes": null, "gateway": null, "routes": null, "allocation": null}`, refusal: "may belong to a guest"},
		{field: "mac", value: mac, edit: noMACChoice, refusal: "choose its MAC"},
		{field: "mac", value: mac, rival: asksForMAC, refusal: mac},
		{key: wellknown.GROAnnotation, text: "yes", refusal: "invalid value"},
		{key: wellknown.RouterAnnotation, text: "true", refusal: "be a router"},
		{key: wellknown.NextHopForAnnotation, text: "red=0.0.0.0/0", edit: "{" + route + "}", refusal: "be a next hop"},
		{key: wellknown.NextHopForAnnotation, text: "red=10.8.0.0/16", edit: "{" + routers + "}", refusal: "has no route to"},
		{key: wellknown.GroupsAnnotation, text: "red=10.0.0.9", refusal: "write multicast addresses"},
		{key: wellknown.VirtualAddressesAnnotation, text: "rde=10.0.0.9", refusal: `"rde" does not exist`},
		{key: wellknown.VirtualAddressesAnnotation, text: "red=10.0.0.5", rival: asksForAddress, refusal: "reserve a virtual address"},
		{edit: `{"namespaceSelector": {"matchLabels": {"team": "bank"}}}`, refusal: "does not select"},
	}
}

func (w *workload) add(x twist) {
	if x.edit != "" {
		w.edits = append(w.edits, x.edit)
	}
	if x.field != "" {
		w.selection[x.field] = x.value
	}
	if x.key != "" {
		w.annotations[x.key] = x.text
	}
	w.rival = cmp.Or(x.rival, w.rival)
	w.second = cmp.Or(x.second, w.second)
}

// The agent evicts a pod, or advises the restart of a VM, only if it predicts that the next pod starts.
func TestEachPredictionEqualsTheDecisionOfAnADD(t *testing.T) {
	for kind, run := range map[string]func(*rig, *workload) (predicted, decided error){"pod": replacePod, "VM": restartMachine} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(1, 2))
			all := slices.DeleteFunc(twists(), func(x twist) bool { return x.only != "" && x.only != kind })
			var decisions []string
			for i := range 3 * len(all) {
				// Each twist comes alone first, and then with others.
				round := i / len(all)
				w := &workload{selection: map[string]any{"name": "red"}, annotations: map[string]string{}}
				w.keeps = random.IntN(2) == 0
				w.trunk = random.IntN(2) == 0 || all[i%len(all)].only == "VM"
				w.add(all[i%len(all)])
				for range round {
					w.add(all[random.IntN(1+random.IntN(len(all)))]) // the harmless ones come first, and are likelier
				}
				inRig(t, func(r *rig) {
					predicted, decided := run(r, w)
					if (predicted == nil) != (decided == nil) {
						r.T.Errorf("%+v:\nthe prediction is %v\nbut ADD returns %v", w, predicted, decided)
					}
					decisions = append(decisions, fmt.Sprint(decided))
				})
			}
			for _, x := range all {
				if want := cmp.Or(x.refusal, "<nil>"); !slices.ContainsFunc(decisions, func(d string) bool { return strings.Contains(d, want) }) {
					t.Errorf("no ADD has returned %q", want)
				}
			}
		})
	}
}

// prepare starts the rival and edits the Network, while the workload runs.
func (w *workload) prepare(r *rig, selections ...map[string]any) {
	if w.rival != "" {
		rival(w.rival)(r)
	}
	for _, edit := range w.edits {
		r.EditRed(edit)
	}
	text, err := json.Marshal(selections)
	testkit.Must(r.T, err)
	w.annotations[wellknown.NetworksAnnotation] = string(text)
}

// replacePod starts a pod that then loses its interface, and replaces it with one that has the workload's requests.
func replacePod(r *rig, w *workload) (predicted, decided error) {
	pod := cnitest.PodIn("shop", "web")
	if w.keeps {
		pod = cnitest.KeepingPod("shop", "web")
	}
	pod.Annotations[wellknown.NetworksAnnotation] = "red"
	first := r.Request(pod, "", "eth0")
	testkit.Must(r.T, r.Add(first))
	selections := []map[string]any{w.selection}
	if w.second != "" {
		selections = append(selections, map[string]any{"name": w.second})
	}
	w.prepare(r, selections...)
	maps.Copy(pod.Annotations, w.annotations)
	r.API.Put(pod.DeepCopy())
	predicted = r.checkReplacement(r.T.Context(), pod, nil)

	r.Del(first)
	pod.UID = "replacement"
	return predicted, r.Add(r.Request(pod, "", "eth0"))
}

// restartMachine starts a VM, writes the workload's requests to its template, and restarts it.
func restartMachine(r *rig, w *workload) (predicted, decided error) {
	const spec = `{"networks": [{"name": "lan", "multus": {"networkName": "lan"}}]}`
	store := func(resource, format string, args ...any) {
		r.Owners.Store("shop/"+resource+"/web", json.RawMessage(fmt.Sprintf(format, args...)))
	}
	edit := func() (annotations []byte) {
		annotations, err := json.Marshal(w.annotations)
		testkit.Must(r.T, err)
		store("virtualmachines", `{"kind": "VirtualMachine", "metadata": {"name": "web", "uid": "vm"},
			"spec": {"template": {"metadata": {"annotations": %s}, "spec": %s}}}`, annotations, spec)
		return annotations
	}
	start := func(name string, annotations []byte) (*corev1.Pod, *cniapi.Request) {
		pod := r.VMPod("shop", name)
		pod.OwnerReferences[0].Name = "web"
		testkit.Must(r.T, json.Unmarshal(annotations, &pod.Annotations))
		store("virtualmachineinstances", `{"metadata": {"name": "web", "uid": %q, "annotations": %s, "ownerReferences": [
			{"apiVersion": "kubevirt.io/v1", "kind": "VirtualMachine", "name": "web", "uid": "vm", "controller": true}]}, "spec": %s}`,
			pod.OwnerReferences[0].UID, annotations, spec)
		call := r.Request(pod, "red", cnitest.LANInPod)
		if w.trunk {
			call.Trunk = []cniapi.VLAN{{ID: 7, Network: "blue"}}
		}
		return pod, call
	}
	edit()
	pod, first := start("first", []byte("{}"))
	testkit.Must(r.T, r.Add(first))
	w.prepare(r, w.selection)
	annotations := edit()
	r.checkAll(r.T.Context())
	for _, f := range r.Report().Findings {
		if f.Object.Name == pod.Name && strings.Contains(f.Cause, "would not start again") {
			predicted = errors.New(f.Text())
		}
	}

	r.Del(first)
	_, second := start("second", annotations)
	return predicted, r.Add(second)
}
