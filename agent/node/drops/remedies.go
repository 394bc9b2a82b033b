// SPDX-License-Identifier: Apache-2.0

package drops

import (
	"maps"
	"slices"

	"picot.dev/picot/agent/remedy"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/control/status"
)

// maxCauses is the number of causes that are kept for a port.
const maxCauses = 16

// recentCauses holds the latest causes of each port, for "picot show drops". It holds no texts, because a remedy
// changes with the settings.
type recentCauses map[table.PortID][]walk.DroppedFlow

func (c recentCauses) add(d walk.DroppedFlow) {
	list := slices.DeleteFunc(c[d.Port], func(old walk.DroppedFlow) bool { return old.Key() == d.Key() })
	c[d.Port] = append(list[max(len(list)-maxCauses+1, 0):], d)
}

func (c recentCauses) forgetDeleted(s *table.Snapshot) {
	maps.DeleteFunc(c, func(id table.PortID, _ []walk.DroppedFlow) bool { return s.PortByID(id) == nil })
}

// report gives the ports the remedies that have not been applied yet.
func (c recentCauses) report(s *table.Snapshot, ports []status.Port) {
	for id, list := range c {
		p, remedies := s.PortByID(id), map[string][]string{}
		i := slices.IndexFunc(ports, func(x status.Port) bool { return p != nil && x.Device == p.Name })
		if i < 0 {
			continue
		}
		for _, d := range list {
			reason := d.Reason.String()
			if a, ok := remedy.For(s, p, d); ok && !slices.Contains(remedies[reason], a.Remedy) {
				remedies[reason] = append(remedies[reason], a.Remedy)
			}
		}
		ports[i].Remedies = remedies
	}
}
