// SPDX-License-Identifier: Apache-2.0

package multus

import (
	"fmt"
	"strings"
	"testing"
)

func TestMultusAnnotationNamesDefinitions(t *testing.T) {
	for text, want := range map[string]string{
		"":                       "[]",
		"red, other/blue@data0":  "[ns/red other/blue]",
		"../x, a/../b, Red, red": "[ns/red]",
		`[{"name": "red", "ips": ["10.0.0.1"]}, {"name": "blue", "namespace": "other"}]`: "[ns/red other/blue]",
		`[{"name": "red"`: "[]",
	} {
		if got := fmt.Sprint(Definitions("ns", text)); got != want {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

// The function Definitions must return only safe names, because the names become part of the URL path of an API
// request.
func FuzzMultusAnnotation(f *testing.F) {
	f.Add("a/b@c," + strings.Repeat("x,", 100))
	f.Add(`[{"name": "../secrets", "namespace": ".."}]`)
	f.Fuzz(func(t *testing.T, text string) {
		names := Definitions("ns", text)
		if len(names) > maxDefinitions {
			t.Errorf("got %d names, want at most maxDefinitions", len(names))
		}
		for _, n := range names {
			if n.Name == "" || strings.Count(n.String(), "/") != 1 || strings.Contains(n.String(), "..") {
				t.Errorf("the name %q is not safe in a URL path", n)
			}
		}
	})
}

func TestDefaultRouteBelongsToOneInterface(t *testing.T) {
	for text, want := range map[string]bool{
		"red": false,
		`[{"name": "red", "default-route": ["10.0.0.1"]}]`:             true,
		`[{"name": "red", "default-route": []}]`:                       true,
		`[{"name": "red"}, {"name": "blue", "default-route": []}]`:     false,
		`[{"name": "red", "interface": "data0", "default-route": []}]`: false,
	} {
		if got := RequestFor(map[string]string{Annotation: text}, "net1").DefaultRoute != nil; got != want {
			t.Errorf("%s: net1 has the default route: %t, want the opposite", text, got)
		}
		if got := HasDefaultRoute(map[string]string{Annotation: text}); got != (text != "red") {
			t.Errorf("%s: some interface has the default route: %t, want the opposite", text, got)
		}
	}
}

const someInterfaces = `{"kind": "VirtualMachineInstance", "status": {"interfaces": [{"name": "a", "mac": "02-AB-00-00-00-07"}]},
	"spec": {"domain": {"devices": {"interfaces": [{"name": "b", "state": "absent"}]}},
	"networks": [{"name": "default", "pod": {}}, {"name": "a", "multus": {"networkName": "red"}},
	{"name": "lan", "multus": {"networkName": "ns/red", "default": true}}, {"name": "b", "multus": {"networkName": "blue"}}]}}`

func TestInterfacesOfAVMHaveKubeVirtsNames(t *testing.T) {
	vm, err := ParseVM([]byte(someInterfaces))
	if err != nil {
		t.Fatal(err)
	}
	for ifname, want := range map[string]VMInterface{
		"podca978112ca1": {Name: "a", ID: "podca978112ca1", Alias: "net1", Definition: "red", MAC: "02:ab:00:00:00:07"},
		"pod094a367b026": {Name: "lan", ID: "pod094a367b026", Alias: "eth0", Definition: "ns/red"},
		"net2":           {Name: "b", ID: "pod3e23e816003", Alias: "net2", Definition: "blue", Unplugged: true},
		"net3":           {},
	} {
		if got := vm.Interface(ifname); got != want {
			t.Errorf("%s: got %+v, want %+v", ifname, got, want)
		}
	}
}

func TestNetworkOfAnUnknownKindIsNoInterfaceOfThePod(t *testing.T) {
	vm, err := ParseVM([]byte(`{"spec": {"networks": [{"name": "a", "resourceClaim": {"claimName": "card"}},
		{"name": "default", "pod": {}}, {"name": "lan", "multus": {"networkName": "red"}}]}}`))
	if err != nil {
		t.Fatal(err)
	}
	for ifname, want := range map[string]string{"eth0": "default", "net1": "lan", "podca978112ca1": ""} {
		if got := vm.Interface(ifname).Name; got != want {
			t.Errorf("%s belongs to the network %q, want %q", ifname, got, want)
		}
	}
}

func FuzzVMInterfaces(f *testing.F) {
	f.Add([]byte(someInterfaces))
	f.Fuzz(func(t *testing.T, body []byte) {
		vm, err := ParseVM(body)
		if err != nil {
			return
		}
		for _, x := range vm.Interfaces {
			if !IsInterfaceID(x.ID) || IsInterfaceID(x.Alias) {
				t.Errorf("invalid interface %+v", x)
			}
		}
	})
}
