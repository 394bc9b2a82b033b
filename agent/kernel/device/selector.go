// SPDX-License-Identifier: Apache-2.0

package device

import (
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strings"
)

// Selector is one entry of the setting --uplink: a device name, a name pattern such as "en*", or a CIDR that
// contains an address of the device. Each Selector stands for one uplink. The zero Selector matches every
// device. Selectors can be compared with ==.
type Selector struct {
	text string
	cidr netip.Prefix
}

// ParseSelectors parses the entries of the setting --uplink.
func ParseSelectors(entries []string) ([]Selector, error) {
	var all []Selector
	for _, text := range entries {
		s := Selector{text: text}
		cidr, err := netip.ParsePrefix(text)
		_, notAddress := netip.ParseAddr(text)
		_, badPattern := path.Match(text, "")
		malformed := text == "" || notAddress == nil || badPattern != nil || strings.ContainsAny(text, "/: ")
		switch {
		case err == nil:
			s.cidr = cidr
		case malformed || (s.IsName() && len(text) > 15):
			return nil, fmt.Errorf("invalid device name %q: use a name, a pattern such as en*, or a CIDR such as 192.0.2.0/24", text)
		case s.IsName() && slices.Contains(all, s):
			return nil, fmt.Errorf("%s is given twice: list it once", text)
		}
		all = append(all, s)
	}
	return all, nil
}

// String returns the entry as the user wrote it.
func (s Selector) String() string { return s.text }

// IsSet reports whether the user wrote this Selector, that is, whether it differs from the zero Selector.
func (s Selector) IsSet() bool { return s.text != "" }

// IsName reports whether the Selector is the name of one device.
func (s Selector) IsName() bool { return s.IsSet() && !strings.ContainsAny(s.text, `/*?[\`) }

// Matches reports whether the Selector allows the device with the given name and addresses as an uplink.
func (s Selector) Matches(name string, addresses []netip.Addr) bool {
	if s.cidr.IsValid() {
		return slices.ContainsFunc(addresses, s.cidr.Contains)
	}
	matched, _ := path.Match(s.text, name) // ParseSelectors has checked the pattern
	return matched || !s.IsSet()
}

// Allows reports whether the node may use an address of the selected device as its own. Only a CIDR excludes
// addresses.
func (s Selector) Allows(a netip.Addr) bool { return !s.cidr.IsValid() || s.cidr.Contains(a) }
