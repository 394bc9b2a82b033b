// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
)

// The CNI plugin "bandwidth" adds qdiscs to a port, which picot's frames bypass. Their rates are not always in the pod's
// NetworkAttachmentDefinition (chain.go): the runtime may pass them, or Multus may read a file. So the agent also reads
// the qdiscs from the kernel.

// Shaper holds the rates of a port's qdiscs.
type Shaper struct {
	// Plugin holds the rates that the plugin "bandwidth" has set for all destinations. picot enforces them.
	Plugin model.Bandwidth
	// Other holds the lowest rates of any other qdiscs, which may apply to only some traffic. picot reports them.
	Other model.Bandwidth
}

// enforceShapers limits the pods' interfaces to the rates of their ports' qdiscs. After a failure the last limits stay.
func (c *checker) enforceShapers() {
	all := c.o.Records.List()
	if c.o.Shapers == nil || len(all) == 0 {
		return
	}
	// port holds the device of each interface that is no VLAN.
	type card struct{ attachment, ifname string }
	port := map[card]string{}
	devices := map[string]bool{}
	for _, r := range all {
		if !cniapi.IsVLAN(r.Interface) {
			port[card{r.ID, r.Interface}] = r.Endpoint.Spec.Interface
			devices[r.Endpoint.Spec.Interface] = true
		}
	}
	shapers, err := c.o.Shapers(devices)
	if err != nil {
		c.o.Log.Debug("read the qdiscs of the pods' ports", "error", err)
		return
	}
	c.shapers = shapers
	for _, r := range all {
		n, _ := c.o.Source.Network(string(r.Endpoint.Spec.Network))
		qdiscs := shapers[port[card{r.ID, cniapi.CardOf(r.Interface)}]].Plugin
		c.o.Source.SetShaper(r.Key(), r.ID, request.BypassedRates(qdiscs, &n, r.Interface))
	}
}

// bypassedShapers returns a finding if a qdisc that picot does not enforce is meant to limit a pod more strictly than picot does.
func (c *checker) bypassedShapers(pod *corev1.Pod, has []attached) finding.List {
	byInterface := map[string]model.Bandwidth{}
	for _, a := range has {
		if shaper, ok := c.shapers[a.Endpoint.Spec.Interface]; ok {
			byInterface[a.Interface] = shaper.Other
		}
	}
	for _, a := range has {
		// The qdisc of a trunk is meant for its VLANs too, although each has a port of its own.
		shaper, shaped := byInterface[cniapi.CardOf(a.Interface)]
		if !shaped || a.Lost() {
			continue
		}
		n, hasNetwork := c.o.Source.Network(string(a.Endpoint.Spec.Network))
		e, hasEndpoint := c.o.Source.Endpoint(a.Key())
		if !hasNetwork || !hasEndpoint {
			continue
		}
		limit := n.RightsOf(pod.Namespace, e.PodLabels).Bandwidth.Lower(e.RequestedBandwidth)
		receivesThroughQdisc := n.AFPacket && !cniapi.IsVLAN(a.Interface)
		var bypassed string
		switch {
		case exceeds(limit.Egress, shaper.Egress):
			bypassed = "egress limit of " + shaper.Egress.String()
		case exceeds(limit.Ingress, shaper.Ingress) && !receivesThroughQdisc:
			bypassed = "ingress limit of " + shaper.Ingress.String()
		default:
			continue
		}
		return finding.List{requestIgnored(pod,
			fmt.Sprintf("the frames of interface %s bypass the %s that the CNI plugin bandwidth or another program has set with a qdisc", a.Interface, bypassed),
			fmt.Sprintf("set that limit in spec.bandwidth of Network %s, or as bandwidth in the workload's list of networks", n.Name))}
	}
	return nil
}

// exceeds reports whether picot's limit allows more than a qdisc's rate, which the kernel keeps in whole bytes.
// The rate 0 means no limit.
func exceeds(limit, qdisc model.Rate) bool {
	return qdisc != 0 && (limit == 0 || limit/8 > qdisc/8)
}
