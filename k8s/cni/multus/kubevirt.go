// SPDX-License-Identifier: Apache-2.0

package multus

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
)

// VM holds what picot uses of a VirtualMachine or VirtualMachineInstance of KubeVirt. It must not get the volumes,
// which can contain the guest's passwords.
type VM struct {
	metav1.ObjectMeta
	// TemplateAnnotations are those that a VirtualMachine gives to its next instance.
	TemplateAnnotations map[string]string
	// TemplateLabels are the labels of that instance.
	TemplateLabels map[string]string
	// MachineGeneration is, for an instance, the last generation of its VirtualMachine that had the instance's template.
	MachineGeneration string
	// Interfaces lists those in the cluster's network and in the networks of Multus.
	Interfaces []VMInterface
	// Networks is the number of all networks. It includes those of other kinds, such as resourceClaim.
	Networks int
	// Running is true for an instance whose guest runs.
	Running bool
	// DNS holds the pod's name servers and search domains. It is empty if they come from the cluster or the node.
	DNS corev1.PodDNSConfig
}

// VMInterface is an interface in the spec of a VM.
type VMInterface struct {
	Name string
	// ID is "pod" and a hash of Name, which is how KubeVirt usually names the interface in the pod.
	ID string
	// Alias is the other name that the interface can have in a pod: eth0 if it is the pod's first network,
	// and otherwise net1, net2 and so on, as in the pods of KubeVirt before version 1.0.
	Alias string
	// Definition names the NetworkAttachmentDefinition, in a form that [Definitions] reads. It is empty for the
	// cluster's network.
	Definition string
	// MAC is the address that a running guest has on the interface, or "".
	MAC string
	// RequestedMAC is the field macAddress, as the spec has it. It is empty with the binding masquerade, which hides
	// the guest's MAC from the network.
	RequestedMAC string
	// DHCPOptions are the interface's dhcpOptions. A reader that finds them invalid can replace them with DHCPProblem.
	DHCPOptions *v1alpha1.DHCPOptions
	DHCPProblem *model.Problem

	Unplugged  bool // the spec asks KubeVirt to remove the interface
	Bridge     bool // the interface has the binding bridge
	Masquerade bool // the interface has the binding masquerade
	MultiQueue bool // libvirt opens the interface's tap with several queues
}

// InPodAs reports whether KubeVirt connects x to the pod's interface ifname.
func (x *VMInterface) InPodAs(ifname string) bool { return ifname == x.ID || ifname == x.Alias }

// Interface returns the interface that KubeVirt connects to the pod's interface ifname, or the zero value.
func (vm *VM) Interface(ifname string) VMInterface {
	for _, x := range vm.Interfaces {
		if x.InPodAs(ifname) {
			return x
		}
	}
	return VMInterface{}
}

var interfaceID = regexp.MustCompile(`^pod[0-9a-f]{11}$`)

// IsInterfaceID reports whether the name of a pod's interface has the form of [VMInterface.ID].
func IsInterfaceID(ifname string) bool { return interfaceID.MatchString(ifname) }

// ReadVM reads a VirtualMachine or VirtualMachineInstance from the API server.
func ReadVM(ctx context.Context, api *client.Client, kind, namespace, name string) (vm *VM, err error) {
	body, err := getVM(api, kind, namespace, name).SetHeader("Accept", "application/json").DoRaw(ctx)
	if err == nil {
		vm, err = ParseVM(body)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s %s/%s: %w", kind, namespace, name, err)
	}
	return vm, nil
}

// CachedVersion returns the resourceVersion of a VirtualMachine or VirtualMachineInstance. It is cheaper than ReadVM,
// because the API server answers from its cache, and only with the metadata.
func CachedVersion(ctx context.Context, api *client.Client, kind, namespace, name string) (string, error) {
	var object metav1.PartialObjectMetadata
	body, err := getVM(api, kind, namespace, name).Param("resourceVersion", "0").
		SetHeader("Accept", "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1").DoRaw(ctx)
	if err == nil {
		err = json.Unmarshal(body, &object)
	}
	if err != nil {
		return "", fmt.Errorf("read %s %s/%s: %w", kind, namespace, name, err)
	}
	return object.ResourceVersion, nil
}

func getVM(api *client.Client, kind, namespace, name string) *rest.Request {
	return api.Core().RESTClient().Get().Timeout(requestTimeout).
		AbsPath("/apis/kubevirt.io/v1/namespaces", namespace, strings.ToLower(kind)+"s", name)
}

// instanceSpec is the spec of a VirtualMachineInstance (kubevirt.io/api, core/v1/types.go).
type instanceSpec struct {
	Domain struct {
		CPU     struct{ Cores, Sockets, Threads int }
		Devices struct {
			NetworkInterfaceMultiqueue bool
			Interfaces                 []device
		}
	}
	Networks []struct {
		Name   string
		Pod    *struct{}
		Multus struct {
			NetworkName string
			Default     bool
		}
	}
	DNSPolicy corev1.DNSPolicy
	DNSConfig corev1.PodDNSConfig
}

type device struct {
	Name, State, Model string
	MACAddress         string
	Bridge, Masquerade *struct{}
	DHCPOptions        *v1alpha1.DHCPOptions
}

// ParseVM reads a VirtualMachine or VirtualMachineInstance from its JSON form.
func ParseVM(body []byte) (*VM, error) {
	var object struct {
		Kind     string
		Metadata metav1.ObjectMeta
		Spec     struct {
			instanceSpec
			Template struct {
				Metadata struct{ Annotations, Labels map[string]string }
				Spec     instanceSpec
			}
		}
		Status struct {
			Phase      string
			Interfaces []struct{ Name, MAC string }
		}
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
	vm := &VM{ObjectMeta: object.Metadata, TemplateAnnotations: object.Spec.Template.Metadata.Annotations, Interfaces: spec.interfaces(macs)}
	vm.Networks = len(spec.Networks)
	vm.TemplateLabels = object.Spec.Template.Metadata.Labels
	vm.Running = object.Status.Phase == "Running"
	vm.MachineGeneration = vm.Annotations["kubevirt.io/vm-generation"]
	if spec.DNSPolicy == corev1.DNSNone {
		vm.DNS = corev1.PodDNSConfig{Nameservers: spec.DNSConfig.Nameservers, Searches: spec.DNSConfig.Searches}
	}
	return vm, nil
}

func (spec *instanceSpec) interfaces(macs map[string]string) (list []VMInterface) {
	cpu, devices := spec.Domain.CPU, spec.Domain.Devices
	// KubeVirt gives a virtio interface one queue for each CPU, if the VM asks for that.
	queues := devices.NetworkInterfaceMultiqueue && max(cpu.Cores, cpu.Sockets, cpu.Threads) > 1
	secondary := 0
	for _, n := range spec.Networks {
		if n.Pod == nil && n.Multus.NetworkName == "" {
			continue // no CNI plugin creates its interface
		}
		sum := sha256.Sum256([]byte(n.Name))
		x := VMInterface{Name: n.Name, ID: "pod" + hex.EncodeToString(sum[:])[:11], Alias: "eth0", Definition: n.Multus.NetworkName, MAC: macs[n.Name]}
		if x.Definition != "" && !n.Multus.Default {
			secondary++
			x.Alias = fmt.Sprint("net", secondary)
		}
		if i := slices.IndexFunc(devices.Interfaces, func(d device) bool { return d.Name == n.Name }); i >= 0 {
			d := devices.Interfaces[i]
			x.Unplugged = d.State == "absent"
			x.Bridge = d.Bridge != nil
			x.Masquerade = d.Masquerade != nil
			if !x.Masquerade {
				x.RequestedMAC = d.MACAddress
			}
			x.DHCPOptions = d.DHCPOptions
			x.MultiQueue = queues && cmp.Or(d.Model, "virtio") == "virtio"
		}
		list = append(list, x)
	}
	return list
}
