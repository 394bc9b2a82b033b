// SPDX-License-Identifier: Apache-2.0

// Package clusterwide holds the controller's settings, with their defaults and checks. They are in the agents'
// configuration file, so an agent must check them too, and needs no code of the controller for that.
package clusterwide

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"picot.dev/picot/k8s/lease"
)

// Settings are the controller's settings that an operator may change.
type Settings struct {
	// LocatorPool is the IPv6 prefix, or "podCIDR", from which new SRv6Nodes get their locators. If it is "none"
	// or empty, only annotated Nodes get an SRv6Node.
	LocatorPool string
	Stale       time.Duration // a node's Lease that is not renewed for this long is stale
	Forget      time.Duration // a dead node's learned bindings are deleted once its Lease is stale for this long
	Election    time.Duration // how long a replica waits for an active replica that does not renew its Lease
	// NAT is true if picot runs the routers of spec.nat, and so owns the namespace picot-nat.
	NAT bool
}

const (
	// DefaultLocatorPool is a unique local prefix (RFC 4193) that spells "picot" in ASCII.
	DefaultLocatorPool = "fd70:6963:6f74::/48"
	// LocatorBits is the prefix length of the locators that the controller chooses.
	LocatorBits = 64
	// DefaultStale is the default of [Settings.Stale].
	DefaultStale = 40 * time.Second
	// DefaultForget is the default of [Settings.Forget].
	DefaultForget = time.Hour
	// maxElection limits the time without a controller after the active replica has died.
	maxElection = 10 * time.Minute
)

// DefaultSettings returns the default settings.
func DefaultSettings() Settings {
	return Settings{LocatorPool: DefaultLocatorPool, Stale: DefaultStale, Forget: DefaultForget, Election: lease.DefaultTimes().Duration}
}

// Check calls the function "invalid" with the flag and a message for each invalid setting.
func (s Settings) Check(invalid func(flag, format string, args ...any)) {
	if _, _, err := ParseLocatorPool(s.LocatorPool); err != nil {
		invalid("--locator-pool", "%v", err)
	}
	if err := CheckTimes(s.Stale, s.Forget); err != nil {
		invalid("--lease-stale, --lease-forget", "%v", err)
	}
	if s.Election < time.Second || s.Election > maxElection || s.Election%time.Second != 0 {
		invalid("--election-lease", "invalid duration %v: want whole seconds, 1s to %v", s.Election, maxElection)
	}
}

// Validate returns an error that names each invalid setting.
func (s Settings) Validate() (err error) {
	s.Check(func(flag, format string, args ...any) {
		err = errors.Join(err, fmt.Errorf("%s: %s", flag, fmt.Sprintf(format, args...)))
	})
	return err
}

// ErrTimes is wrapped by every error of [CheckTimes].
var ErrTimes = errors.New("reclaim options")

// CheckTimes returns an error if a value for [Settings.Stale] or [Settings.Forget] is out of range.
func CheckTimes(stale, forget time.Duration) error {
	if stale <= 0 {
		return fmt.Errorf("%w: a Lease is stale after %v: must be positive", ErrTimes, stale)
	}
	if forget < stale {
		return fmt.Errorf("%w: a Lease is stale after %v and its node's bindings go after %v: the second must be longer", ErrTimes, stale, forget)
	}
	return nil
}

// ParseLocatorPool parses the value of --locator-pool, which is an IPv6 prefix, "podCIDR" or "none". For "none"
// it returns zero values.
func ParseLocatorPool(s string) (pool netip.Prefix, podCIDR bool, err error) {
	switch {
	case s == "", s == "none":
		return pool, false, nil
	case strings.EqualFold(s, "podCIDR"):
		return pool, true, nil
	}
	pool, err = netip.ParsePrefix(s)
	ip := pool.Addr()
	global := ip.Is6() && !ip.Is4In6() && ip.IsGlobalUnicast()
	wellSized := pool.Bits() >= 16 && pool.Bits() <= LocatorBits
	if err != nil || !global || !wellSized || pool != pool.Masked() {
		return pool, false, fmt.Errorf("%q: give a global IPv6 prefix of 16 to %d bits without host bits, such as 2001:db8:1::/48, or podCIDR", s, LocatorBits)
	}
	return pool, false, nil
}
