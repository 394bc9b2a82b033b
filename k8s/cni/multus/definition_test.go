// SPDX-License-Identifier: Apache-2.0

package multus

import (
	"fmt"
	"testing"
)

// A policy for a definition of another plugin is ignored without a finding, so none of picot's may look like one.
func TestDefinitionIsAnotherPluginsOnlyWithoutPicot(t *testing.T) {
	for config, want := range map[string]string{
		`{"type": "picot", "network": "red"}`: "red true",
		`{"type": "macvlan"}`:                 " true",
		``:                                    " false",
		`{"plugins": [{"type": "bridge"}, {"type": "picot"}]}`: " false",
	} {
		d := Definition{Spec: fmt.Appendf(nil, `{"config": %q}`, config)}
		if network, known := d.Network(); fmt.Sprint(network, " ", known) != want {
			t.Errorf("%s: Network %q, known %t; want %q", config, network, known, want)
		}
	}
}
