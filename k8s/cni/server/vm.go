// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"fmt"
	"maps"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/resolve"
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

	instance *multus.VM
	machine  *multus.VM // machine is nil if the instance has no VirtualMachine.
}

// virtualMachine returns the VM of a pod, or nil for an ordinary pod. Only the first call for a
// pod with KubeVirt's labels makes requests to the API server; the result is cached in o.
//
// A pod's author can write any label and owner reference. So the owner counts only if it exists with that
// UID, and the VM's name comes from the owner. In a cluster without KubeVirt no such owner exists.
// docs/reference/security.md lists what the author of a pod in the VM's own namespace can still do.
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
	owner = kubeVirtOwner(&instance.ObjectMeta, kindVirtualMachine)
	if owner != nil && owner.Name == instance.Name {
		machine, err := s.readOwner(ctx, o.pod.Namespace, owner)
		if err != nil {
			return nil, err
		}
		if machine != nil {
			vm.Owner = *owner
			vm.machine = machine
			vm.keepAddedAnnotations()
		}
	}
	o.vm = vm
	return vm, nil
}

// keepAddedAnnotations copies to the template those annotations that a webhook has added to the instance. They would
// otherwise count as removed from the template.
func (vm *virtualMachine) keepAddedAnnotations() {
	if vm.instance.MachineGeneration != fmt.Sprint(vm.machine.Generation) {
		return // the template was edited
	}
	all := maps.Clone(vm.instance.Annotations)
	maps.Copy(all, vm.machine.TemplateAnnotations)
	vm.machine.TemplateAnnotations = all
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
func (s *Server) readOwner(ctx context.Context, namespace string, owner *metav1.OwnerReference) (*multus.VM, error) {
	object, err := multus.ReadVM(ctx, s.o.Client, owner.Kind, namespace, owner.Name)
	switch {
	case apierrors.IsNotFound(err), err == nil && object.UID != owner.UID:
		return nil, nil
	case apierrors.IsForbidden(err):
		return nil, retryLater("%v: install picot's chart or manifests again", err)
	case err != nil:
		return nil, retryLater("%v", err)
	}
	stripVM(object)
	return object, nil
}

// stripVM removes the parts of a VM that a tenant can make large, because the checker keeps the object in memory.
func stripVM(vm *multus.VM) {
	vm.Annotations = requestsIn(vm.Annotations)
	vm.TemplateAnnotations = requestsIn(vm.TemplateAnnotations)
	vm.ManagedFields = nil
	vm.Finalizers = nil
	for _, labels := range []*map[string]string{&vm.Labels, &vm.TemplateLabels} {
		if !model.NewProfile(*labels, nil).Known() {
			*labels = nil
		}
	}
	for i := range vm.Interfaces {
		x := &vm.Interfaces[i]
		x.DHCPProblem = resolve.DHCPOptionsProblem(x.DHCPOptions)
		if x.DHCPProblem != nil {
			x.DHCPOptions = nil
			x.DHCPProblem.Reason = cut(x.DHCPProblem.Reason, maxText)
		}
	}
}
