// SPDX-License-Identifier: Apache-2.0

package static

import (
	"net/netip"
	"slices"
	"time"

	"picot.dev/picot/internal/retry"
)

// The first request for an address is unicast. If no answer is learned, broadcast requests follow at
// intervals that grow from askAgainMin to askAgainMax.
const (
	askAgainMin = 250 * time.Millisecond
	askAgainMax = time.Minute
)

// Verifier checks the addresses of other nodes against the MAC bindings that the source router of one bridge
// has learned by ARP and NDP. The zero value is ready for use by one goroutine.
//
// A router with a static binding never asks for the address, and the source ignores announcements for an
// address that it has no binding for. So a wrong static binding would stay unnoticed, unless the caller sends
// the requests that [Verifier.Requests] returns.
type Verifier struct {
	claims  []Address
	learned map[netip.Addr]string
	// refuted holds the claimed MAC addresses that a learned binding has contradicted. An entry outlives that
	// binding, so that a wrong static binding does not return when the binding expires.
	refuted map[netip.Addr]string
	asked   map[netip.Addr]attempt
}

// attempt records the unanswered requests for one address.
type attempt struct {
	mac   string // the MAC address that was claimed when the requests were sent
	count int
	next  time.Time
}

// Claim sets the addresses that Kubernetes objects give for the other nodes, and returns those that no learned
// binding has contradicted.
func (v *Verifier) Claim(claims []Address) (trusted []Address) {
	v.claims = claims
	v.Learn(v.learned)
	return slices.DeleteFunc(slices.Clone(claims), func(a Address) bool { return v.refuted[a.IP] == a.MAC })
}

// Learn sets the source's bindings, as MAC addresses in lower case. It reports whether the result of Claim has changed.
func (v *Verifier) Learn(bindings map[netip.Addr]string) (changed bool) {
	if v.refuted == nil {
		v.refuted = map[netip.Addr]string{}
	}
	v.learned = bindings
	for _, a := range v.claims {
		was := v.refuted[a.IP] == a.MAC
		switch mac, ok := bindings[a.IP]; {
		case mac == a.MAC:
			delete(v.refuted, a.IP)
		case ok:
			v.refuted[a.IP] = a.MAC
		}
		changed = changed || was != (v.refuted[a.IP] == a.MAC)
	}
	return changed
}

// Contradicted returns the claims for which the source now has another MAC address, each with that MAC address.
func (v *Verifier) Contradicted() (out []Address) {
	for _, a := range v.claims {
		if mac, ok := v.learned[a.IP]; ok && mac != a.MAC {
			out = append(out, Address{a.IP, mac})
		}
	}
	return out
}

// Requests returns at most limit claimed addresses that the source has no binding for, and for which a request
// is due. A request goes to the returned MAC address, or to all hosts if that is empty. Addresses in skip are
// left out.
func (v *Verifier) Requests(now time.Time, limit int, skip map[netip.Addr]bool) (out []Address) {
	asked := map[netip.Addr]attempt{}
	for _, a := range v.claims {
		if _, ok := v.learned[a.IP]; ok || skip[a.IP] {
			continue
		}
		at := v.asked[a.IP]
		if at.mac != a.MAC {
			at = attempt{mac: a.MAC}
		}
		if len(out) < limit && !now.Before(at.next) {
			if at.count > 0 {
				a.MAC = ""
			}
			out = append(out, a)
			at.count++
			at.next = now.Add(retry.Backoff{Min: askAgainMin, Max: askAgainMax}.Delay(at.count))
		}
		asked[a.IP] = at
	}
	v.asked = asked
	return out
}
