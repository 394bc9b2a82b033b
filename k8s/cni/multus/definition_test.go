// SPDX-License-Identifier: Apache-2.0

package multus

import (
	"fmt"
	"testing"
)

// A NetworkAttachmentDefinition that uses picot must never be mistaken for a definition of another plugin. The agent
// silently ignores the policies for the definitions of other plugins.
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
