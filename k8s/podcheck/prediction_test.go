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
	behind      []string       // behind lists the entries after picot's in the definition.
	open        bool           // open is true if picot may be unable to know the result.
	runtime     *containerRuntime
	// These fields are only for a pod.
	second string // second is a further Network.
	keeps  bool   // keeps is true if the pod has a reservation.
	// trunk is true if the interface has the Network blue as a VLAN. It is only for a VM.
	trunk      bool
	macAddress string // macAddress is that of a VM's interface.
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
	behind      string
	macAddress  string
	// open is true if the result depends on what another plugin does. picot then need not know it.
	open bool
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
	w.macAddress = cmp.Or(x.macAddress, w.macAddress)
	w.open = w.open || x.open
	if x.behind != "" {
		w.behind = append(w.behind, x.behind)
	}
}

// usesHostLocal reports whether the workload's definition has that IPAM plugin.
func (w *workload) usesHostLocal() bool { return strings.Contains(w.list(), `"host-local"`) }

// The agent evicts a pod only if the next one starts, and reports a VM only if its next pod does not. Unless the result
// depends on another plugin, the converse holds too.
func TestEachPredictionEqualsTheDecisionOfAnADD(t *testing.T) {
	runtime := newContainerRuntime(t)
	for kind, run := range map[string]func(*rig, *workload) (predicted, decided error){"pod": replacePod, "Multus": replaceMultusPod, "VM": restartMachine} {
		t.Run(kind, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 2))
			check := func(list ...twist) (decided error) {
				w := &workload{selection: map[string]any{"name": "red"}, annotations: map[string]string{}, runtime: runtime}
				w.config = map[string]any{"type": "picot", "network": "red"}
				w.keeps = random.IntN(2) == 0
				w.trunk = random.IntN(4) == 0 || list[0].only == "VM"
				for _, x := range list {
					w.add(x)
				}
				// Another twist may forbid some of the addresses from which host-local chooses.
				open := w.open || (len(list) > 1 && w.usesHostLocal())
				var predicted error
				inRig(t, func(r *rig) { predicted, decided = run(r, w) })
				acts := (predicted != nil) == (kind == "VM")
				if (predicted == nil) != (decided == nil) && (acts || !open) {
					t.Errorf("%+v:\nthe prediction is %v\nbut ADD returns %v", w, predicted, decided)
				}
				return decided
			}
			all := slices.DeleteFunc(slices.Concat(twists(), pluginTwists()), func(x twist) bool { return x.only != "" && !strings.Contains(x.only, kind) })
			for _, x := range all {
				if got, want := fmt.Sprint(check(x)), cmp.Or(x.refusal, "<nil>"); !strings.Contains(got, want) {
					t.Errorf("%+v: ADD returns %s, want %q", x, got, want)
				}
			}
			pick := func() twist { return all[random.IntN(1+random.IntN(len(all)))] } // the harmless ones come first, and are likelier
			for range testkit.Size(10, 150) {
				_ = check(all[random.IntN(len(all))], pick(), pick()) // any result is valid
			}
			if kind == "pod" {
				return // it has no definition
			}
			for range testkit.Size(15, 300) {
				if x := randomHostLocal(random); check(x) != nil {
					t.Errorf("%+v: ADD fails", x)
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

// list returns the configuration in the workload's NetworkAttachmentDefinition.
func (w *workload) list() string {
	config, _ := json.Marshal(w.config) // these types cannot fail
	entries := slices.Concat([]string{string(config)}, w.behind)
	return `{"cniVersion": "1.0.0", "name": "lan", "plugins": [` + strings.Join(entries, ", ") + `]}`
}

// start runs the real plugins for a new pod.
func (w *workload) start(r *rig, pod *corev1.Pod, calls ...cniCall) error {
	attempts := 1
	if w.usesHostLocal() {
		attempts = 2 // its first address may be the Network's gateway or next hop
	}
	return w.runtime.start(r, pod, attempts, calls...)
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
	r.Definition.Store(w.list())
	maps.Copy(pod.Annotations, w.annotations)
	pod.Annotations[multusNetworksKey] = pod.Annotations[wellknown.NetworksAnnotation]
	delete(pod.Annotations, wellknown.NetworksAnnotation)
	w.place(r, pod)
	predicted = r.checkReplacement(r.T.Context(), pod, nil)

	r.Del(first)
	pod.UID = "replacement"
	var calls []cniCall
	for _, s := range multus.Selections(pod.Namespace, pod.Annotations) {
		calls = append(calls, cniCall{list: w.list(), ifname: s.Interface, ips: s.IPs, mac: s.MAC})
	}
	return predicted, w.start(r, pod, calls...)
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
	list := fmt.Sprintf(`{"cniVersion": "1.0.0", "name": "cluster", "plugins": [
		{"type": "picot", "capabilities": {%q: true}, "prevResult": {"cniVersion": "1.0.0"}}]}`, cniapi.PodAnnotations)
	return predicted, w.start(r, pod, cniCall{list: list, ifname: "eth0"})
}

// restartMachine starts a VM, writes the workload's requests to its template, and restarts it.
func restartMachine(r *rig, w *workload) (predicted, decided error) {
	spec := `{"networks": [{"name": "lan", "multus": {"networkName": "lan"}}]}`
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
	r.Definition.Store(w.list())
	spec = fmt.Sprintf(`{"networks": [{"name": "lan", "multus": {"networkName": "lan"}}],
		"domain": {"devices": {"interfaces": [{"name": "lan", "macAddress": %q}]}}}`, w.macAddress)
	annotations := edit()
	r.checkAll(r.T.Context())
	for _, f := range r.Report().Findings {
		if f.Object.Name == pod.Name && strings.Contains(f.Cause, "would not start again") {
			predicted = errors.New(f.Text())
		}
	}

	r.Del(first)
	second, _ := start("second", annotations)
	second.Annotations[multusNetworksKey] = "lan@" + cnitest.LANInPod
	return predicted, w.start(r, second, cniCall{list: w.list(), ifname: cnitest.LANInPod, mac: w.macAddress})
}
