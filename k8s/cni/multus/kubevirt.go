// SPDX-License-Identifier: Apache-2.0

package multus

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/k8s/client"
)

// VMInterface is an interface that KubeVirt asks Multus for.
type VMInterface struct {
	// ID identifies the interface within its VM. It is "pod" and a hash of the interface's name in the VM's
	// spec, which is also how KubeVirt usually names the interface in the pod.
	ID string
	// Alias is the other name that the interface can have in a pod: eth0 if it replaces the cluster's network,
	// and otherwise net1, net2 and so on, as in the pods of KubeVirt before version 1.0.
	Alias string
	// Definition names the NetworkAttachmentDefinition, in a form that [Definitions] reads.
	Definition string
	// Unplugged is true if the spec asks KubeVirt to remove the interface.
	Unplugged bool
	// MAC is the address that a running guest has on the interface, or "".
	MAC string
}

var interfaceID = regexp.MustCompile(`^pod[0-9a-f]{11}$`)

// IsInterfaceID reports whether the name of a pod's interface has the form of [VMInterface.ID].
func IsInterfaceID(ifname string) bool { return interfaceID.MatchString(ifname) }

// instanceSpec holds the fields of a VirtualMachineInstance's spec that describe its interfaces.
type instanceSpec struct {
	Domain struct {
		Devices struct {
			Interfaces []device `json:"interfaces"`
		} `json:"devices"`
	} `json:"domain"`
	Networks []struct {
		Name   string `json:"name"`
		Multus *struct {
			NetworkName string `json:"networkName"`
			Default     bool   `json:"default"`
		} `json:"multus"`
	} `json:"networks"`
}

type device struct {
	Name  string `json:"name"`
	State string `json:"state"`
}

// ReadVMInterfaces returns the interfaces in the spec of a VirtualMachine or VirtualMachineInstance. It keeps
// nothing else of the spec, which can contain the guest's passwords.
func ReadVMInterfaces(ctx context.Context, api *client.Client, kind, namespace, name string) ([]VMInterface, error) {
	body, err := api.Core().RESTClient().Get().Timeout(requestTimeout).
		AbsPath("/apis/kubevirt.io/v1/namespaces", namespace, strings.ToLower(kind)+"s", name).DoRaw(ctx)
	var list []VMInterface
	if err == nil {
		list, err = parseVMInterfaces(body)
	}
	if err != nil {
		return nil, fmt.Errorf("read the interfaces of %s %s/%s: %w", kind, namespace, name, err)
	}
	return list, nil
}

func parseVMInterfaces(body []byte) (list []VMInterface, err error) {
	var object struct {
		metav1.TypeMeta
		Spec struct {
			instanceSpec
			Template struct {
				Spec instanceSpec `json:"spec"`
			} `json:"template"`
		} `json:"spec"`
		Status struct {
			Interfaces []struct {
				Name string `json:"name"`
				MAC  string `json:"mac"`
			} `json:"interfaces"`
		} `json:"status"`
	}
	if err := json.Unmarshal(body, &object); err != nil {
		return nil, err
	}
	spec := &object.Spec.instanceSpec
	if object.Kind == "VirtualMachine" {
		spec = &object.Spec.Template.Spec
	}
	macs := map[string]string{}
	for _, x := range object.Status.Interfaces {
		if mac, err := net.ParseMAC(x.MAC); err == nil {
			macs[x.Name] = mac.String()
		}
	}
	secondary := 0
	for _, n := range spec.Networks {
		if n.Multus == nil {
			continue
		}
		sum := sha256.Sum256([]byte(n.Name))
		x := VMInterface{ID: "pod" + hex.EncodeToString(sum[:])[:11], Alias: "eth0", Definition: n.Multus.NetworkName,
			Unplugged: slices.Contains(spec.Domain.Devices.Interfaces, device{n.Name, "absent"}), MAC: macs[n.Name]}
		if !n.Multus.Default {
			secondary++
			x.Alias = fmt.Sprint("net", secondary)
		}
		list = append(list, x)
	}
	return list, nil
}
