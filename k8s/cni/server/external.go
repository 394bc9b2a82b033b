// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/ipam"
)

// refuseOutsideMAC returns an error if a host behind the network's external port has the attachment's MAC. A pod
// with that MAC would get the host's traffic, also from the switch.
func (s *Server) refuseOutsideMAC(ctx context.Context, a *cniapi.Attachment) error {
	mac, err := packet.ParseMAC(a.MAC)
	if err != nil {
		return refuse("%v", err)
	}
	f, err := s.o.Client.FDBEntries().Get(ctx, model.FDBName(a.Network, mac), metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
	case err != nil:
		return fmt.Errorf("read who has the MAC %s: %w", a.MAC, err)
	case f.Status != nil && ipam.IsOutside(f.Status.Endpoint):
		return retryLater("MAC %s in Network %s belongs to a host behind the external port: ask for another one, or delete FDBEntry %s if that host is gone",
			a.MAC, a.Network, f.Name)
	}
	return nil
}
