// SPDX-License-Identifier: Apache-2.0

package multus

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/netconf"
)

// Selection is one entry in a pod's list of networks for Multus.
type Selection struct {
	types.NamespacedName
	Interface string         `json:"interface"`
	IPs       []string       `json:"ips"`
	MAC       string         `json:"mac"`
	CNIArgs   map[string]any `json:"cni-args"`
	// PortMappings are for the plugin "portmap".
	PortMappings []json.RawMessage `json:"portMappings"`
}

// Selections returns the interfaces that a pod with these annotations asks of Multus, with their names. Like
// [DefaultDefinition], it leaves out a default network without a namespace.
func Selections(namespace string, annotations map[string]string) []Selection {
	var all []Selection
	for _, s := range parseSelections("", annotations[DefaultAnnotation]) {
		s.Interface = cmp.Or(s.Interface, "eth0")
		all = append(all, s)
	}
	for i, s := range parseSelections(namespace, annotations[Annotation]) {
		s.Interface = cmp.Or(s.Interface, fmt.Sprintf("net%d", i+1))
		all = append(all, s)
	}
	return all
}

// parseSelections returns the entries of an annotation that name a definition.
func parseSelections(namespace, text string) (valid []Selection) {
	text = text[:min(len(text), cniapi.MaxAnnotation)] // parsing a longer list takes too much memory
	var list []Selection
	_ = json.Unmarshal([]byte(text), &list) // a field of the wrong type leaves the others intact
	if list == nil {
		for part := range strings.SplitSeq(text, ",") {
			name, ifname, _ := strings.Cut(strings.TrimSpace(part), "@")
			slash := strings.Index(name, "/")
			list = append(list, Selection{Namespace: name[:max(slash, 0)], Name: name[slash+1:], Interface: ifname})
		}
	}
	for _, s := range list[:min(len(list), maxDefinitions)] {
		s.Namespace = cmp.Or(s.Namespace, namespace)
		if len(validation.IsDNS1123Label(s.Namespace))+len(validation.IsDNS1123Subdomain(s.Name)) == 0 {
			valid = append(valid, s)
		}
	}
	return valid
}

// Invocation is what Multus gives to picot's plugin for one interface.
type Invocation struct {
	Config []byte
	Args   string // Args is the value of CNI_ARGS.
}

// Invocation returns how Multus would call picot for a selection of the definition. ok is false if the definition
// does not name picot.
func (d *Definition) Invocation(s *Selection) (_ Invocation, ok bool) {
	before, text, _ := d.plugins()
	var config map[string]any
	if json.Unmarshal(text, &config) != nil {
		return Invocation{}, false
	}
	config["name"] = s.Name
	config["cniVersion"] = "1.0.0"
	section := func(in map[string]any, key string) map[string]any {
		m, ok := in[key].(map[string]any)
		if !ok {
			m = map[string]any{}
			in[key] = m
		}
		return m
	}
	maps.Copy(section(section(config, "args"), "cni"), s.CNIArgs)
	parsed, _ := netconf.Parse(text) // the plugin reports the error
	passed := map[string]any{}
	if parsed.Capabilities["ips"] && len(s.IPs) > 0 {
		passed["ips"] = s.IPs
	}
	if parsed.Capabilities["mac"] && s.MAC != "" {
		passed["mac"] = s.MAC
	}
	if len(passed) > 0 {
		config["runtimeConfig"] = passed
	}
	if len(before) > 0 {
		config["prevResult"] = map[string]any{"cniVersion": "1.0.0"}
		if parsed.Network != "" && parsed.Device == "" {
			// The device plugin chooses a virtual function only when the pod starts.
			config["device"] = UnknownDevice
			config["deviceID"] = ""
			delete(config, "pciBusID")
		}
	}
	text, err := json.Marshal(config)
	return Invocation{Config: text, Args: "IP=" + strings.Join(s.IPs, ",") + ";MAC=" + s.MAC}, err == nil
}

// UnknownDevice stands for the representor of a virtual function in an [Invocation]. No device can have this name.
const UnknownDevice = "of a virtual function"

// plugins returns picot's entry in the definition's configuration, and the entries before and after it. It returns
// nothing if there is no such entry.
func (d *Definition) plugins() (before []json.RawMessage, picot json.RawMessage, after []json.RawMessage) {
	all, _ := d.entries()
	i := slices.IndexFunc(all, func(text json.RawMessage) bool {
		config, _ := netconf.Parse(text)
		return config.Type == netconf.Type
	})
	if i < 0 {
		return nil, nil, nil
	}
	return all[:i], all[i], all[i+1:]
}
