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

// The names become parts of a request's path.
func FuzzMultusAnnotation(f *testing.F) {
	f.Add("a/b@c," + strings.Repeat("x,", 100))
	f.Add(`[{"name": "../secrets", "namespace": ".."}]`)
	f.Fuzz(func(t *testing.T, text string) {
		names := Definitions("ns", text)
		if len(names) > maxDefinitions {
			t.Errorf("%d names", len(names))
		}
		for _, n := range names {
			if n.Name == "" || strings.Count(n.String(), "/") != 1 || strings.Contains(n.String(), "..") {
				t.Errorf("name %q", n)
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
		if got := HasDefaultRoute(text, "net1"); got != want {
			t.Errorf("%s: %t", text, got)
		}
	}
}
