// SPDX-License-Identifier: Apache-2.0

package drops

import (
	"maps"
	"time"

	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/agent/remedy"
	"picot.dev/picot/internal/finding"
)

// This file reports the dropped heartbeats of a LAN's hosts. These have no pod for an Event, so the Network gets a
// finding.

// heartbeatsReportedFor is longer than the minute after which a worker reports the same flow again.
const heartbeatsReportedFor = 90 * time.Second

// noisyLANs holds the Networks whose external port has lately dropped heartbeats.
type noisyLANs struct {
	latest map[string]time.Time // the time of the latest report, by the Network's name
	added  bool                 // true if a Network was added since the last call of expire
}

func (l *noisyLANs) add(now time.Time, network string) {
	if l.latest == nil {
		l.latest = map[string]time.Time{}
	}
	l.added = l.added || l.latest[network].IsZero()
	l.latest[network] = now
}

// expire forgets the old reports. It returns true if the findings have changed since its last call.
func (l *noisyLANs) expire(now time.Time) (changed bool) {
	before := len(l.latest)
	maps.DeleteFunc(l.latest, func(_ string, at time.Time) bool { return now.Sub(at) >= heartbeatsReportedFor })
	changed = l.added || len(l.latest) != before
	l.added = false
	return changed
}

func (l *noisyLANs) findings() (list finding.List) {
	for network := range l.latest {
		list = append(list, finding.Finding{
			Code: finding.ExternalHeartbeatsDropped, Object: tables.NetworkRef(network), Severity: finding.Workload,
			Cause:  "hosts behind the external port exceed the rate limit for heartbeats, so members may take them for dead",
			Remedy: "on those hosts, " + remedy.FewerHeartbeats,
		})
	}
	return list
}
