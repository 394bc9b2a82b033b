// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"errors"
	"fmt"
	"time"

	"picot.dev/picot/k8s/controller/reclaim"
	"picot.dev/picot/k8s/lease"
)

// Settings are the settings that an operator may change. They are in the agents' configuration file.
type Settings struct {
	// LocatorPool is the IPv6 prefix, or "podCIDR", from which new SRv6Nodes get their locators. If it is "none"
	// or empty, only annotated Nodes get an SRv6Node.
	LocatorPool string
	Stale       time.Duration // a node's Lease that is not renewed for this long is stale
	Forget      time.Duration // a dead node's learned bindings are deleted once its Lease is stale for this long
	Election    time.Duration // how long a replica waits for an active replica that does not renew its Lease
}

const (
	// DefaultLocatorPool is a unique local prefix (RFC 4193) that spells "picot" in ASCII.
	DefaultLocatorPool = "fd70:6963:6f74::/48"
	// maxElection limits the time without a controller after the active replica has died.
	maxElection = 10 * time.Minute
)

// DefaultSettings returns the default settings.
func DefaultSettings() Settings {
	r := reclaim.DefaultOptions()
	return Settings{LocatorPool: DefaultLocatorPool, Stale: r.Stale, Forget: r.Forget, Election: lease.DefaultTimes().Duration}
}

// Check calls the function "invalid" with the flag and a message for each invalid setting.
func (s Settings) Check(invalid func(flag, format string, args ...any)) {
	if _, err := parseLocators(s.LocatorPool); err != nil {
		invalid("--locator-pool", "%v", err)
	}
	if err := s.times().Validate(); err != nil {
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

func (s Settings) times() reclaim.Options {
	o := reclaim.DefaultOptions()
	o.Stale = s.Stale
	o.Forget = s.Forget
	return o
}
