// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/netconf"
)

// A request is honoured or refused, but never ignored. This file reads the requests that reach the plugin in several
// ways, and those that only the reference plugins can honour.

// parseArgs returns the pairs of CNI_ARGS. It never fails, because most pairs are meant for other plugins.
func parseArgs(text string) map[string]string {
	pairs := map[string]string{}
	for pair := range strings.SplitSeq(text, ";") {
		key, value, _ := strings.Cut(pair, "=")
		pairs[key] = value
	}
	return pairs
}

// request holds what a pod asks of its interface.
type request struct {
	MAC string
	IPs []string
	MTU int // MTU is 0, or must equal that of the Network.

	Trunk []cniapi.VLAN
}

// readRequest sets call.asked. As with the reference plugins, a capability overrides "args", which overrides CNI_ARGS
// (CONVENTIONS.md of the CNI). The field "mac" comes last, as in macvlan. Multus uses CNI_ARGS even if the
// configuration lacks the capability.
func (c *call) readRequest() (err error) {
	c.asked.Trunk, err = cniapi.ParseTrunk(c.Trunk, c.Network)
	if err != nil {
		return fmt.Errorf("network configuration %s: %w", c.Name, err)
	}
	var conf struct {
		Args struct {
			CNI struct {
				MAC string   `json:"mac"`
				IPs []string `json:"ips"`
			} `json:"cni"`
		} `json:"args"`
		MAC           string `json:"mac"`
		MTU           int    `json:"mtu"`
		RuntimeConfig struct {
			IPRanges []any `json:"ipRanges"`
		} `json:"runtimeConfig"`
	}
	if err := json.Unmarshal(c.StdinData, &conf); err != nil {
		return fmt.Errorf("network configuration %s: %w", c.Name, netconf.Explain(err))
	}
	c.asked.MTU = conf.MTU
	if c.chained() {
		if conf.MAC != "" {
			return errors.New("behind another plugin the pod's annotation picot.dev/networks sets the MACs: remove mac from the configuration")
		}
		return nil // the runtime's requests are for the interface of the cluster's own plugin
	}
	if len(conf.RuntimeConfig.IPRanges) > 0 {
		return errors.New("picot takes no ipRanges from the runtime: remove that capability, and set spec.allocation of the Network or ipam.ranges")
	}
	args := conf.Args.CNI
	env := parseArgs(c.Args)
	c.asked.MAC = cmp.Or(c.RuntimeConfig.MAC, args.MAC, env["MAC"], conf.MAC)
	switch {
	case len(c.RuntimeConfig.IPs) > 0:
		c.asked.IPs = c.RuntimeConfig.IPs
	case len(args.IPs) > 0:
		c.asked.IPs = args.IPs
	case env["IP"] != "":
		c.asked.IPs = strings.Split(strings.ReplaceAll(env["IP"], " ", ""), ",")
	}
	return nil
}

// replacement returns the remedy for a field of bridge, macvlan, ipvlan, vlan or host-device that picot lacks. It returns
// "" for any other field, and for those that have an effect only together with one of these.
func replacement(field string) string {
	switch strings.ToLower(strings.ToUpper(field)) { // encoding/json also matches "ſ" with "s"
	case "vlan", "vlanid":
		return "name a Network whose external port is in that VLAN (docs/guides/lan.md#connect-a-network-to-a-vlan)"
	case "vlantrunk", "trunks": // the latter is a likely misspelling of trunk
		return `list a Network for each VLAN, like "trunk": [{"vlan": 20, "network": "iot"}]`
	case "isgateway":
		return "set spec.gateway of the Network; a pod never reaches its node through picot"
	case "ipmasq":
		return "run picot router in the Network (docs/guides/router.md)"
	case "portisolation":
		return "set spec.isolation of the Network"
	case "macspoofchk":
		return "rely on spec.portSecurity of the Network, which checks the MAC by default"
	case "hairpinmode":
		return "expect no frame to return to its sender"
	case "disablecontainerinterface":
		return "leave the interface up; a VM's pod sends nothing on it"
	case "enabledad":
		return "rely on picot, which allocates each address only once"
	case "linkincontainer":
		return `create a VLAN device in the pod on an interface with "trunk" (docs/guides/vlan-trunk.md)`
	case "bcqueuelen":
		return "set spec.multicast of the Network if the pod needs broadcasts"
	case "hwaddr", "kernelpath", "pcibusid":
		return `name the node's device in "device", or put the plugin host-device before picot ` +
			"(docs/reference/cni.md#a-device-that-the-node-has-already)"
	}
	return ""
}

// refuseOtherFields returns an error if the configuration asks for something that only a reference plugin does, or if
// macvlan would refuse one of its own fields.
func (c *call) refuseOtherFields() error {
	var fields map[string]any
	var macvlan struct {
		Master          string `json:"master"`
		Mode            string `json:"mode"`
		LinkInContainer bool   `json:"linkInContainer"`
		BcQueueLen      uint32 `json:"bcqueuelen"`
	}
	if err := cmp.Or(json.Unmarshal(c.StdinData, &fields), json.Unmarshal(c.StdinData, &macvlan)); err != nil {
		return fmt.Errorf("network configuration %s: %w", c.Name, netconf.Explain(err))
	}
	switch macvlan.Mode {
	case "", "bridge", "passthru", "l2", "l3", "l3s":
	case "private", "vepa": // with these modes, the pods of a node cannot reach each other directly
		return fmt.Errorf("picot lacks the mode %s: remove mode from the network configuration %s, and set spec.isolation in the Network",
			macvlan.Mode, c.Name)
	default:
		return fmt.Errorf("%.80q is no mode of macvlan or ipvlan: remove mode from the network configuration %s", macvlan.Mode, c.Name)
	}
	if fields["pciBusID"] == c.DeviceID {
		delete(fields, "pciBusID") // Multus passes the deviceID under both names
	}
	for _, field := range slices.Sorted(maps.Keys(fields)) {
		unset := slices.Contains([]string{"<nil>", "false", "0", "", "[]"}, fmt.Sprint(fields[field]))
		if remedy := replacement(field); remedy != "" && !unset {
			return fmt.Errorf("picot lacks the field %s: remove it from the network configuration %s, and %s", field, c.Name, remedy)
		}
	}
	return nil
}
