// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"fmt"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// Findings reports the ports that compete for a MAC or an address, and those that have reached a limit. It does not
// visit all bindings.
func (c *Core) Findings(now Now) finding.List {
	all := c.conflictFindings(now)
	for _, p := range c.ports {
		if cause, field := c.reachedLimit(p); cause != "" {
			all = append(all, finding.Finding{
				Code: finding.LearningLimit, Object: objectOf(p.Endpoint), Severity: finding.Workload,
				Cause: cause, Remedy: "raise spec.learning.limits." + field + " of the Network, or run fewer hosts behind the port at a time",
			})
		} else if limit := p.reported[EventRateLimit]; limit != 0 && now.Mono-p.rateExceeded < 60*second {
			all = append(all, finding.Finding{
				Code: finding.LearningRateLimit, Object: objectOf(p.Endpoint), Severity: finding.Note,
				Cause:  fmt.Sprintf("the port exceeds %d observations per second, and the rest is ignored", limit),
				Remedy: "if its hosts are learned too slowly, raise spec.learning.limits.observationsPerSecond of the Network",
			})
		}
	}
	return all
}

// reachedLimit describes the limit by which the port has refused a host and would still refuse one, and returns
// the name of that limit's field. Both results are empty if there is none.
func (c *Core) reachedLimit(p *port) (cause, field string) {
	ep := c.endpoints[p.Endpoint]
	if ep == nil || c.networks[ep.Network] == nil {
		return "", ""
	}
	n := c.networks[ep.Network]
	if limit := c.macLimit(n); p.macsLimited && p.macs >= limit {
		return fmt.Sprintf("the port has reached its limit of %d learned MACs, and picot has found none to replace, so further MACs are not learned", limit), "macs"
	}
	if !p.limitedMAC.IsZero() && c.atAddressLimit(p, n, nil, p.limitedMAC) {
		return fmt.Sprintf("%s has reached its limit of %d learned addresses, and picot has found none to replace, so further addresses are not learned", p.limitedMAC, c.addressLimit(n)), "addressesPerMAC"
	}
	return "", ""
}

// objectOf returns the API object behind a port.
func objectOf(e model.EndpointKey) model.Ref {
	return model.Ref{Kind: "NetworkEndpoint", Namespace: e.Namespace, Name: e.Name}
}
