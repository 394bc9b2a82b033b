// SPDX-License-Identifier: Apache-2.0

package model

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"strconv"
)

// Rate is a rate limit in bits per second. The zero value means that there is no limit.
type Rate uint64

// These are the lowest and the highest rate limit. The kubelet accepts the same range.
const (
	MinRate Rate = 1e3
	MaxRate Rate = 1e15
)

// RateRemedy is the advice that accompanies an error of [ParseRate].
const RateRemedy = "write bits per second from 1k to 1P, such as 100M or 2.5G"

// rateSyntax matches the Kubernetes quantities that make sense as a rate. It excludes the suffix m, which
// means a thousandth and is always a typo for M. The CRDs have the same expression (v1alpha1.Rate).
var rateSyntax = regexp.MustCompile(`^([0-9]{1,16}(?:[.][0-9]{1,15})?)(k|M|G|T|P|Ki|Mi|Gi|Ti)?$`)

var rateUnits = map[string]float64{"": 1, "k": 1e3, "M": 1e6, "G": 1e9, "T": 1e12, "P": 1e15,
	"Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30, "Ti": 1 << 40}

// ParseRate reads a Kubernetes quantity of bits per second, such as 100M. The empty string means no limit.
func ParseRate(text string) (Rate, error) {
	if text == "" {
		return 0, nil
	}
	m := rateSyntax.FindStringSubmatch(text)
	if m == nil {
		return 0, fmt.Errorf("%q is not a rate", text)
	}
	number, err := strconv.ParseFloat(m[1], 64)
	bits := number * rateUnits[m[2]]
	if err != nil || bits < float64(MinRate) || bits > float64(MaxRate) {
		return 0, fmt.Errorf("rate %s is out of range", text)
	}
	return Rate(math.Round(bits)), nil
}

// String returns the rate in a form that [ParseRate] reads, such as 2.5G. It returns "" if there is no limit.
func (r Rate) String() string {
	if r == 0 {
		return ""
	}
	for _, suffix := range []string{"P", "T", "G", "M", "k"} {
		if unit := rateUnits[suffix]; float64(r) >= unit {
			return strconv.FormatFloat(float64(r)/unit, 'f', -1, 64) + suffix
		}
	}
	return strconv.FormatUint(uint64(r), 10)
}

// lower returns the stricter of two limits.
func (r Rate) lower(other Rate) Rate { return min(cmp.Or(r, other), cmp.Or(other, r)) }

// Bandwidth holds the rate limits of an endpoint. The directions are named as the workload sees them.
type Bandwidth struct {
	Ingress Rate // limits the frames that the workload receives
	Egress  Rate // limits the frames that the workload sends
}

// or returns b with the limits of other in the directions for which b has none.
func (b Bandwidth) or(other Bandwidth) Bandwidth {
	return Bandwidth{Ingress: cmp.Or(b.Ingress, other.Ingress), Egress: cmp.Or(b.Egress, other.Egress)}
}

// Lower returns the stricter limit of each direction.
func (b Bandwidth) Lower(other Bandwidth) Bandwidth {
	return Bandwidth{Ingress: b.Ingress.lower(other.Ingress), Egress: b.Egress.lower(other.Egress)}
}
