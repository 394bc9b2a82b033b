// SPDX-License-Identifier: Apache-2.0

package request

import (
	"fmt"
	"maps"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/resolve"
)

// These names are KubeVirt's (kubevirt.io/api, core/v1/types.go).
const (
	KubeVirtGroup      = "kubevirt.io"
	KindVirtualMachine = "VirtualMachine"
	KindInstance       = "VirtualMachineInstance"
	// LauncherLabel has the value LauncherValue on the pods in which KubeVirt runs guests.
	LauncherLabel, LauncherValue = "kubevirt.io", "virt-launcher"
	// CreatedByLabel holds the UID of the pod's VirtualMachineInstance.
	CreatedByLabel = "kubevirt.io/created-by"
)

// VM identifies the KubeVirt VM whose guest a pod runs.
type VM struct {
	// Name is the name of the VirtualMachineInstance, and of its VirtualMachine if it has one.
	Name string
	// InstanceUID is the UID of the VirtualMachineInstance. It is the same for both pods of a live migration,
	// and new at each start of the VM.
	InstanceUID types.UID
	// Owner refers to the VirtualMachine, or to the VirtualMachineInstance if that has no VirtualMachine.
	Owner metav1.OwnerReference

	Instance *multus.VM
	Machine  *multus.VM // Machine is nil if the instance has no VirtualMachine.
}

// KeepAddedAnnotations copies to the template those annotations that a webhook has added to the instance. They would
// otherwise count as removed from the template.
func (vm *VM) KeepAddedAnnotations() {
	if vm.Instance.MachineGeneration != fmt.Sprint(vm.Machine.Generation) {
		return // the template was edited
	}
	all := maps.Clone(vm.Instance.Annotations)
	maps.Copy(all, vm.Machine.TemplateAnnotations)
	vm.Machine.TemplateAnnotations = all
}

// KubeVirtOwner returns the reference to an object's controller if that is of the given kind of KubeVirt, or
// else nil.
func KubeVirtOwner(object *metav1.ObjectMeta, kind string) *metav1.OwnerReference {
	owner := metav1.GetControllerOf(object)
	if owner == nil || owner.Kind != kind || !strings.HasPrefix(owner.APIVersion, KubeVirtGroup+"/") || len(validation.IsDNS1123Subdomain(owner.Name)) > 0 {
		return nil
	}
	return owner
}

// TrimVM removes the parts of a VM that a tenant can make large, because the checker keeps the object in memory.
func TrimVM(vm *multus.VM) {
	vm.Annotations = TrimAnnotations(vm.Annotations)
	vm.TemplateAnnotations = TrimAnnotations(vm.TemplateAnnotations)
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
			x.DHCPProblem.Cause = Cut(x.DHCPProblem.Cause, maxReason)
		}
	}
}

// Next returns the VM as it would be after a restart, with an instance that follows the template. vm must have a Machine.
func (vm *VM) Next() *VM {
	instance := *vm.Machine
	instance.Annotations = vm.Machine.TemplateAnnotations
	if instance.Networks == 0 { // KubeVirt adds the default interface by itself
		instance.Networks = vm.Instance.Networks
		instance.Interfaces = vm.Instance.Interfaces
	}
	return &VM{Name: vm.Name, Owner: vm.Owner, Instance: &instance, Machine: vm.Machine}
}
