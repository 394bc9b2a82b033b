// SPDX-License-Identifier: Apache-2.0

package ovnkube

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"

	"picot.dev/picot/gateway/static"
	"picot.dev/picot/internal/packet"
)

const (
	ovnGroup = "k8s.ovn.org"
	// L3Gateway is the annotation in which ovn-kubernetes describes a Node's gateway.
	L3Gateway = ovnGroup + "/l3-gateway-config"
)

var errMissing = errors.New("not set")

// fieldError prefixes err with the path of an invalid field, such as status.addresses[0].address.
func fieldError(err error, field string, at ...any) error {
	return fmt.Errorf("%s: %w", fmt.Sprintf(field, at...), err)
}

type metadata struct {
	Name        string            `json:"name"`
	Annotations map[string]string `json:"annotations"`
}

// ParseNode parses the JSON of a Node. It does not validate the annotation l3-gateway-config, because
// static.NodeCache does that later.
func ParseNode(raw []byte) (static.Node, error) {
	var in struct {
		Metadata metadata `json:"metadata"`
		Status   struct {
			Addresses []struct {
				Type    string `json:"type"`
				Address string `json:"address"`
			} `json:"addresses"`
		} `json:"status"`
	}
	if err := decode(raw, &in); err != nil {
		return static.Node{}, err
	}
	n := static.Node{Name: in.Metadata.Name, L3Gateway: in.Metadata.Annotations[L3Gateway]}
	if n.Name == "" {
		return static.Node{}, fieldError(errMissing, "metadata.name")
	}
	for i, a := range in.Status.Addresses {
		if a.Type != "InternalIP" {
			continue
		}
		ip, err := netip.ParseAddr(a.Address)
		if err != nil {
			return static.Node{}, fieldError(err, "status.addresses[%d].address", i)
		}
		n.InternalIPs = append(n.InternalIPs, ip.Unmap())
	}
	return n, nil
}

// parseCheckedNode is like ParseNode, but also rejects a malformed l3-gateway-config annotation.
func parseCheckedNode(raw []byte) (static.Node, error) {
	n, err := ParseNode(raw)
	if err != nil || n.L3Gateway == "" {
		return n, err
	}
	if _, err := static.ParseGateway(n.L3Gateway); err != nil {
		return n, fieldError(err, "metadata.annotations")
	}
	return n, nil
}

// ParseUplink parses the JSON of an UplinkState. An empty status is valid, and gives an uplink without
// addresses.
func ParseUplink(raw []byte) (static.Uplink, error) {
	var in struct {
		Spec struct {
			UplinkName string `json:"uplinkName"`
			NodeName   string `json:"nodeName"`
		} `json:"spec"`
		Status struct {
			MACAddress  string   `json:"macAddress"`
			IPAddresses []string `json:"ipAddresses"`
			OVSBridge   struct {
				Name string `json:"name"`
			} `json:"ovsBridge"`
		} `json:"status"`
	}
	if err := decode(raw, &in); err != nil {
		return static.Uplink{}, err
	}
	u := static.Uplink{Name: in.Spec.UplinkName, Node: in.Spec.NodeName, Bridge: in.Status.OVSBridge.Name, MAC: in.Status.MACAddress}
	switch {
	case u.Name == "":
		return static.Uplink{}, fieldError(errMissing, "spec.uplinkName")
	case u.Node == "":
		return static.Uplink{}, fieldError(errMissing, "spec.nodeName")
	}
	if u.MAC != "" {
		if _, err := packet.ParseMAC(u.MAC); err != nil {
			return static.Uplink{}, fieldError(err, "status.macAddress")
		}
	}
	for i, a := range in.Status.IPAddresses {
		p, err := netip.ParsePrefix(a)
		if err != nil {
			return static.Uplink{}, fieldError(err, "status.ipAddresses[%d]", i)
		}
		u.Addresses = append(u.Addresses, p)
	}
	return u, nil
}

// Network is a UserDefinedNetwork or a ClusterUserDefinedNetwork.
type Network struct {
	Name     string // the name that ovn-kubernetes gives the network in OVN
	Deleting bool   // true if the network's Kubernetes object has a deletion timestamp
}

// ParseNetwork parses the JSON of a UserDefinedNetwork or a ClusterUserDefinedNetwork.
func ParseNetwork(raw []byte) (Network, error) {
	var in struct {
		Metadata struct {
			Namespace         string `json:"namespace"`
			Name              string `json:"name"`
			DeletionTimestamp string `json:"deletionTimestamp"`
		} `json:"metadata"`
	}
	if err := decode(raw, &in); err != nil {
		return Network{}, err
	}
	owner := in.Metadata.Namespace
	if owner == "" {
		owner = "cluster_udn"
	}
	return Network{Name: owner + "_" + in.Metadata.Name, Deleting: in.Metadata.DeletionTimestamp != ""}, nil
}

func decode(raw []byte, out any) error {
	err := json.Unmarshal(raw, out)
	if t, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return fieldError(fmt.Errorf("unexpected %s", t.Value), "%s", t.Field)
	}
	return err
}
