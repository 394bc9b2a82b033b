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
	"picot.dev/picot/k8s/cni/multus"
)

// workload is a random pod or VM, and the state of its Networks when it starts again.
type workload struct {
	edits       []string // edits are merged into the spec of the Network red.
	selection   map[string]any
	annotations map[string]string
	rival       string         // rival is picot's annotation of a pod in another namespace.
	config      map[string]any // config is that of the NetworkAttachmentDefinition shop/lan.
	address     string         // address is that of eth0.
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
	config      map[string]any
	address     string
	// refusal is a part of an error that the twist can cause. The test fails unless an ADD has that error.
	refusal string
	only    string // only lists the kinds of workloads that can do it. It is empty for all.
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
		{edit: `{"prefixes": null, "gateway": null, "routes": null, "allocation": null, "portSecurity": "MAC"}`, second: "red", only: "pod, Multus"},
		{second: "blue", only: "pod"},
		{second: "red", refusal: "list each network once", only: "pod, Multus"},
		{second: "gone", refusal: "gone", only: "pod"},
		{edit: `{"allocation": {"ranges": ["10.0.0.5/32"]}}`, rival: asksForAddress, refusal: "no free address", only: "pod, Multus"},
		{edit: `{"mtu": 1280}`, refusal: "the trunk has only the MTU", only: "VM"},
		{config: map[string]any{"mtu": 1300}, edit: `{"mtu": 1400}`, refusal: "has the mtu 1300", only: "VM, Multus"},
		{config: map[string]any{"isDefaultGateway": true}, refusal: "needs a gateway", only: "VM, Multus"},
		{config: map[string]any{"vlan": 5}, refusal: "lacks the field", only: "VM, Multus"},
		{config: map[string]any{"ipam": map[string]any{"type": "host-local", "subnet": "10.0.0.0/24"}}, field: "ips", value: ips("10.0.0.5/24"),
			refusal: "an IPAM plugin assigns", only: "VM"},
		{field: "default-route", value: []string{}, refusal: "needs a gateway", only: "pod, VM"},
		{field: "interface", value: "eth0", refusal: "already has an interface", only: "pod"},
		{address: "10.0.0.77", refusal: "contains the pod's address"},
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
		{key: wellknown.AllocateFromAnnotation, text: "red=10.0.0.16/28"},
		{key: wellknown.AllocateFromAnnotation, text: "red=10.0.0.4/32", edit: noAddressChoice, refusal: "choose its addresses"},
		{key: wellknown.AllocateFromAnnotation, text: "red=10.0.0.4/32", edit: `{"allocation": {"exclude": ["10.0.0.4/32"]}}`, refusal: "has no address in"},
		{key: wellknown.AllocateFromAnnotation, text: "red=10.0.0.4", refusal: "replicas of a StatefulSet"},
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
	maps.Copy(w.config, x.config)
	w.address = cmp.Or(x.address, w.address)
	w.rival = cmp.Or(x.rival, w.rival)
	w.second = cmp.Or(x.second, w.second)
}

// The agent evicts a pod, or advises the restart of a VM, only if it predicts that the next pod starts.
func TestEachPredictionEqualsTheDecisionOfAnADD(t *testing.T) {
	for kind, run := range map[string]func(*rig, *workload) (predicted, decided error){"pod": replacePod, "Multus": replaceMultusPod, "VM": restartMachine} {
		t.Run(kind, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 2))
			all := slices.DeleteFunc(twists(), func(x twist) bool { return x.only != "" && !strings.Contains(x.only, kind) })
			var decisions []string
			for i := range 3 * len(all) {
				// Each twist comes alone first, and then with others.
				round := i / len(all)
				w := &workload{selection: map[string]any{"name": "red"}, annotations: map[string]string{}}
				w.config = map[string]any{"type": "picot", "network": "red"}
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

// place gives a pod the workload's address on eth0, and stores it.
func (w *workload) place(r *rig, pod *corev1.Pod) {
	pod.Status.PodIPs = []corev1.PodIP{{IP: cmp.Or(w.address, "10.244.0.7")}}
	r.API.Put(pod.DeepCopy())
}

// define stores the workload's NetworkAttachmentDefinition.
func (w *workload) define(r *rig) {
	config, err := json.Marshal(w.config)
	testkit.Must(r.T, err)
	r.Definition.Store(string(config))
}

// invoke calls the plugin as Multus does.
func invoke(r *rig, pod *corev1.Pod, s multus.Selection) error {
	d, err := multus.ReadDefinition(r.T.Context(), r.Client, s.NamespacedName)
	testkit.Must(r.T, err)
	call, _ := d.Invocation(&s)
	_, err = r.Invoke(pod, call, s.Interface)
	return err
}

// replaceMultusPod is like replacePod, for a pod that asks Multus for its interfaces.
func replaceMultusPod(r *rig, w *workload) (predicted, decided error) {
	pod := cnitest.PodIn("shop", "web")
	if w.keeps {
		pod = cnitest.KeepingPod("shop", "web")
	}
	first := r.Request(pod, "red", "net1")
	testkit.Must(r.T, r.Add(first))
	w.selection["name"] = "lan"
	selections := []map[string]any{w.selection}
	if w.second != "" {
		selections = append(selections, map[string]any{"name": "lan"})
	}
	w.prepare(r, selections...)
	w.define(r)
	maps.Copy(pod.Annotations, w.annotations)
	pod.Annotations[multusNetworksKey] = pod.Annotations[wellknown.NetworksAnnotation]
	delete(pod.Annotations, wellknown.NetworksAnnotation)
	w.place(r, pod)
	predicted = r.checkReplacement(r.T.Context(), pod, nil)

	r.Del(first)
	pod.UID = "replacement"
	for _, s := range multus.Selections(pod.Namespace, pod.Annotations) {
		if err := invoke(r, pod, s); err != nil {
			return predicted, err
		}
	}
	return predicted, nil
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
	w.place(r, pod)
	predicted = r.checkReplacement(r.T.Context(), pod, nil)

	r.Del(first)
	pod.UID = "replacement"
	_, decided = r.Invoke(pod, chainedInvocation(), "eth0")
	return predicted, decided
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
		w.place(r, pod)
		call := r.Request(pod, "red", cnitest.LANInPod)
		if w.trunk {
			call.Trunk = []cniapi.VLAN{{ID: 7, Network: "blue"}}
			w.config["trunk"] = call.Trunk
		}
		return pod, call
	}
	edit()
	pod, first := start("first", []byte("{}"))
	testkit.Must(r.T, r.Add(first))
	w.prepare(r, w.selection)
	w.define(r)
	annotations := edit()
	r.checkAll(r.T.Context())
	for _, f := range r.Report().Findings {
		if f.Object.Name == pod.Name && strings.Contains(f.Cause, "would not start again") {
			predicted = errors.New(f.Text())
		}
	}

	r.Del(first)
	second, _ := start("second", annotations)
	return predicted, invoke(r, second, multus.Selection{NamespacedName: multus.Definitions("shop", "lan")[0], Interface: cnitest.LANInPod})
}
