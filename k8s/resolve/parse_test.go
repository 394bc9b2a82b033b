// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// Every field of a Network's spec must change the result of ParseNetwork. Otherwise the API server would accept a field
// that has no effect.
func TestEveryFieldOfANetworkReachesTheModel(t *testing.T) {
	// The namespace admission check and the controller read these fields from the API object, so the model does not need them.
	notInModel := []string{"namespaceSelector", "attachmentDefinitions"}
	// examples holds a valid value for each field that is not a boolean.
	examples := map[string]string{
		"id":           "2",
		"prefixes":     "[10.1.0.0/24]",
		"mtu":          "1300",
		"gateway":      "{addresses: [10.0.0.2]}",
		"external":     "{device: eth1}",
		"routes":       "[{to: 0.0.0.0/0, via: [10.0.0.9]}]",
		"nat":          "{addresses: [10.0.0.9]}",
		"grants":       "[{namespaces: [routers]}]",
		"allocation":   "{exclude: [10.0.0.0/28]}",
		"multicast":    "Groups",
		"dhcp":         "{server: Network}",
		"learning":     "{enabled: false}",
		"portSecurity": "MAC",
		"portDriver":   "AFPacket",
		"bandwidth":    "{egress: 1M}",
		"isolation":    "{allow: []}",
	}
	parse := func(t *testing.T, change string) model.Network {
		var o v1alpha1.Network
		o.Name = "red"
		for _, spec := range []string{`{id: 1, prefixes: [10.0.0.0/24, "fd00::/64"], gateway: {addresses: [10.0.0.1]}}`, change} {
			if err := yaml.UnmarshalStrict([]byte(spec), &o.Spec); err != nil {
				t.Fatalf("%v: give the field a valid value in this test's examples", err)
			}
		}
		n, _ := ParseNetwork(&o)
		return n
	}
	for _, f := range reflect.VisibleFields(reflect.TypeFor[v1alpha1.NetworkSpec]()) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if slices.Contains(notInModel, name) {
			continue
		}
		t.Run(name, func(t *testing.T) {
			values := []string{"true", "false"}
			if v, ok := examples[name]; ok {
				values = []string{v}
			}
			for _, v := range values {
				if !reflect.DeepEqual(parse(t, name+": "+v), parse(t, "{}")) {
					return
				}
			}
			t.Errorf("spec.%s does not change model.Network: copy it in ParseNetwork in parse.go, and add a value to this test's examples", name)
		})
	}
}

func TestMTUIs1500UnlessTheSpecSaysOtherwise(t *testing.T) {
	for spec, want := range map[int32]int{0: 1500, 1446: 1446, 9000: 9000} {
		o := &v1alpha1.Network{Spec: v1alpha1.NetworkSpec{ID: 1, MTU: spec}}
		o.Name = "red"
		n, problems := ParseNetwork(o)
		if n.MTU != want || len(problems) > 0 {
			t.Errorf("spec.mtu %d gives the MTU %d and %v, want %d", spec, n.MTU, problems, want)
		}
	}
}
