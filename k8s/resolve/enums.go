// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// enum maps each value of one of the API's enums to its meaning.
type enum[K ~string, V any] map[K]V

// remedy lists the valid values.
func (e enum[K, V]) remedy() string {
	var names []string
	for _, name := range slices.Sorted(maps.Keys(e)) {
		names = append(names, string(name))
	}
	last := len(names) - 1
	return "write " + strings.Join(names[:last], ", ") + " or " + names[last]
}

// required returns the meaning of a value, or adds a problem to p.
func (e enum[K, V]) required(p *problems, field string, value K) V {
	meaning, ok := e[value]
	if !ok {
		p.invalid(field, e.remedy(), "invalid value %.50q", value)
	}
	return meaning
}

// optional is like required, but returns the zero value if the field is unset.
func (e enum[K, V]) optional(p *problems, field string, value K) (meaning V) {
	if value == "" {
		return meaning
	}
	return e.required(p, field, value)
}

// EnumRemedy returns the remedy that lists the values of an enum of the API, or "" if t is another type.
func EnumRemedy(t reflect.Type) string {
	return map[reflect.Type]string{
		reflect.TypeFor[v1alpha1.PortSecurity]():  securityLevels().remedy(),
		reflect.TypeFor[v1alpha1.PortDriver]():    isAFPacket().remedy(),
		reflect.TypeFor[v1alpha1.MulticastMode](): multicastModes().remedy(),
		reflect.TypeFor[v1alpha1.DHCPProvider]():  isInNetwork().remedy(),
		reflect.TypeFor[v1alpha1.AddressChoice](): addressChoices().remedy(),
		reflect.TypeFor[v1alpha1.Role]():          roleBits().remedy(),
		reflect.TypeFor[v1alpha1.BindingSource](): isStatic().remedy(),

		reflect.TypeFor[v1alpha1.AttachmentDefinitions](): generatesDefinitions().remedy(),
	}[t]
}

func securityLevels() enum[v1alpha1.PortSecurity, model.PortSecurity] {
	return enum[v1alpha1.PortSecurity, model.PortSecurity]{
		v1alpha1.PortSecurityNone:     model.SecurityNone,
		v1alpha1.PortSecurityMAC:      model.SecurityMAC,
		v1alpha1.PortSecurityMACAndIP: model.SecurityMACAndIP,
	}
}

func isAFPacket() enum[v1alpha1.PortDriver, bool] {
	return enum[v1alpha1.PortDriver, bool]{v1alpha1.PortDriverAuto: false, v1alpha1.PortDriverAFPacket: true}
}

func generatesDefinitions() enum[v1alpha1.AttachmentDefinitions, bool] {
	return enum[v1alpha1.AttachmentDefinitions, bool]{v1alpha1.AttachmentDefinitionsNone: false, v1alpha1.AttachmentDefinitionsGenerate: true}
}

func multicastModes() enum[v1alpha1.MulticastMode, model.Multicast] {
	return enum[v1alpha1.MulticastMode, model.Multicast]{
		v1alpha1.MulticastNone:                {},
		v1alpha1.MulticastGroups:              {Enabled: true},
		v1alpha1.MulticastGroupsAndBroadcasts: {Enabled: true, Broadcasts: true},
	}
}

func isInNetwork() enum[v1alpha1.DHCPProvider, bool] {
	return enum[v1alpha1.DHCPProvider, bool]{v1alpha1.ProviderPicot: false, v1alpha1.ProviderNetwork: true}
}

func addressChoices() enum[v1alpha1.AddressChoice, model.Choice] {
	return enum[v1alpha1.AddressChoice, model.Choice]{
		v1alpha1.AddressChoiceNone: model.ChooseNone,
		v1alpha1.AddressChoicePool: model.ChoosePool,
		v1alpha1.AddressChoiceAny:  model.ChooseAny,
	}
}

func roleBits() enum[v1alpha1.Role, model.Roles] {
	return enum[v1alpha1.Role, model.Roles]{v1alpha1.RoleRouter: model.RoleRouter, v1alpha1.RoleDHCPServer: model.RoleDHCPServer}
}

func isStatic() enum[v1alpha1.BindingSource, bool] {
	return enum[v1alpha1.BindingSource, bool]{v1alpha1.SourceLearned: false, v1alpha1.SourceStatic: true}
}

func (p *problems) roles(field string, list []v1alpha1.Role) (all model.Roles) {
	for i, s := range list {
		field := fmt.Sprintf("%s[%d]", field, i)
		r := roleBits().required(p, field, s)
		if r&all != 0 {
			p.invalid(field, "list it once", "%s is listed twice", s)
		}
		all |= r
	}
	return all
}

// source runs for every binding of the cluster, so it builds no map for a valid value.
func (p *problems) source(field string, s v1alpha1.BindingSource) (static bool) {
	if s == v1alpha1.SourceStatic || s == v1alpha1.SourceLearned {
		return s == v1alpha1.SourceStatic
	}
	return isStatic().required(p, field, s)
}

// parseTransport converts the transport in a node's status. It keeps an unknown one, which then differs from the
// transport of this node.
func parseTransport(t v1alpha1.Transport) model.Transport {
	switch t {
	case v1alpha1.TransportUDP:
		return model.UDP
	case v1alpha1.TransportNative:
		return model.Native
	}
	return model.Transport(t)
}

// FormatTransport returns a transport as it is written in the status of an SRv6Node.
func FormatTransport(t model.Transport) v1alpha1.Transport {
	switch t {
	case model.UDP:
		return v1alpha1.TransportUDP
	case model.Native:
		return v1alpha1.TransportNative
	}
	return v1alpha1.Transport(t)
}
