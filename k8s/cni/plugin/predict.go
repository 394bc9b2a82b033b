// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"cmp"
	"fmt"
	"net/netip"

	"github.com/containernetworking/cni/pkg/skel"

	cniapi "picot.dev/picot/k8s/cni/api"
)

// A Planner answers a request like [cniapi.PathPlan], or like [cniapi.PathPlanDHCP] if dhcp is true.
type Planner func(r *cniapi.Request, dhcp bool) ([]cniapi.Attachment, error)

// Prediction is what ADD would ask of the agent.
type Prediction struct {
	// Attachments lack the addresses that the IPAM plugin has yet to choose.
	Attachments []cniapi.Attachment
	// Choices has an entry for each such address of the first attachment.
	Choices []Choice
}

// Predict runs those steps of ADD that need no pod and change nothing. Its error is the one with which ADD would fail
// before it asks for the attachments, or else [cniapi.ErrUnpredictable]. config is the plugin's input, and cniArgs is
// the value of CNI_ARGS. primary lists the addresses that the pod's eth0 has, unless this call creates that interface.
func Predict(config []byte, cniArgs, ifname string, primary []netip.Addr, planner Planner) (p Prediction, _ error) {
	c, err := parse(&skel.CmdArgs{StdinData: config, Args: cniArgs, IfName: ifname})
	if err != nil {
		return p, err
	}
	c.planner = planner
	result, err := c.previousResult()
	if err != nil {
		return p, err
	}
	c.PrevResult = nil // readPlan would look for the previous plugin's interface in the pod
	s := &setup{call: c, result: result}
	if err := s.readPlan(); err != nil || len(s.attachments) == 0 {
		return p, err
	}
	if d, _ := c.delegate(); d != nil && !c.usesDHCP() { // previousResult has reported its error
		if err := s.checkNoIPs(); err != nil {
			return p, err
		}
		p.Choices, err = s.predictIPAM(d)
		if err != nil {
			return p, fmt.Errorf("IPAM plugin %s: %w", d.plugin, err)
		}
	}
	box := sandbox{primary: primary}
	if c.chained() {
		box.taken = []string{ifname}
	} else if ifname == podInterface {
		box.primary = nil
	}
	p.Attachments = s.attachments
	return p, cmp.Or(s.checkPlan(), s.checkSandbox(box))
}
