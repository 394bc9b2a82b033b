// SPDX-License-Identifier: Apache-2.0

// Package filter defines the filters that "picot pcap" and "picot observe" share: their values, their encoding on the
// control socket, and the traffic that they match. Package diag/flags declares their flags.
//
// During an upgrade a command may talk to an agent that does not know a filter, and must then fail. An agent rejects a
// capture with an unknown parameter. For observe it repeats the filters that it applies, and the command compares them.
package filter

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"picot.dev/picot/internal/packet"
)

// These are the verdicts by which a Set selects.
const (
	Dropped   = "dropped"
	Forwarded = "forwarded"
	Answered  = "answered"
	Consumed  = "consumed"
)

// Set holds the filters as the user wrote them. Traffic must match all fields that are set.
type Set struct {
	Verdicts []string
	Dropped  bool     // the same as the only verdict "dropped"
	Reasons  []string // drop reasons; only the data path can check them
	// MAC, IP and L4Port match the source or the destination.
	MAC, IP, L4Port string
	Protocol        string
}

// Keys returns the names of the filters, which are both their flags and their keys in a query.
func Keys() []string {
	return []string{"verdict", "dropped", "reason", "mac", "ip", "protocol", "l4-port"}
}

// texts returns the fields that hold a single string, by key.
func (s *Set) texts() map[string]*string {
	return map[string]*string{"mac": &s.MAC, "ip": &s.IP, "protocol": &s.Protocol, "l4-port": &s.L4Port}
}

// Query encodes the filters that are set.
func (s *Set) Query() url.Values {
	q := url.Values{}
	for _, verdict := range s.Verdicts {
		q.Add("verdict", verdict)
	}
	for _, reason := range s.Reasons {
		q.Add("reason", reason)
	}
	if s.Dropped {
		q.Set("dropped", "true")
	}
	for key, text := range s.texts() {
		if *text != "" {
			q.Set(key, *text)
		}
	}
	return q
}

// Parse decodes the result of [Set.Query], and ignores other keys. The caller must call [Set.Normalize].
func Parse(q url.Values) (s Set, err error) {
	s.Verdicts = q["verdict"]
	s.Reasons = q["reason"]
	for key, text := range s.texts() {
		*text = q.Get(key)
	}
	if q.Has("dropped") {
		s.Dropped, err = strconv.ParseBool(q.Get("dropped"))
		if err != nil {
			return s, fmt.Errorf("--dropped: invalid value %q", q.Get("dropped"))
		}
	}
	return s, nil
}

// Normalize checks the filters, and converts the verdicts to lower case, because "picot observe" prints them in capitals.
// Its error names the flag of the first invalid field.
func (s *Set) Normalize() error {
	for i, verdict := range s.Verdicts {
		s.Verdicts[i] = strings.ToLower(verdict)
		switch s.Verdicts[i] {
		case Dropped, Forwarded, Answered, Consumed:
		case "local", "remote": // as in the comments of a capture
			return fmt.Errorf("--verdict %s: use forwarded, which selects both local and remote frames", verdict)
		case "generated":
			return fmt.Errorf("--verdict %s: use answered, which selects picot's answers and their requests", verdict)
		default:
			return fmt.Errorf("--verdict: unknown verdict %q: use dropped, forwarded, answered or consumed", verdict)
		}
	}
	if s.Dropped && len(s.Verdicts) > 0 && !slices.Contains(s.Verdicts, Dropped) {
		return errors.New("--dropped contradicts --verdict: leave one of them out")
	}
	_, err := s.Headers()
	return err
}

// WantsVerdict reports whether traffic with this verdict can match.
func (s *Set) WantsVerdict(verdict string) bool {
	switch {
	case s.Dropped && verdict != Dropped:
		return false
	case len(s.Reasons) > 0 && verdict != Dropped && verdict != Consumed:
		return false
	}
	return len(s.Verdicts) == 0 || slices.Contains(s.Verdicts, verdict)
}

// WantsReason reports whether traffic with this drop reason can match.
func (s *Set) WantsReason(reason string) bool {
	return len(s.Reasons) == 0 || slices.Contains(s.Reasons, reason)
}

// Headers compiles the filters that inspect headers.
func (s *Set) Headers() (h Headers, err error) {
	if s.MAC != "" {
		h.mac, err = packet.ParseMAC(s.MAC)
		if err != nil {
			return h, fmt.Errorf("--mac: %w", err)
		}
		h.hasMAC = true
	}
	if s.IP != "" {
		ip, err := netip.ParseAddr(s.IP)
		if err != nil || ip.Zone() != "" {
			return h, fmt.Errorf("--ip %q: give an address, such as 10.0.0.10 or fd00::a", s.IP)
		}
		h.ip = packet.IPFromAddr(ip.Unmap())
		h.hasIP = true
	}
	h.protocol = Protocol(strings.ToUpper(s.Protocol))
	if !slices.Contains([]Protocol{"", TCP, UDP, SCTP, ICMP, ARP, NDP}, h.protocol) {
		return h, fmt.Errorf("--protocol: unknown protocol %q: use tcp, udp, sctp, icmp, arp or ndp", s.Protocol)
	}
	if s.L4Port != "" {
		port, err := strconv.ParseUint(s.L4Port, 10, 16)
		if err != nil || port == 0 {
			return h, fmt.Errorf("--l4-port %q: give a number from 1 to 65535", s.L4Port)
		}
		if h.protocol != "" && !h.protocol.hasPorts() {
			return h, fmt.Errorf("--l4-port: the protocol %s has no ports: leave out --l4-port or --protocol", s.Protocol)
		}
		h.port = uint16(port)
	}
	return h, nil
}
