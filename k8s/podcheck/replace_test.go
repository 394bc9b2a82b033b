// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/cni/multus"
)

// replacedPod is a pod that lacks its interface in the Network red.
type replacedPod struct {
	spec       string // the Network gets it after the pod has started
	networks   string // picot's annotation
	multus     string // Multus' annotation
	definition string // the configuration of shop/lan, if it is not the simplest one
	key, value string // a further annotation
	address    string // the pod's address on eth0
	lost       bool   // the pod had the interface, and still has its endpoint
	before     func(*rig)
	refusal    string // a part of the reason why the pod stays
}

const (
	noAddressChoice = `{"grants": [{"namespaces": ["*"], "chooseAddress": "None"}]}`
	noMACChoice     = `{"grants": [{"namespaces": ["*"], "chooseMAC": false}]}`
	asksForAddress  = `[{"name": "red", "ips": ["10.0.0.5"]}]`
	asksForMAC      = `[{"name": "red", "mac": "02:00:00:00:00:05"}]`
)

// rival returns a function that starts a pod of another namespace with picot's annotation.
func rival(networks string) func(*rig) {
	return func(r *rig) {
		pod := cnitest.PodIn("bank", "rival")
		pod.Annotations[wellknown.NetworksAnnotation] = networks
		testkit.Must(r.T, r.Add(r.Request(pod, "", "eth0")))
	}
}

// A pod that runs without an interface is better than a replacement that the agent refuses.
func TestPodStaysIfItsReplacementWouldBeRefused(t *testing.T) {
	const oneAddress = `{"allocation": {"ranges": ["10.0.0.5/32"]}}`
	const plainSwitch = `{"prefixes": null, "portSecurity": "MAC"}`
	definition := func(fields string) string { return `{"type": "picot", "network": "red", ` + fields + `}` }
	hostLocal := definition(`"ipam": {"type": "host-local", "subnet": "10.0.0.0/24"}`)
	for name, x := range map[string]replacedPod{
		"eth0 outside the prefix":                  {networks: "red", address: "10.244.0.7"},
		"eth0 in the prefix":                       {networks: "red", address: "10.0.0.7", refusal: "contains the pod's address"},
		"the name eth0":                            {networks: "red@eth0", refusal: "already has an interface eth0"},
		"Multus, eth0 in the prefix":               {multus: "lan", address: "10.0.0.7", refusal: "contains the pod's address"},
		"Multus, the name eth0":                    {multus: "lan@eth0", refusal: "already has an interface eth0"},
		"Multus, a name twice":                     {multus: "lan, lan@net1", refusal: "already has an interface net1"},
		"Multus, a new eth0":                       {key: multus.DefaultAnnotation, value: "shop/lan", address: "10.0.0.7"},
		"Multus, a switch twice with reservations": {multus: "lan, lan", spec: plainSwitch, key: wellknown.KeepAddressesAnnotation, value: "true"},
		"no request":                               {networks: "red"},
		"an allowed address":                       {networks: asksForAddress},
		"its own address":                          {networks: asksForAddress, lost: true},
		"its own MAC":                              {networks: asksForMAC, lost: true},
		"a pool that it fills":                     {networks: asksForAddress, lost: true, spec: oneAddress},
		"a reservation":                            {networks: "red", key: wellknown.KeepAddressesAnnotation, value: "true"},
		"a virtual address":                        {networks: "red", key: wellknown.VirtualAddressesAnnotation, value: "red=10.0.0.9"},
		"outside the prefixes":                     {networks: `[{"name": "red", "ips": ["10.9.0.5"]}]`, refusal: "outside the prefixes"},
		"a switch twice":                           {networks: "red, red", spec: plainSwitch},
		"a switch twice with one MAC": {networks: `[{"name": "red", "mac": "02:00:00:00:00:05"}, {"name": "red", "mac": "02:00:00:00:00:05"}]`,
			spec: plainSwitch, refusal: "the same MAC or address"},
		"a missing Network":       {networks: "red, gone", refusal: "gone"},
		"no choice of addresses":  {networks: asksForAddress, spec: noAddressChoice, refusal: "choose the address"},
		"a withdrawn choice":      {networks: asksForAddress, lost: true, spec: noAddressChoice, refusal: "choose the address"},
		"no choice of the MAC":    {networks: asksForMAC, spec: noMACChoice, refusal: "choose its MAC"},
		"outside the pool":        {networks: asksForAddress, spec: `{"allocation": {"ranges": ["10.0.0.128/25"]}}`, refusal: "out of the pool"},
		"a taken address":         {networks: asksForAddress, before: rival(asksForAddress), refusal: "address is taken"},
		"a taken MAC":             {networks: asksForMAC, before: rival(asksForMAC), refusal: "belongs to"},
		"a full pool":             {networks: "red", spec: oneAddress, before: rival(asksForAddress), refusal: "no free address"},
		"a spent quota":           {networks: "red", before: func(r *rig) { r.QuotaIsSpent.Store(true) }, refusal: "create NetworkEndpoint"},
		"no gateway":              {networks: `[{"name": "red", "default-route": []}]`, refusal: "needs a gateway"},
		"no router":               {networks: "red", key: wellknown.RouterAnnotation, value: "true", refusal: "be a router"},
		"a bad virtual address":   {networks: "red", key: wellknown.VirtualAddressesAnnotation, value: "rde=10.0.0.9", refusal: "rde"},
		"a bad next hop":          {networks: "red", key: wellknown.NextHopForAnnotation, value: "default", refusal: wellknown.NextHopForAnnotation},
		"a bad group":             {networks: "red", key: wellknown.GroupsAnnotation, value: "red=10.0.0.9", refusal: wellknown.GroupsAnnotation},
		"a bad switch":            {networks: "red", key: wellknown.GROAnnotation, value: "yes", refusal: wellknown.GROAnnotation},
		"Multus":                  {multus: `[{"name": "lan", "ips": ["10.0.0.5/24"]}]`},
		"Multus, an address":      {multus: `[{"name": "lan", "ips": ["10.0.0.5/24"]}]`, spec: noAddressChoice, refusal: "choose the address"},
		"Multus, a MAC":           {multus: `[{"name": "lan", "mac": "02:00:00:00:00:05"}]`, spec: noMACChoice, refusal: "choose its MAC"},
		"Multus, cni-args":        {multus: `[{"name": "lan", "cni-args": {"ips": ["10.0.0.5"]}}]`, spec: noAddressChoice, refusal: "choose the address"},
		"Multus, no definition":   {multus: "lan, gone", refusal: "shop/gone"},
		"Multus, a Network twice": {multus: "lan, lan", refusal: "already has interface"},
		"args":                    {multus: "lan", definition: definition(`"args": {"cni": {"ips": ["10.0.0.5"]}}`), spec: noAddressChoice, refusal: "choose the address"},
		"another MTU":             {multus: "lan", definition: definition(`"mtu": 999`), refusal: "mtu 999"},
		"a field of bridge":       {multus: "lan", definition: definition(`"vlan": 5`), refusal: "lacks the field"},
		"a missing VLAN":          {multus: "lan", definition: definition(`"trunk": [{"vlan": 5, "network": "gone"}]`), refusal: "gone"},
		"a trunk":                 {multus: "lan", definition: definition(`"trunk": [{"vlan": 5, "network": "blue"}]`)},
		"dhcp":                    {multus: "lan", definition: definition(`"ipam": {"type": "dhcp"}`), refusal: "does not allow ipam"},
		"host-local":              {multus: "lan", definition: hostLocal},
		"host-local, no choice":   {multus: "lan", definition: hostLocal, spec: noAddressChoice, refusal: "choose the address"},
		"static, a taken address": {multus: "lan", definition: definition(`"ipam": {"type": "static", "addresses": [{"address": "10.0.0.5/24"}]}`),
			before: rival(asksForAddress), refusal: "address is taken"},
		"host-local, its end taken": {multus: "lan", definition: hostLocal, before: rival(`[{"name": "red", "ips": ["10.0.0.254"]}]`)},
		"host-local, a next hop at its end": {multus: "lan", definition: hostLocal,
			spec: `{"gateway": {"addresses": ["10.0.0.1"]}, "routes": [{"to": "0.0.0.0/0", "via": ["10.0.0.254"]}]}`},
		"host-local, its only address taken": {multus: "lan", before: rival(asksForAddress), refusal: "address is taken",
			definition: definition(`"ipam": {"type": "host-local", "subnet": "10.0.0.0/24", "rangeStart": "10.0.0.5", "rangeEnd": "10.0.0.5"}`)},
		"host-local, the gateway at its end": {multus: "lan", spec: `{"gateway": {"addresses": ["10.0.0.254"]}}`,
			definition: definition(`"ipam": {"type": "host-local", "subnet": "10.0.0.0/24", "gateway": "10.0.0.254"}`)},
		"host-local, half of it outside the pool": {multus: "lan", definition: hostLocal, spec: `{"allocation": {"ranges": ["10.0.0.128/25"]}}`,
			refusal: "host-local may choose 10.0.0.2"},
		"an unknown plugin":  {multus: "lan", definition: `{"plugins": [{"type": "picot", "network": "red"}, {"type": "other"}]}`, refusal: `the plugin "other"`},
		"a misspelt trunk":   {multus: "lan", definition: definition(`"trunks": [{"vlan": 5, "network": "blue"}]`), refusal: "lacks the field trunks"},
		"a virtual function": {multus: "lan", definition: `{"plugins": [{"type": "host-device"}, {"type": "picot", "network": "red"}]}`},
	} {
		t.Run(name, func(t *testing.T) { inRig(t, x.check) })
	}
}

func (x replacedPod) check(r *rig) {
	r.Definition.Store(cmp.Or(x.definition, `{"type": "picot", "network": "red"}`))
	pod := cnitest.PodIn("shop", "web")
	for key, value := range map[string]string{wellknown.NetworksAnnotation: x.networks, multusNetworksKey: x.multus, x.key: x.value} {
		if value != "" {
			pod.Annotations[key] = value
		}
	}
	pod.OwnerReferences = []metav1.OwnerReference{{Kind: "StatefulSet", Name: "web", UID: "set", Controller: new(true)}}
	pod.Status.Phase = corev1.PodRunning
	if x.address != "" {
		pod.Status.PodIPs = []corev1.PodIP{{IP: x.address}}
	}
	call := r.Request(pod, "", "eth0")
	if x.lost {
		testkit.Must(r.T, r.Add(call))
		r.DevicesAreGone.Store(true)
	}
	if x.before != nil {
		x.before(r)
	}
	r.EditRed(cmp.Or(x.spec, "{}"))
	objects := func() int {
		return len(apisim.All[*v1alpha1.Neighbor](r.API)) + len(apisim.All[*v1alpha1.NetworkEndpoint](r.API))
	}
	before := objects()
	r.checkFor(time.Minute)
	stored, err := r.o.Client.Core().Pods("shop").Get(r.T.Context(), "web", metav1.GetOptions{})
	testkit.Must(r.T, err)
	replaced := stored.Labels[wellknown.ReplaceLabel] != ""
	_, reason, _ := strings.Cut(strings.Join(r.Report().Findings.Strings(), "\n"), " not start")
	if replaced != (x.refusal == "") || !strings.Contains(reason, x.refusal) {
		r.T.Errorf("the pod is replaced: %t; got the reason %q, want %q", replaced, reason, x.refusal)
	}
	if after := objects(); after != before {
		r.T.Errorf("the check has changed the number of Neighbors and endpoints from %d to %d", before, after)
	}
}

func TestInterfaceFromAFileCountsForTheReplacement(t *testing.T) {
	inRig(t, func(r *rig) {
		r.Definition.Store("") // Multus then reads a file
		pod := cnitest.PodIn("shop", "web")
		pod.Annotations[multusNetworksKey] = "lan"
		testkit.Must(r.T, r.Add(r.Request(pod, "red", "net1")))
		pod.Annotations[wellknown.NetworksAnnotation] = "red@net2"
		r.API.Put(pod.DeepCopy())
		if err := r.checkReplacement(r.T.Context(), pod, nil); !strings.Contains(fmt.Sprint(err), "already has interface net1") {
			r.T.Errorf("got %v, want that the pod would be in red twice", err)
		}
	})
}

func TestEth0FromTheDefaultConfigurationCountsForTheReplacement(t *testing.T) {
	for _, lost := range []bool{false, true} {
		test := func(r *rig) {
			r.Definition.Store(`{"type": "picot", "network": "red"}`)
			pod := cnitest.PodIn("shop", "web")
			pod.Annotations[multusNetworksKey] = "lan"
			testkit.Must(r.T, r.Add(r.Request(pod, "red", "eth0")))
			var defects []defect
			if lost {
				r.DevicesAreGone.Store(true)
				defects = []defect{{restart: true, network: "red", ifname: "eth0"}}
			}
			if err := r.checkReplacement(r.T.Context(), pod, defects); !strings.Contains(fmt.Sprint(err), "already has interface") {
				r.T.Errorf("got %v, want that the pod would be in red twice", err)
			}
		}
		t.Run(fmt.Sprint("lost=", lost), func(t *testing.T) { inRig(t, test) })
	}
}

func TestRehearsalReadsPodAndNamespaceOnce(t *testing.T) {
	inRig(t, func(r *rig) {
		r.EditRed(`{"prefixes": null, "portSecurity": "MAC"}`)
		r.Definition.Store(`{"type": "picot", "network": "red"}`)
		pod := cnitest.KeepingPod("shop", "web")
		pod.Annotations[multusNetworksKey] = "lan, lan"
		testkit.Must(r.T, r.Add(r.Request(pod, "red", "net1")))
		r.Link.TakeCosts()
		if err := r.checkReplacement(r.T.Context(), pod, nil); err != nil {
			r.T.Errorf("the replacement is refused: %v", err)
		}
		costs := r.Link.TakeCosts()
		for _, resource := range []string{"pods", "namespaces"} {
			if n := costs[apisim.Cause{Verb: "get", Resource: resource}].Requests; n != 1 {
				r.T.Errorf("%d reads of %s, want 1", n, resource)
			}
		}
	})
}
