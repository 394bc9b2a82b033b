// SPDX-License-Identifier: Apache-2.0

package api

import (
	"strings"
	"testing"
)

func FuzzTrunkHasEachVLANAndNetworkOnce(f *testing.F) {
	for text, want := range map[string]string{
		``:     "",
		`null`: "",
		`[]`:   "",
		`[{"vlan": 1, "network": "iot"}, {"vlan": 4094, "network": "lab"}]`: "",
		`[20, 30]`:                                                         "write it like",
		`{"vlan": 20, "network": "iot"}`:                                   "write it like",
		`[{"id": 20, "network": "iot"}]`:                                   `unknown field "id"`,
		`[{"vlan": "20-30", "network": "iot"}]`:                            "write it like",
		`[{"VLAN": 20, "network": "lan", "Network": "lab"}]`:               "",
		`[{"network": "iot"}]`:                                             "trunk[0]: invalid vlan 0",
		`[{"vlan": 4095, "network": "iot"}]`:                               "from 1 to 4094",
		`[{"vlan": 20}]`:                                                   "not a Network's name",
		`[{"vlan": 20, "network": "lan"}]`:                                 "the untagged Network is lan",
		`[{"vlan": 20, "network": "iot"}, {"vlan": 20, "network": "lab"}]`: "trunk[1]: VLAN 20 is listed twice",
		`[{"vlan": 20, "network": "iot"}, {"vlan": 30, "network": "iot"}]`: "trunk[1]: two VLANs have Network iot",
		"[" + strings.Repeat("{},", MaxVLANs) + "{}]":                      "at most 32",
	} {
		_, err := ParseTrunk([]byte(text), "lan")
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			f.Errorf("%s: got %v, want %q", text, err, want)
		}
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		trunk, _ := ParseTrunk([]byte(text), "lan")
		ids := map[int]bool{0: true}
		networks := map[string]bool{"lan": true}
		for _, v := range trunk {
			if ids[v.ID] || networks[v.Network] {
				t.Fatalf("%s has %v twice", text, v)
			}
			ids[v.ID] = true
			networks[v.Network] = true
			if card, id := SplitVLAN(VLANInterface("net1", v.ID)); card != "net1" || id != v.ID {
				t.Fatalf("VLAN %d of net1 is read as VLAN %d of %s", v.ID, id, card)
			}
		}
	})
}
