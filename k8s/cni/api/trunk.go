// SPDX-License-Identifier: Apache-2.0

package api

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// MaxVLANs is the maximum number of VLANs in a trunk.
const MaxVLANs = 32

// VLAN is a Network that an interface joins under a tag. It is an ordinary port of that Network, and only the pod
// knows the tag.
type VLAN struct {
	ID      int    `json:"vlan"`
	Network string `json:"network"`
}

// ParseTrunk reads the field "trunk" of a network configuration, which may be absent. untagged is the field "network".
func ParseTrunk(text []byte, untagged string) (trunk []VLAN, err error) {
	if len(text) == 0 {
		return nil, nil
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(&trunk); err != nil {
		return nil, fmt.Errorf(`trunk: %w: write it like [{"vlan": 20, "network": "iot"}], with one entry for each VLAN`, err)
	}
	if len(trunk) > MaxVLANs {
		return nil, fmt.Errorf("trunk has %d VLANs: list at most %d, and put the others on a second interface", len(trunk), MaxVLANs)
	}
	for i, v := range trunk {
		if err := v.validate(trunk[:i], untagged); err != nil {
			return nil, fmt.Errorf("trunk[%d]: %w", i, err)
		}
	}
	return trunk, nil
}

func (v VLAN) validate(earlier []VLAN, untagged string) error {
	switch {
	case v.ID < 1 || v.ID > 4094: // IEEE 802.1Q reserves 0 and 4095
		return fmt.Errorf(`invalid vlan %d: set "vlan" to a number from 1 to 4094`, v.ID)
	case !IsNetworkName(v.Network):
		return fmt.Errorf(`%.80q is not a Network's name: set "network" to the Network of VLAN %d`, v.Network, v.ID)
	case v.Network == untagged:
		return fmt.Errorf("the untagged Network is %s already: remove this entry, or name another Network", v.Network)
	case slices.ContainsFunc(earlier, func(e VLAN) bool { return e.ID == v.ID }):
		return fmt.Errorf("VLAN %d is listed twice: give each Network its own", v.ID)
	case slices.ContainsFunc(earlier, func(e VLAN) bool { return e.Network == v.Network }):
		return fmt.Errorf("two VLANs have Network %s: keep one of them", v.Network)
	}
	return nil
}

// vlanSeparator is not allowed in the name of a real interface.
const vlanSeparator = "--vlan"

// VLANInterface returns the name that stands for one VLAN of a pod's interface, such as net1--vlan20. No device has
// it. It is the Interface of the VLAN's [Attachment], and so ends the name of its NetworkEndpoint.
func VLANInterface(ifname string, vlan int) string {
	return labelOf(ifname) + vlanSeparator + strconv.Itoa(vlan)
}

// SplitVLAN undoes [VLANInterface]. It also accepts the name of a NetworkEndpoint, and then returns that of the trunk's
// untagged endpoint. For any other name it returns the name itself, and the VLAN 0.
func SplitVLAN(name string) (untagged string, vlan int) {
	if trunk, tag, ok := strings.CutLast(name, vlanSeparator); ok && trunk != "" {
		if id, err := strconv.ParseUint(tag, 10, 12); err == nil && id > 0 {
			return trunk, int(id)
		}
	}
	return name, 0
}

// IsVLAN reports whether the name of an interface or an endpoint is that of a trunk's VLAN.
func IsVLAN(name string) bool {
	_, id := SplitVLAN(name)
	return id != 0
}

// CardOf returns the interface that carries a VLAN. For a real interface it returns its own name.
func CardOf(ifname string) string {
	card, _ := SplitVLAN(ifname)
	return card
}
