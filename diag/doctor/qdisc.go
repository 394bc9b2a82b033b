// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"slices"

	"github.com/vishvananda/netlink"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/usertext"
)

// readShaper returns the kind of a qdisc on the device that limits rates, or "" if there is none or the
// qdiscs cannot be read.
func readShaper(l netlink.Link) string {
	all, _ := netlink.QdiscList(l)
	for _, q := range all {
		if slices.Contains([]string{"tbf", "htb", "hfsc", "cake"}, q.Type()) {
			return q.Type()
		}
	}
	return ""
}

// shaperChecks reports a qdisc that was meant to limit a workload's traffic, such as the one that the CNI
// plugin "bandwidth" adds. picot takes the workload's frames before tc sees them, and AF_XDP sends past the
// qdisc. On the port of a pod, the agent enforces the rate of that plugin for as long as the qdisc exists.
func shaperChecks(a subject, d *Device) []Check {
	if d.Shaper == "" {
		return nil
	}
	return []Check{a.note(finding.QdiscBypassed, "keep a qdisc whose rate picot enforces; for any other, set spec.bandwidth or spec.grants of the Network, and run: tc qdisc del dev "+usertext.Shell(d.Name)+" root",
		"its qdisc %s does not limit what the workload sends, and limits what it receives only with the driver af_packet; "+
			"picot enforces its rate only if the CNI plugin bandwidth has set it for all traffic of a pod", d.Shaper)}
}
