// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/containernetworking/cni/pkg/invoke"
	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"
	current "github.com/containernetworking/cni/pkg/types/100"

	"picot.dev/picot/internal/testkit"
	cniapi "picot.dev/picot/k8s/cni/api"
)

func TestUnusableLeaseIsRefused(t *testing.T) {
	for _, c := range []struct {
		address, prefix string
		routes          int
		refusal         string
	}{
		{"127.0.0.1/8", "0.0.0.0/0", 0, "not a unicast address"},
		{"224.0.0.1/24", "0.0.0.0/0", 0, "not a unicast address"},
		{"10.1.0.5/24", "10.0.0.0/24", 0, "outside the prefixes"},
		{"10.0.0.1/24", "10.0.0.0/24", 0, "is the gateway"},
		{"10.0.0.5/24", "10.0.0.0/24", cniapi.MaxRoutes + 1, "at most"},
	} {
		s := setup{call: &call{}, result: &current.Result{}, attachments: []cniapi.Attachment{{
			Network:  "lan",
			Prefixes: []netip.Prefix{netip.MustParsePrefix(c.prefix)},
			Gateways: []netip.Addr{netip.MustParseAddr("10.0.0.1")},
		}}}
		err := s.acceptLease(&current.Result{
			CNIVersion: current.ImplementedSpecVersion,
			IPs:        []*current.IPConfig{{Address: ipNet(netip.MustParsePrefix(c.address))}},
			Routes:     slices.Repeat([]*types.Route{{}}, c.routes),
		})
		t.Log(err)
		if !strings.Contains(fmt.Sprint(err), c.refusal) {
			t.Errorf("%s: got %v, want an error with %q", c.address, err, c.refusal)
		}
	}
}

func TestNoSpellingChoosesTheDaemonsSocket(t *testing.T) {
	for _, fields := range []string{
		`"ipam": {"type": "dhcp", "daemonſocketPath": "/evil"}`,
		`"ipam": {"daemonSocketPath": "/evil"}, "ipam": {"type": "dhcp"}`,
		`"ipam": {"type": "dhcp"}, "ipam": {"daemonSocketPath": "/evil"}`,
		`"ipam": {"type": "dhcp"}, "IPAM": {"daemonSocketPath": "/evil"}`,
	} {
		c, err := parse(&skel.CmdArgs{StdinData: []byte(`{"network": "lan", ` + fields + `}`)})
		testkit.Must(t, err)
		if d, err := c.delegate(); err == nil && strings.Contains(string(d.stdin), "evil") {
			t.Errorf("with %s the plugin gets %s", fields, d.stdin)
		}
	}
}

func TestMissingPluginAndStuckDaemonHaveARemedy(t *testing.T) {
	t.Setenv("CNI_PATH", t.TempDir())
	c := call{Network: "lan", IPAM: map[string]any{"type": "dhcp"}}
	for remedy, command := range map[string]func(context.Context, string, []byte, invoke.Exec) error{
		"install the reference CNI plugins": invoke.DelegateDel,
		`"dhcp daemon"`: func(ctx context.Context, _ string, _ []byte, _ invoke.Exec) error {
			<-ctx.Done()
			return ctx.Err()
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			if err := c.askDaemon(command); !strings.Contains(fmt.Sprint(err), remedy) {
				t.Errorf("got %v, want the remedy %s", err, remedy)
			}
		})
	}
}

func TestTenantProvidesOnlyOptionsThatDescribeThePod(t *testing.T) {
	for fields, allowed := range map[string]bool{
		`"option": "host-name", "fromArg": "K8S_POD_NAME"`: true,
		`"option": "dhcp-client-identifier", "value": "a"`: false,
		`"option": "61"`:                        false,
		`"option": ["61"]`:                      false,
		`"option": "host-name", "OPTION": "61"`: false,
	} {
		config := `{"network": "lan", "ipam": {"type": "dhcp", "provide": [{"option": "user-class"}, {` + fields + `}]}}`
		c, err := parse(&skel.CmdArgs{StdinData: []byte(config)})
		testkit.Must(t, err)
		if _, err := c.delegate(); (err == nil) != allowed {
			t.Errorf("%s: got the error %v, want it allowed: %v", fields, err, allowed)
		}
	}
}
