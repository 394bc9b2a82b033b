// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"slices"

	"picot.dev/picot/internal/model"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// BindingRoles returns the roles that the endpoint's FDBEntry has in the network n. They are the endpoint's own,
// plus the role router if the endpoint was written by hand with the address of a next hop. Writing an address
// takes the verb setidentity, so an administrator has chosen that endpoint, and other nodes must know.
//
// A pod's endpoint is recognized by its label and its device, neither of which a tenant can change.
func (e *Endpoint) BindingRoles(n *model.Network) model.Roles {
	byHand := e.Attachment == "" && !e.Kept && e.Interface != "" && !cniapi.IsDeviceName(e.Interface)
	if byHand && slices.ContainsFunc(slices.Concat(e.Addresses, e.VirtualAddresses), n.IsNextHop) {
		return e.Roles | model.RoleRouter
	}
	return e.Roles
}
