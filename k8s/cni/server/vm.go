// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/request"
)

// ReadVM reads the VM of a pod from the API server. It returns nil for an ordinary pod, and then sends no request.
//
// A pod's author can write any label and owner reference. So the owner counts only if it exists with that
// UID, and the VM's name comes from the owner. In a cluster without KubeVirt no such owner exists.
// docs/reference/security.md#a-tenant-with-rights-in-one-namespace lists what the author of a pod in the VM's own
// namespace can still do.
func (s *Server) ReadVM(ctx context.Context, pod *metav1.ObjectMeta) (*request.VM, error) {
	owner := request.KubeVirtOwner(pod, request.KindInstance)
	if owner == nil || pod.Labels[request.LauncherLabel] != request.LauncherValue || pod.Labels[request.CreatedByLabel] != string(owner.UID) {
		return nil, nil
	}
	instance, err := s.readOwner(ctx, pod.Namespace, owner)
	if instance == nil {
		return nil, err
	}
	vm := &request.VM{Name: instance.Name, InstanceUID: instance.UID, Owner: *owner, Instance: instance}
	// KubeVirt gives an instance the name of its VirtualMachine.
	owner = request.KubeVirtOwner(&instance.ObjectMeta, request.KindVirtualMachine)
	if owner != nil && owner.Name == instance.Name {
		machine, err := s.readOwner(ctx, pod.Namespace, owner)
		if err != nil {
			return nil, err
		}
		if machine != nil {
			vm.Owner = *owner
			vm.Machine = machine
			vm.KeepAddedAnnotations()
		}
	}
	return vm, nil
}

// readOwner reads a VirtualMachine or VirtualMachineInstance. It returns nil and no error if
// no object has the name and the UID of the reference.
func (s *Server) readOwner(ctx context.Context, namespace string, owner *metav1.OwnerReference) (*multus.VM, error) {
	object, err := multus.ReadVM(ctx, s.o.Client, owner.Kind, namespace, owner.Name)
	switch {
	case apierrors.IsNotFound(err), err == nil && object.UID != owner.UID:
		return nil, nil
	case apierrors.IsForbidden(err):
		return nil, request.RetryLater("%v", err).Advise("install picot's chart or manifests again")
	case err != nil:
		return nil, request.RetryLater("%v", err)
	}
	request.TrimVM(object)
	return object, nil
}
