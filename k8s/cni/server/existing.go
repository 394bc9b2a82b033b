// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"slices"
	"strings"

	"picot.dev/picot/internal/usertext"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/resolve"
)

// offerPrefix is the start of the interface alias (ip link set ... alias) with which an administrator allows
// pods to use a device of the node. The allowed namespaces follow the prefix, such as "vms, lab". An alias is
// used because only the node's administrator can set it, while a tenant may be able to edit network
// configurations and Namespaces. picot cannot see who owns an idle device. The kernel forgets an alias at a reboot, so
// representors need theirs set again after every boot.
const offerPrefix = wellknown.AllowedNamespacesAlias + "="

// offeredTo reports whether a device's interface alias allows the pods of a namespace to use the device.
func offeredTo(alias, namespace string) bool {
	list, ok := strings.CutPrefix(alias, offerPrefix)
	return ok && slices.ContainsFunc(strings.Split(list, ","), func(s string) bool { return strings.TrimSpace(s) == namespace })
}

// checkDevice returns an error unless a pod may use an existing device of the node.
func (s *Server) checkDevice(r *cniapi.Request, device string) error {
	if !resolve.ValidDeviceName(device) || cniapi.IsDeviceName(device) {
		return request.Refuse("invalid device %q", device).Advise("name a device of the node that picot did not make")
	}
	// Return the same error for a device that does not exist and for one that the pod's namespace may not
	// use, so that a tenant cannot find out which devices the node has.
	if alias, err := s.o.Alias(device); err != nil {
		return err
	} else if !offeredTo(alias, r.Pod.Namespace) {
		return request.Refuse("node %s offers no device %s to Namespace %s", s.o.Node, usertext.Line(device), r.Pod.Namespace).
			Advise("run there ip link set dev %s alias %s", usertext.Shell(device), usertext.Shell(offerPrefix+r.Pod.Namespace))
	}
	if err := s.o.Usable(device); err != nil {
		return request.Refuse("device %s: %v", device, err)
	}
	return nil
}

// lockDevice locks an existing device of the node for an attachment, if the pod may use the device. It does not
// change the device.
func (s *Server) lockDevice(ctx context.Context, r *cniapi.Request, device string) error {
	if err := s.checkDevice(r, device); err != nil {
		return err
	}
	if holder, err := s.o.DeviceLocks.Take(device, r.ID); err != nil {
		return err
	} else if holder != r.ID {
		return request.RetryLater("device %s is attached to another pod", device).
			Advise("end that pod, or remove %s on node %s if it is gone", usertext.Shell(s.o.DeviceLocks.Path(device)), s.o.Node)
	}
	for _, e := range s.o.Source.Endpoints() {
		if e.Interface != device || (e.Deleting && !e.Kept) || e.Attachment == r.ID {
			continue
		}
		if e.Attachment == "" {
			return request.RetryLater("device %s is the port of another NetworkEndpoint", device).Advise("delete that, or name another device")
		}
		// Delete the endpoint that an earlier pod left on the requested device. That pod no longer uses the
		// device, because the new pod was able to reserve it.
		if err := s.removeLost(ctx, &e); err != nil {
			return err
		}
	}
	return nil
}
