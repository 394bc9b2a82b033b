// SPDX-License-Identifier: Apache-2.0

package api

import (
	"errors"
	"fmt"
	"strings"
)

// ParseVMRequests reads the annotation [wellknown.NetworksAnnotation] of a KubeVirt VM. There it adds no interfaces, but
// has settings for those in the VM's spec. An entry selects one by its name in that spec, by its Network, or by both.
// Only an entry with a Network selects a VLAN of a trunk.
func ParseVMRequests(text string) ([]Selection, error) {
	list, err := decodeNetworks(text, MaxInterfaces+MaxVLANs)
	if err != nil {
		return nil, err
	}
	for i, s := range list {
		if s.Network == "" && s.Interface == "" {
			return nil, errors.New(`an entry selects no interface: add "interface" with its name in the VM's spec, or "name" with its Network`)
		}
		if s.Network != "" && !IsNetworkName(s.Network) {
			return nil, fmt.Errorf(`%.80q is not a Network's name: correct it, or select the interface by "interface"`, s.Network)
		}
		if err := s.validateFields(); err != nil {
			return nil, fmt.Errorf("%s: %w", s.Target(), err)
		}
		for _, earlier := range list[:i] {
			switch {
			case earlier.Interface == s.Interface && earlier.Network == s.Network:
				return nil, fmt.Errorf("%s is listed twice: merge the entries", s.Target())
			case earlier.DefaultRoute != nil && s.DefaultRoute != nil:
				return nil, fmt.Errorf("%s and %s both have default-route: keep one", earlier.Target(), s.Target())
			}
		}
	}
	return list, nil
}

// Target describes the interface that an entry of a VM selects, such as "interface lan in Network red".
func (s *Selection) Target() string {
	text := strings.TrimSpace(fmt.Sprintf("interface %.80s", s.Interface))
	if s.Network != "" {
		text += " in Network " + s.Network
	}
	return text
}
