// SPDX-License-Identifier: Apache-2.0

package records

import (
	"net/netip"
	"strings"
	"unique"

	cniapi "picot.dev/picot/k8s/cni/api"
)

// Routes holds the fields of a [cniapi.Attachment] from which the plugin has made the routes of a pod's interface. The
// agent cannot read the routes in the pod. Routes is empty if the interface gets its routes by DHCP.
type Routes struct {
	Addresses     []netip.Prefix `json:"addresses,omitempty"`
	Assigned      bool           `json:"assigned,omitempty"`
	Gateways      []netip.Addr   `json:"gateways,omitempty"`
	Prefixes      []netip.Prefix `json:"prefixes,omitempty"`
	Routes        []cniapi.Route `json:"routes,omitempty"`
	DefaultRoute  bool           `json:"defaultRoute,omitempty"`
	IPAMRoutes    []cniapi.Route `json:"ipamRoutes,omitempty"`
	NetworkRoutes routeList      `json:"networkRoutes,omitzero"`
}

// RoutesOf returns the Routes of an attachment.
func RoutesOf(a *cniapi.Attachment) *Routes {
	return &Routes{
		Addresses: a.Addresses, Assigned: a.Assigned, Gateways: a.Gateways, Prefixes: a.Prefixes,
		Routes: a.Routes, DefaultRoute: a.DefaultRoute, IPAMRoutes: a.IPAMRoutes, NetworkRoutes: listOf(a.NetworkRoutes),
	}
}

// Attachment is the reverse of [RoutesOf]. The caller must not change the elements of its slices.
func (r *Routes) Attachment() *cniapi.Attachment {
	return &cniapi.Attachment{
		Addresses: r.Addresses, Assigned: r.Assigned, Gateways: r.Gateways, Prefixes: r.Prefixes,
		Routes: r.Routes, DefaultRoute: r.DefaultRoute, IPAMRoutes: r.IPAMRoutes, NetworkRoutes: r.NetworkRoutes.routes(),
	}
}

// routeList holds routes as a text such as "10.0.0.1 10.8.0.0/16 10.9.0.0/16", in which each next hop applies to the
// destinations that follow it. A Network can have 10,000 routes, so its pods share one copy of the text.
type routeList struct{ text unique.Handle[string] }

// listOf returns the list of routes that all have a next hop.
func listOf(routes []cniapi.Route) routeList {
	if len(routes) == 0 {
		return routeList{}
	}
	var words []string
	for i, r := range routes {
		if i == 0 || r.GW != routes[i-1].GW {
			words = append(words, r.GW.String())
		}
		words = append(words, r.Dst.String())
	}
	return routeList{unique.Make(strings.Join(words, " "))}
}

// routes is the reverse of listOf. It skips invalid words.
func (l routeList) routes() (routes []cniapi.Route) {
	var via netip.Addr
	for word := range strings.FieldsSeq(l.String()) {
		if to, err := netip.ParsePrefix(word); err == nil {
			routes = append(routes, cniapi.Route{Dst: to, GW: via})
		} else if hop, err := netip.ParseAddr(word); err == nil {
			via = hop
		}
	}
	return routes
}

func (l routeList) String() string {
	if l == (routeList{}) {
		return ""
	}
	return l.text.Value()
}

// MarshalText implements encoding.TextMarshaler.
func (l routeList) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (l *routeList) UnmarshalText(text []byte) error {
	l.text = unique.Make(string(text))
	return nil
}

// SetRoutes gives a record its Routes, and returns the updated record. It returns nil if the record was dropped or
// replaced meanwhile.
func (t *Store) SetRoutes(r *Record, routes *Routes) *Record {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.all[r.Key()] != r {
		return nil
	}
	next := *r
	next.Routes = routes
	t.all[r.Key()] = &next
	t.write(&next)
	return &next
}
