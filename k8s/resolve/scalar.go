// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"fmt"
	"net/netip"
	"regexp"
	"strings"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/api/v1alpha1"
)

var (
	dnsLabel     = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$`)
	dnsSubdomain = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$`)
)

const (
	maxSubdomain = 253
	maxInterface = 15 // longest device name in bytes: the kernel's IFNAMSIZ minus the terminating zero
	minMTU6      = 1280
	minMTU       = 68
	maxMTU       = 32000 // the longest packet that the data path carries (fastpath.MaxMTU)
	minLocator   = 32
	maxLocator   = 64
)

// mac parses a unicast MAC in lower case.
func (p *problems) mac(field, s string) packet.MAC {
	m, err := packet.ParseMAC(s)
	switch {
	case err != nil:
		p.invalid(field, "write six pairs of hex digits, like 02:00:00:00:00:0a", "%q is not a MAC address", s)
	case s != m.String():
		p.invalid(field, "write "+m.String(), "%q has upper-case digits", s)
	case m.IsGroup():
		p.invalid(field, "give a unicast address, with the lowest bit of the first byte zero", "%s is a multicast address", s)
	case m.IsZero():
		p.invalid(field, "give the workload's MAC", "%s is the zero address", s)
	case m == model.ReservedMAC():
		p.invalid(field, "give another MAC", "picot itself uses %s", s)
	default:
		return m
	}
	return packet.MAC{}
}

// ip parses a unicast IP address that a host can have.
func (p *problems) ip(field, s string) netip.Addr {
	a, err := netip.ParseAddr(s)
	switch {
	case err != nil:
		p.invalid(field, "write an IPv4 or IPv6 address without a prefix length", "%q is not an IP address", s)
	case a.Zone() != "":
		p.invalid(field, "write "+a.WithZone("").String(), "%q has a zone", s)
	case a.Is4In6():
		p.invalid(field, "write "+a.Unmap().String(), "%q is IPv4-mapped", s)
	case !packet.IPFromAddr(a).IsHost():
		p.invalid(field, "give the address of one host", "%s cannot belong to a host", s)
	default:
		return a
	}
	return netip.Addr{}
}

// prefix parses a prefix with zero host bits.
func (p *problems) prefix(field, s string) netip.Prefix {
	x, err := netip.ParsePrefix(s)
	switch {
	case err != nil:
		p.invalid(field, "write a prefix such as 10.0.0.0/24 or fd00::/64", "%q is not a prefix", s)
	case x.Addr().Is4In6():
		p.invalid(field, "write it as an IPv4 prefix", "%q is IPv4-mapped", s)
	case x != x.Masked():
		p.invalid(field, "write "+x.Masked().String(), "%s has host bits set", s)
	case x.Addr().IsMulticast() || x.Addr().IsLoopback():
		p.invalid(field, "give a prefix of unicast addresses", "%s contains no host addresses", s)
	default:
		return x
	}
	return netip.Prefix{}
}

func (p *problems) locator(field, s string) netip.Prefix {
	const remedy = "write an IPv6 prefix of 32 to 64 bits, such as 2001:db8:0:1::/64"
	x, err := netip.ParsePrefix(s)
	switch {
	case err != nil:
		p.invalid(field, remedy, "%q is not a prefix", s)
	case !x.Addr().Is6() || x.Addr().Is4In6():
		p.invalid(field, remedy, "%q is not IPv6", s)
	case x.Bits() < minLocator || x.Bits() > maxLocator:
		p.invalid(field, remedy, "a locator has 32 to 64 bits, not %d", x.Bits())
	case x != x.Masked():
		p.invalid(field, "write "+x.Masked().String(), "%s has host bits set", s)
	case x.Addr().IsMulticast() || x.Addr().IsLinkLocalUnicast() || x.Addr().IsUnspecified():
		p.invalid(field, remedy, "%s cannot be routed to one node", s)
	default:
		return x
	}
	return netip.Prefix{}
}

func (p *problems) networkName(field, s string) string {
	if !dnsLabel.MatchString(s) {
		p.invalid(field, "write a DNS label, with at most 63 of a-z, 0-9 and -", "%q is not a valid network name", s)
	}
	return s
}

func (p *problems) subdomain(field, s string) string {
	if len(s) > maxSubdomain || !dnsSubdomain.MatchString(s) {
		p.invalid(field, "write a DNS subdomain, with a-z, 0-9, - and dots", "%q is not a valid name", s)
	}
	return s
}

func (p *problems) device(field, s string) string {
	switch {
	case len(s) > maxInterface:
		p.invalid(field, "give a name of at most 15 bytes", "%q is too long for a device name", s)
	case s != "" && !ValidDeviceName(s):
		p.invalid(field, "give the name of a device, without spaces, / and :", "%q is not a valid device name", s)
	}
	return s
}

// ValidDeviceName reports whether the kernel accepts s as the name of a device (dev_valid_name in net/core/dev.c).
func ValidDeviceName(s string) bool {
	return s != "" &&
		len(s) <= maxInterface &&
		s != "." &&
		s != ".." &&
		!strings.ContainsAny(s, "/: \t\n\v\f\r\x00")
}

func (p *problems) rangeOf(field string, v, lo, hi int32) int {
	if v < lo || v > hi {
		p.invalid(field, "", "%d is not within %d to %d", v, lo, hi)
		return 0
	}
	return int(v)
}

func (p *problems) bandwidth(field string, b *v1alpha1.Bandwidth) model.Bandwidth {
	if b == nil {
		return model.Bandwidth{}
	}
	return model.Bandwidth{Ingress: p.rate(field+".ingress", b.Ingress), Egress: p.rate(field+".egress", b.Egress)}
}

func (p *problems) rate(field string, s v1alpha1.Rate) model.Rate {
	r, err := model.ParseRate(string(s))
	if err != nil {
		p.invalid(field, model.RateRemedy, "%v", err)
	}
	return r
}

// problems collects the validation errors of one object.
type problems struct {
	object model.Ref
	list   []model.Problem
}

func (p *problems) invalid(field, remedy, format string, args ...any) {
	p.list = append(p.list, model.Problem{Object: p.object, Field: field, Cause: fmt.Sprintf(format, args...), Remedy: remedy, Is: model.ErrInvalid})
}
