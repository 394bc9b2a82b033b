// SPDX-License-Identifier: Apache-2.0

package multus

import (
	"fmt"
	"strings"
	"testing"

	cniapi "picot.dev/picot/k8s/cni/api"
)

// A NetworkAttachmentDefinition that uses picot must never be mistaken for a definition of another plugin. The agent
// silently ignores the policies for the definitions of other plugins.
func TestDefinitionIsAnotherPluginsOnlyWithoutPicot(t *testing.T) {
	for config, want := range map[string]string{
		`{"type": "picot", "network": "red"}`: "[red] true",
		`{"type": "macvlan"}`:                 "[] true",
		``:                                    "[] false",
		`{"plugins": [{"type": "bridge"}, {"type": "picot"}]}`: "[] false",
	} {
		d := Definition{Spec: fmt.Appendf(nil, `{"config": %q}`, config)}
		if networks, known := d.Networks(); fmt.Sprint(networks, " ", known) != want {
			t.Errorf("%s: Networks %q, known %t; want %q", config, networks, known, want)
		}
	}
}

func TestDefinitionHasAllNetworksOfItsTrunk(t *testing.T) {
	networksOf := func(fields string) []string {
		d := Definition{Spec: fmt.Appendf(nil, `{"config": %q}`, `{"plugins": [{"type": "picot", `+fields+`}]}`)}
		networks, _ := d.Networks()
		return networks
	}
	for _, c := range []struct{ name, fields, want string }{
		{"a trunk", `"trunk": [{"vlan": 20, "network": "iot"}, {"vlan": 30, "network": "lab"}], "network": "lan"`, "lan iot lab"},
		{"another letter case", `"Network": "lan", "TRUNK": [{"VLAN": 20, "Network": "iot"}]`, "lan iot"},
		{"a field of the wrong type", `"IPAM": 7, "multiQueue": "yes", "network": "lan"`, "lan"},
		{"mistakes", `"network": "lan", "trunk": [{"vlan": "20", "network": "iot"}, 7, {"network": "A B"}, {"network": "lab"}]`, "lan iot lab"},
		{"two spellings, of which libcni puts the small one last", `"network": "lan", "trunk": [{"vlan": 20, "network": "iot"}], "Network": "red", "Trunk": []`, "lan iot"},
	} {
		if got := strings.Join(networksOf(c.fields), " "); got != c.want {
			t.Errorf("%s: Networks %q, want %q", c.name, got, c.want)
		}
	}
	var long []string
	for i := range 2 * cniapi.MaxVLANs {
		long = append(long, fmt.Sprintf(`{"vlan": %d, "network": "n%[1]d"}`, i+1))
	}
	if got := networksOf(`"network": "lan", "trunk": [` + strings.Join(long, ",") + `]`); len(got) != 1+cniapi.MaxVLANs {
		t.Errorf("a list that is too long has %d Networks, want %d", len(got), 1+cniapi.MaxVLANs)
	}
}
