// SPDX-License-Identifier: Apache-2.0

package model

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unique"

	"picot.dev/picot/internal/packet"
)

// Profile holds a workload's labels and named ports, by which policies and isolation rules select it. It is one
// sorted text, such as "app=db,tier=x;sql=TCP/5432", so that it can be compared and equal workloads can share it.
//
// The zero value means that the labels are unknown. A workload without labels and ports has the profile ";".
type Profile string

// Every node of a network stores the profiles of all its members, so their size is limited. A profile is never
// cut to fit, because a workload could then hide a label behind others.
const (
	MaxProfileItems = 256 // of labels, and of named ports
	MaxProfileBytes = 16 << 10
	ProfileLimits   = "more than 256 labels or named ports, or more than 16 KiB of them"
)

// NamedPort is a port of a workload that a policy can refer to by its name.
type NamedPort struct {
	Name     string
	Protocol uint8 // the IP protocol number of TCP, UDP or SCTP
	Port     uint16
}

// ProtocolNumber returns the IP protocol number of "TCP", "UDP" or "SCTP", and 0 for any other name.
func ProtocolNumber(name string) uint8 {
	switch name {
	case "TCP":
		return packet.ProtoTCP
	case "UDP":
		return packet.ProtoUDP
	case "SCTP":
		return packet.ProtoSCTP
	}
	return 0
}

func (p NamedPort) String() string {
	protocol := map[uint8]string{packet.ProtoTCP: "TCP", packet.ProtoUDP: "UDP", packet.ProtoSCTP: "SCTP"}[p.Protocol]
	return fmt.Sprintf("%s=%s/%d", escape(p.Name), protocol, p.Port)
}

// escape replaces the separators of a profile, which no valid label contains.
func escape(s string) string {
	return strings.Map(func(c rune) rune {
		if c == ',' || c == ';' || c == '=' {
			return '?'
		}
		return c
	}, s)
}

// NewProfile returns the profile of a workload, or the unknown one if it would exceed the limits.
func NewProfile(labels map[string]string, ports []NamedPort) Profile {
	if len(labels) > MaxProfileItems || len(ports) > MaxProfileItems {
		return ""
	}
	var pairs, named []string
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		pairs = append(pairs, escape(key)+"="+escape(labels[key]))
	}
	for _, p := range ports {
		named = append(named, p.String())
	}
	slices.Sort(named)
	return ParseProfile(strings.Join(pairs, ","), strings.Join(slices.Compact(named), ","))
}

// ParseProfile is the reverse of [Profile.Text]. It returns the unknown profile for a text that is malformed or
// too long.
func ParseProfile(labels, ports string) Profile {
	if len(labels)+len(ports) > MaxProfileBytes || strings.Contains(labels, ";") {
		return ""
	}
	for pair := range items(labels) {
		if !strings.Contains(pair, "=") {
			return ""
		}
	}
	for text := range items(ports) {
		if _, ok := parseNamedPort(text); !ok {
			return ""
		}
	}
	return Profile(labels + ";" + ports).Shared()
}

// Shared returns p in memory that it shares with equal profiles.
func (p Profile) Shared() Profile { return unique.Make(p).Value() }

// items yields the elements of a list with commas.
func items(list string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for rest := list; rest != ""; {
			var item string
			item, rest, _ = strings.Cut(rest, ",")
			if !yield(item) {
				return
			}
		}
	}
}

func parseNamedPort(text string) (p NamedPort, ok bool) {
	name, rest, _ := strings.Cut(text, "=")
	protocol, digits, _ := strings.Cut(rest, "/")
	port, err := strconv.ParseUint(digits, 10, 16)
	p = NamedPort{name, ProtocolNumber(protocol), uint16(port)}
	return p, err == nil && p.Port != 0 && p.Protocol != 0
}

// Known reports whether the workload's labels are known.
func (p Profile) Known() bool { return p != "" }

// Text returns the labels like "app=db,tier=x", and the named ports like "dns=UDP/53,sql=TCP/5432".
func (p Profile) Text() (labels, ports string) {
	labels, ports, _ = strings.Cut(string(p), ";")
	return labels, ports
}

// Labels yields the keys and values of the labels.
func (p Profile) Labels() iter.Seq2[string, string] {
	return func(yield func(key, value string) bool) {
		labels, _ := p.Text()
		for pair := range items(labels) {
			if key, value, _ := strings.Cut(pair, "="); !yield(key, value) {
				return
			}
		}
	}
}

// Label returns the value of one label.
func (p Profile) Label(key string) (value string, ok bool) {
	for k, v := range p.Labels() {
		if k == key {
			return v, true
		}
	}
	return "", false
}

// Ports yields the named ports. Several can have one name, because each container of a pod has its own list.
func (p Profile) Ports() iter.Seq[NamedPort] {
	return func(yield func(NamedPort) bool) {
		_, ports := p.Text()
		for text := range items(ports) {
			if port, ok := parseNamedPort(text); ok && !yield(port) {
				return
			}
		}
	}
}
