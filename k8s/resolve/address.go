// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"fmt"
	"net/netip"

	"picot.dev/picot/internal/model"
)

// These are the fields of a NetworkEndpoint that list addresses. A conflict in one of them costs the endpoint only
// that address.
const (
	FieldAddresses        = "spec.addresses"
	FieldVirtualAddresses = "spec.virtualAddresses"
)

// AddressProblem returns a problem if no endpoint in network n may have the address a, or else nil.
func AddressProblem(object model.Ref, field string, a netip.Addr, n *model.Network) *model.Problem {
	if n.IsPlainSwitch() && !n.Contains(a) {
		return &model.Problem{Object: object, Field: field, Cause: fmt.Sprintf("no host of network %s can have the address %s", n.Name, a),
			Remedy: "give a global unicast address", Is: model.ErrOutside}
	}
	if !n.Contains(a) {
		return &model.Problem{Object: object, Field: field, Cause: fmt.Sprintf("%s is outside the prefixes of network %s", a, n.Name),
			Remedy: "give an address within them, or add a prefix", Is: model.ErrOutside}
	}
	for _, p := range n.Prefixes {
		if what := model.NonHostAddress(a, p); what != "" {
			return &model.Problem{Object: object, Field: field, Cause: fmt.Sprintf("%s is the %s of %s", a, what, p),
				Remedy: "give another address", Is: model.ErrInvalid}
		}
	}
	if n.Gateway.Has(a) {
		ref := networkRef(n.Name)
		return &model.Problem{Object: object, Field: field, Cause: fmt.Sprintf("%s is the gateway's address of %s", a, ref),
			Remedy: "give another address", Is: model.ErrDuplicate, Holder: ref}
	}
	if n.IsServer(a) {
		return &model.Problem{Object: object, Field: field, Cause: fmt.Sprintf("%s is the address of picot's DHCP server in network %s", a, n.Name),
			Remedy: "give another address", Is: model.ErrInvalid}
	}
	return nil
}
