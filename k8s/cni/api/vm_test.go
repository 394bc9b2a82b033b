// SPDX-License-Identifier: Apache-2.0

package api

import (
	"strings"
	"testing"
)

func FuzzVMEntrySelectsAnInterface(f *testing.F) {
	for text, want := range map[string]string{
		`[{"interface": "a-name-of-more-than-15-letters", "ips": ["10.0.0.5"]}, {"name": "red"}]`: "",
		`[{"name": "red", "interface": "a"}, {"name": "red", "interface": "default"}]`:            "",
		`red, blue@lan`:                                "",
		`[{"ips": ["10.0.0.5"]}]`:                      "selects no interface",
		`[{"name": "default/red"}]`:                    "not a Network's name",
		`[{"interface": "lan", "ip": "10.0.0.5"}]`:     "unknown field",
		`[{"interface": "lan", "ips": ["10.0.0"]}]`:    "interface lan: invalid address",
		`[{"interface": "lan"}, {"interface": "lan"}]`: "listed twice",
		`red, red`: "listed twice",
		`[{"name": "a", "default-route": []}, {"name": "b", "default-route": []}]`: "keep one",
	} {
		if _, err := ParseVMRequests(text); (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			f.Errorf("%s: got %v, want %q", text, err, want)
		}
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		list, _ := ParseVMRequests(text)
		for _, s := range list {
			if (s.Network == "" && s.Interface == "") || len(list) > MaxInterfaces {
				t.Errorf("accepted too many entries, or one that selects no interface: %+v", list)
			}
		}
	})
}
