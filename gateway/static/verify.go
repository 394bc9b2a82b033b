// SPDX-License-Identifier: Apache-2.0

package static

import (
	"cmp"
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

// attempt records the requests for one address.
type attempt struct {
	mac     string // the learned MAC address, or else the claimed one
	learned bool
	count   int
	next    time.Time
}

// Claim sets the claims: the IP and MAC addresses of the other nodes according to Kubernetes. It returns the
// claims that no learned binding has contradicted.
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

// Requests returns at most limit claimed addresses for which a request is due. A request goes to the returned MAC
// address, or to all hosts if that is empty. Addresses in skip are left out.
//
// maxAge is the age at which the source's bindings expire, or 0 if they never do. An address that the source
// has a binding for gets a unicast request twice per maxAge. The answers refresh the binding, so that OVN 25.03
// and later sends no broadcast probes for it.
//
// A follower with a static binding never sends a request itself, so nothing else would correct a wrong binding. If the
// answer differs from the claim, the static bindings are removed. Test: TestLabARPWinsOverWrongNodes.
func (v *Verifier) Requests(now time.Time, maxAge time.Duration, limit int, skip map[netip.Addr]bool) (out []Address) {
	asked := make(map[netip.Addr]attempt, len(v.claims))
	for _, a := range v.claims {
		mac, learned := v.learned[a.IP]
		if skip[a.IP] || (learned && maxAge == 0) {
			continue
		}
		a.MAC = cmp.Or(mac, a.MAC)
		at := v.asked[a.IP]
		if at.mac != a.MAC || at.learned != learned {
			at = attempt{mac: a.MAC, learned: learned}
			if learned {
				at.next = now.Add(time.Second) // OVN counts answers only after it has installed the binding's flows
			}
		}
		if len(out) < limit && !now.Before(at.next) {
			at.count++
			at.next = now.Add(retry.Backoff{Min: askAgainMin, Max: askAgainMax}.Delay(at.count))
			if learned {
				at.next = now.Add(maxAge / 2)
			} else if at.count > 1 {
				a.MAC = ""
			}
			out = append(out, a)
		}
		asked[a.IP] = at
	}
	v.asked = asked
	return out
}
