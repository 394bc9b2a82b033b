// SPDX-License-Identifier: Apache-2.0

// Package netconf decodes CNI network configurations for the plugin, and for all code that must agree with it.
//
// Like the reference plugins, it uses encoding/json. So the letter case of a key does not matter, a repeated key
// replaces the earlier value, and repeated objects are merged.
package netconf

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"github.com/containernetworking/cni/pkg/types"
)

// Type is the value of "type" that names picot's plugin.
const Type = "picot"

// Config is the plugin's part of a CNI network configuration.
type Config struct {
	types.PluginConf
	Network string `json:"network"`
	// Trunk lists further Networks of the interface, each with its VLAN. Only ADD decodes it, so that a pod with
	// a wrong list can end.
	Trunk json.RawMessage `json:"trunk"`
	// WrapsPrimary, if true, makes the plugin run the plugins of the cluster's own configuration first.
	WrapsPrimary bool `json:"wrapsPrimary"`
	// IsDefaultGateway, if true, gives the pod default routes via the network's gateway.
	IsDefaultGateway bool `json:"isDefaultGateway"`
	// DeviceType is the type of the pod's interface: "veth" (the default) or "tap".
	DeviceType string `json:"deviceType"`
	// MultiQueue, if true, gives the pod's tap device multiple queues.
	MultiQueue bool `json:"multiQueue"`
	// Device is the name of an existing device of the node to use as the pod's port.
	Device string `json:"device"`
	// DeviceID is the PCI address of an SR-IOV virtual function whose representor becomes the pod's port.
	DeviceID string `json:"deviceID"`
	// IPAM shadows PluginConf.IPAM, which has only the type.
	IPAM          IPAM `json:"ipam"`
	RuntimeConfig struct {
		DeviceID string   `json:"deviceID"`
		MAC      string   `json:"mac"`
		IPs      []string `json:"ips"`
		// Bandwidth is decoded only if the pod uses picot.
		Bandwidth json.RawMessage `json:"bandwidth"`
		// Annotations are the pod's annotations, or nil if the container runtime passes none. The plugin uses
		// them only to decide whether to call the agent; the agent reads the Pod from the API server.
		Annotations map[string]string `json:"io.kubernetes.cri.pod-annotations"`
	} `json:"runtimeConfig"`
}

// Parse decodes the input of the plugin. With an error, it still returns each field that is valid. A running pod may
// have that configuration, and its policies and its DEL need those fields.
func Parse(text []byte) (Config, error) {
	var c Config
	var exact map[string]json.RawMessage
	// IPAM.UnmarshalJSON cannot return an error without ending the decoding.
	var ipam struct {
		IPAM struct{} `json:"ipam"`
	}
	err := cmp.Or(
		json.Unmarshal(text, &ipam), json.Unmarshal(text, &c), json.Unmarshal(text, &exact),
		// The runtime and Multus add these keys. A tenant must not override them with another spelling.
		replace(&c.RuntimeConfig, exact["runtimeConfig"]),
		replace(&c.DeviceID, exact["deviceID"]),
		replace(&c.RawPrevResult, exact["prevResult"]),
		replace(&c.ValidAttachments, exact["cni.dev/valid-attachments"]),
	)
	return c, Explain(err)
}

// replace sets a field to a JSON value, unless that is nil.
func replace[T any](field *T, text json.RawMessage) error {
	if text == nil {
		return nil
	}
	var value T
	err := json.Unmarshal(text, &value)
	*field = value
	return err
}

// Explain describes a value of the wrong type without the names of Go. It returns any other error unchanged.
func Explain(err error) error {
	wrong, ok := errors.AsType[*json.UnmarshalTypeError](err)
	if !ok {
		return err
	}
	want := "a whole number without quotes"
	switch wrong.Type.Kind() {
	case reflect.Bool:
		want = "true or false without quotes"
	case reflect.String:
		want = "a string in quotes"
	case reflect.Slice:
		want = "a list in [ ]"
	case reflect.Map, reflect.Struct:
		want = "an object in { }"
	}
	return fmt.Errorf("%s is a JSON %s: write %s", cmp.Or(wrong.Field, "the configuration"), wrong.Value, want)
}

// Entries returns the plugins' entries in the configuration of a NetworkAttachmentDefinition. As for Multus, a
// configuration with a type is a single entry. It returns none for a malformed configuration.
//
// libcni encodes each entry again before it runs the plugin. That sorts the keys, and so decides which of two spellings
// counts. Entries does the same.
func Entries(config []byte) (entries []json.RawMessage) {
	var top struct{ Type string }
	var fields map[string]any
	if cmp.Or(json.Unmarshal(config, &top), json.Unmarshal(config, &fields)) != nil {
		return nil
	}
	plugins, _ := fields["plugins"].([]any)
	if top.Type != "" {
		plugins = []any{fields}
	}
	for _, plugin := range plugins {
		text, _ := json.Marshal(plugin) // a decoded value can be encoded
		entries = append(entries, text)
	}
	return entries
}
