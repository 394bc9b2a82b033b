// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"picot.dev/picot/router"
)

// These names are KubeVirt's (kubevirt.io/api, core/v1/types.go).
const (
	kubeVirtGroup      = "kubevirt.io"
	kindVirtualMachine = "VirtualMachine"
	kindInstance       = "VirtualMachineInstance"
	// launcherLabel has the value launcherValue on the pods in which KubeVirt runs guests.
	launcherLabel, launcherValue = "kubevirt.io", "virt-launcher"
	// createdByLabel holds the UID of the pod's VirtualMachineInstance.
	createdByLabel = "kubevirt.io/created-by"
)

// virtualMachine identifies the KubeVirt VM whose guest a pod runs.
type virtualMachine struct {
	// Name is the name of the VirtualMachineInstance, and of its VirtualMachine if it has one.
	Name string
	// InstanceUID is the UID of the VirtualMachineInstance. It is the same for both pods of a live migration,
	// and new at each start of the VM.
	InstanceUID types.UID
	// Owner refers to the VirtualMachine, or to the VirtualMachineInstance if that has no VirtualMachine.
	Owner metav1.OwnerReference

	instance *kubeVirtObject
	machine  *kubeVirtObject // machine is nil if the instance has no VirtualMachine.
}

// kubeVirtObject holds the fields of a VirtualMachine or VirtualMachineInstance that picot uses. It must not get
// the volumes, which can contain the guest's passwords.
type kubeVirtObject struct {
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		// Only a VirtualMachine has a template, and only an instance has the other fields.
		Template struct {
			Metadata struct{ Annotations map[string]string }
		}
		Networks []vmNetwork
		Domain   struct {
			CPU     struct{ Cores, Sockets, Threads int }
			Devices struct {
				NetworkInterfaceMultiqueue bool
				Interfaces                 []struct{ Name, Model string }
			}
		}
	}
	Status struct {
		Interfaces []struct{ Name, PodInterfaceName string }
	}
}

// vmNetwork connects the VM's interface of the same name.
type vmNetwork struct {
	Name   string
	Multus struct {
		NetworkName string // NetworkName names a NetworkAttachmentDefinition. It is empty for the pod network.
		Default     bool
	}
}

// isInterface reports whether KubeVirt connects the VM's interface "name" to the pod's interface ifname.
func (vm *virtualMachine) isInterface(name, ifname string) bool {
	if sum := sha256.Sum256([]byte(name)); ifname == "pod"+hex.EncodeToString(sum[:])[:11] {
		return true
	}
	for _, n := range vm.instance.Spec.Networks {
		if n.Name == name && n.Multus.Default {
			return ifname == router.ClusterInterface
		}
	}
	// The pods of a VM that an old KubeVirt has started have net1, net2 and so on.
	for _, s := range vm.instance.Status.Interfaces {
		if s.Name == name {
			return ifname == s.PodInterfaceName
		}
	}
	return false
}

// The method virtualMachine returns the VM of a pod, or nil for an ordinary pod. Only the first call for a
// pod with KubeVirt's labels makes requests to the API server; the result is cached in o.
//
// A pod's author can write any label and owner reference. So the owner counts only if it exists with that
// UID, and the VM's name comes from the owner. In a cluster without KubeVirt no such owner exists.
// docs/security.md lists what the author of a pod in the VM's own namespace can still do.
func (s *Server) virtualMachine(ctx context.Context, o *podObjects) (*virtualMachine, error) {
	owner := kubeVirtOwner(o.pod, kindInstance)
	if o.vm != nil || owner == nil || o.pod.Labels[launcherLabel] != launcherValue || o.pod.Labels[createdByLabel] != string(owner.UID) {
		return o.vm, nil
	}
	instance, err := s.readOwner(ctx, o.pod.Namespace, owner)
	if instance == nil {
		return nil, err
	}
	vm := &virtualMachine{Name: instance.Name, InstanceUID: instance.UID, Owner: *owner, instance: instance}
	// KubeVirt gives an instance the name of its VirtualMachine.
	if owner = kubeVirtOwner(&instance.ObjectMeta, kindVirtualMachine); owner != nil && owner.Name == instance.Name {
		machine, err := s.readOwner(ctx, o.pod.Namespace, owner)
		if err != nil {
			return nil, err
		}
		if machine != nil {
			vm.Owner, vm.machine = *owner, machine
		}
	}
	o.vm = vm
	return vm, nil
}

// kubeVirtOwner returns the reference to an object's controller if that is of the given kind of KubeVirt, or
// else nil.
func kubeVirtOwner(object *metav1.ObjectMeta, kind string) *metav1.OwnerReference {
	owner := metav1.GetControllerOf(object)
	if owner == nil || owner.Kind != kind || !strings.HasPrefix(owner.APIVersion, kubeVirtGroup+"/") || len(validation.IsDNS1123Subdomain(owner.Name)) > 0 {
		return nil
	}
	return owner
}

// readOwner reads a VirtualMachine or VirtualMachineInstance. It returns nil and no error if
// no object has the name and the UID of the reference.
func (s *Server) readOwner(ctx context.Context, namespace string, owner *metav1.OwnerReference) (*kubeVirtObject, error) {
	body, err := s.o.Client.Core().RESTClient().Get().
		AbsPath("/apis", kubeVirtGroup, "v1/namespaces", namespace, strings.ToLower(owner.Kind)+"s", owner.Name).DoRaw(ctx)
	var object kubeVirtObject
	if err == nil {
		err = json.Unmarshal(body, &object)
	}
	switch {
	case apierrors.IsNotFound(err), err == nil && object.UID != owner.UID:
		return nil, nil
	case apierrors.IsForbidden(err):
		return nil, retryLater("read %s %s/%s: %v: install picot's chart or manifests again", owner.Kind, namespace, owner.Name, err)
	case err != nil:
		return nil, retryLater("read %s %s/%s: %v", owner.Kind, namespace, owner.Name, err)
	}
	// The checker keeps the object in memory.
	template := &object.Spec.Template.Metadata
	object.Annotations, template.Annotations = requestsIn(object.Annotations), requestsIn(template.Annotations)
	object.Labels, object.ManagedFields = nil, nil
	return &object, nil
}
