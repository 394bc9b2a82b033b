// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"net/netip"
	"testing"

	"picot.dev/picot/agent/node/underlay/uplink"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// The native SRv6 path works again when IPv6 is enabled on the uplink, although the agent gets no event for the new
// link-local address.
func TestEnablingIPv6OnTheUplinkRestoresTheNativePath(t *testing.T) {
	p := newPair(t, model.Native)
	p.kernel.SetLinkAddresses(uplinkIndex)
	p.lookUp()
	if len(p.Findings().WithCode(finding.UplinkUnsuitable)) != 1 {
		t.Fatalf("without IPv6, want UplinkUnsuitable, got %q", p.problems())
	}
	p.kernel.SetLinkAddresses(uplinkIndex, netip.MustParseAddr("fe80::1"))
	if got := p.after(uplink.RereadAfter); len(got.NextHops) != 1 || p.ownRoute().Prefix != p.peer.Locator || p.problems() != "" {
		t.Errorf("with IPv6, want a path and no problem, got %+v and %q", got, p.problems())
	}
}
