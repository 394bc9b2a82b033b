// SPDX-License-Identifier: Apache-2.0

package model

import (
	"errors"
	"fmt"
	"strings"
)

// Every [Problem] wraps one of these errors, so that callers can classify it with errors.Is.
var (
	// ErrInvalid means that a value is invalid, regardless of other objects.
	ErrInvalid = errors.New("invalid")
	// ErrDuplicate means that another object already uses a key, ID, address or device.
	ErrDuplicate = errors.New("used by another object")
	// ErrUnknown means that an object refers to another object that does not exist.
	ErrUnknown = errors.New("unknown")
	// ErrOutside means that an address is outside the prefixes of its network.
	ErrOutside = errors.New("outside the network")
	// ErrOverlap means that a prefix overlaps the addresses of the cluster's nodes, pods or services.
	ErrOverlap = errors.New("overlaps the cluster's addresses")
	// ErrLinkInUse means that another Network has its external port on the same device and VLAN.
	ErrLinkInUse = errors.New("the external port of another network")
	// ErrNoID means that a Network has no ID in its spec, and none has been allocated yet.
	ErrNoID = fmt.Errorf("%w: no id", ErrInvalid)
	// ErrNAT means that a Network's spec.nat is invalid.
	ErrNAT = fmt.Errorf("%w: nat", ErrInvalid)
	// ErrNotSelected means that the Network's namespaceSelector does not select the endpoint's namespace.
	ErrNotSelected = errors.New("namespace not selected")
)

// Ref identifies an API object by kind, namespace and name.
type Ref struct {
	Kind      string `json:"kind"`
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
}

// String returns "Kind name" or "Kind namespace/name".
func (r Ref) String() string {
	if r.Namespace == "" {
		return r.Kind + " " + r.Name
	}
	return r.Kind + " " + r.Namespace + "/" + r.Name
}

// NameFor returns the words for the endpoint k in a message that the users of a namespace can read. They get the given
// name only if the endpoint is in their namespace.
func (k EndpointKey) NameFor(namespace, name string) string {
	if k.Namespace != namespace {
		return "a workload of another namespace"
	}
	return name
}

// Problem describes why an object, or one of its fields, was rejected, and how to fix it.
type Problem struct {
	Object Ref
	// Field is the path of the rejected field, such as spec.prefixes[1]. It is empty if the problem concerns
	// the whole object.
	Field string
	Fault
	// Is classifies the problem. It is one of this package's sentinel errors, such as [ErrInvalid].
	Is error
	// Holder is set if the problem is an ErrDuplicate. It names the other object that already uses the ID,
	// address or device.
	Holder Ref
	// Kept is true if the object stays in effect despite the problem.
	Kept bool
}

// Error returns the problem in the form "Kind name: field: cause: remedy".
func (p *Problem) Error() string { return p.Located().Error() }

// Located returns the fault with a cause that begins with the object and the field.
func (p *Problem) Located() Fault { return p.In(p.Field).In(strings.TrimSpace(p.Object.String())) }

// Text returns "field: cause: remedy", for places that already name the object.
func (p *Problem) Text() string { return p.In(p.Field).Error() }

// Unwrap returns the problem's sentinel error, so that errors.Is can match it.
func (p *Problem) Unwrap() error { return p.Is }
