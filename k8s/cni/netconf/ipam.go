// SPDX-License-Identifier: Apache-2.0

package netconf

import (
	"bytes"
	"slices"
	"strings"

	strictjson "sigs.k8s.io/json"
)

// IPAM is the section "ipam" with all its fields. A field that [IPAMFields] lists has the spelling of that list. Whole
// numbers are int64.
type IPAM map[string]any

// IPAMFields returns the fields that a CNI configuration may pass to an IPAM plugin, or nil if picot does not
// support that plugin. Fields that name a file or a server are not allowed, because a tenant may write the
// configuration and IPAM plugins run as root.
func IPAMFields(plugin string) []string {
	switch plugin {
	case "host-local":
		return []string{"type", "ranges", "subnet", "rangeStart", "rangeEnd", "gateway", "routes"}
	case "static":
		return []string{"type", "addresses", "routes", "dns"}
	case "dhcp":
		return []string{"type", "request", "provide", "priority"}
	}
	return nil
}

// UnmarshalJSON adds the fields of an object in their order, as encoding/json does for the struct of an IPAM plugin. It
// ignores any other value.
func (m *IPAM) UnmarshalJSON(text []byte) error {
	if !bytes.HasPrefix(text, []byte("{")) {
		return nil
	}
	if *m == nil {
		*m = IPAM{}
	}
	known := slices.Concat(IPAMFields("host-local"), IPAMFields("static"), IPAMFields("dhcp"))
	d := strictjson.NewDecoderCaseSensitivePreserveInts(bytes.NewReader(text))
	if _, err := d.Token(); err != nil {
		return err
	}
	for d.More() {
		token, err := d.Token()
		if err != nil {
			return err
		}
		key, _ := token.(string)
		if i := slices.IndexFunc(known, func(name string) bool { return strings.EqualFold(name, key) }); i >= 0 {
			key = known[i]
		}
		var value any
		if err := d.Decode(&value); err != nil {
			return err
		}
		(*m)[key] = value
	}
	return nil
}
