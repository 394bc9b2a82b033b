// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/clusterwide"
	"picot.dev/picot/k8s/controller"
	"picot.dev/picot/k8s/resolve"
)

// testNATValidation checks that the API server refuses an invalid spec.nat with one error, and that the agents reject
// the same Networks.
func testNATValidation(t *testing.T, s *apitest.Server) {
	const gateway = `gateway: {addresses: [10.0.0.1, "fd00::1"]}, `
	nat := func(addresses string) string { return gateway + "nat: {addresses: [" + addresses + "]}" }
	text := func(spec string) string {
		return fmt.Sprintf("apiVersion: picot.dev/v1alpha1\nkind: Network\nmetadata: {name: %s}\nspec: {namespaceSelector: {}, id: 1, "+
			`prefixes: [10.0.0.0/23, 10.0.2.0/31, 10.0.3.4/30, 192.168.0.0/16, "fd00::/64"], %s}`, unique("x"), spec)
	}
	var routes []string
	for i := range 300 {
		routes = append(routes, fmt.Sprintf(`{to: "fd09:%x::/64", via: ["fd00::9"]}`, i))
	}
	manyRoutes := ", routes: [" + strings.Join(routes, ", ") + "]"
	testkit.Eventually(t, "the policy picot-routes is in effect", func() error {
		if s.TryApply(t, text(nat("10.9.0.2"))) == nil {
			return errors.New("an address outside the network is accepted")
		}
		return nil
	})
	for _, c := range []struct{ spec, refusal string }{
		{nat(`10.0.0.2, 10.0.0.3, 10.0.0.4, "FD00::2"`), ""},
		{nat("10.0.0.255, 10.0.1.0, 10.0.2.0, 10.0.2.1, 10.0.3.6, 192.168.254.255"), ""},
		{nat("10.0.0.2") + `, routes: [{to: "::/0", via: ["fd00::2"]}, {to: 10.9.0.0/16, via: [10.0.0.2]}]`, ""},
		{nat("10.0.0.2") + manyRoutes, ""},
		{`gateway: {addresses: ["fe80::1"]}, nat: {addresses: ["fd00::2"]}`, ""},
		{nat("10.9.0.2") + manyRoutes, "10.9.0.2 is outside spec.prefixes"},
		{nat("10.0.0.2, 10.9.0.2, 10.9.0.3"), "spec.nat.addresses: 10.9.0.2 is outside spec.prefixes: list a free address inside them"},
		{nat(`"fe80::2"`), "fe80::2 is outside spec.prefixes"},
		{nat("10.0.0.0"), "10.0.0.0 is the first address of a prefix: list a free address"},
		{nat(`"fd00::"`), "fd00:: is the first address of a prefix"},
		{nat("10.0.1.255"), "10.0.1.255 is the broadcast address of a prefix"},
		{nat("10.0.3.7"), "10.0.3.7 is the broadcast address of a prefix"},
		{nat("192.168.255.255"), "192.168.255.255 is the broadcast address of a prefix"},
		{nat(`"FD00::1"`), "fd00::1 is an address of the gateway"},
		{nat(`"fd00::2", "FD00:0::2"`), "fd00::2 is listed twice"},
		{nat("10.0.0.2/24"), "want an IPv4 or IPv6 address"},
		{nat(""), "at least 1"},
		{gateway + "nat: {}", "spec.nat.addresses: Required"},
		{"nat: {addresses: [10.0.0.2]}", "10.0.0.2 needs a gateway address of its family: add one to spec.gateway.addresses"},
		{`gateway: {addresses: [10.0.0.1]}, nat: {addresses: [10.0.0.2, "fd00::2"]}`, "fd00::2 needs a gateway address of its family"},
		{nat("10.0.0.2") + ", routes: [{to: 0.0.0.0/0, via: [10.0.0.9]}]", "nat adds a route to 0.0.0.0/0, and spec.routes has one too: remove that route"},
		{nat(`"fd00::2"`) + `, routes: [{to: "0::/0", via: ["fd00::9"]}]`, "spec.routes has one too"},
		{"external: {device: eth1}, dhcp: {server: Network}, nat: {addresses: [10.0.0.2]}", "spec.nat: Invalid value"},
	} {
		t.Run(c.spec[:min(len(c.spec), 120)], func(t *testing.T) {
			wantErr(t, s.TryApply(t, text(c.spec)), c.refusal)
			if list := problemsOf(t, text(c.spec), resolve.ParseNetwork); len(list) != min(len(c.refusal), 1) {
				t.Errorf("the agents and the API server disagree; the agents' problems are %v", list)
			}
		})
	}
}

// testNAT runs a controller without the setting nat, and then one with it.
func (l *definitionLab) testNAT(t *testing.T) {
	l.replica.end()
	l.start(t)
	n := network("natted", 0, "10.0.0.0/24")
	n.Spec.Gateway = &v1alpha1.Gateway{Addresses: []v1alpha1.IPAddress{"10.0.0.1"}}
	n.Spec.NAT = &v1alpha1.NAT{Addresses: []v1alpha1.IPAddress{"10.0.0.2"}}
	testkit.Must(t, create(l.c, n))
	testkit.Until(t, "the reason NotInstalled", func() bool {
		stored, err := l.c.Networks().Get(ctx(), n.Name, metav1.GetOptions{})
		testkit.Must(t, err)
		c := meta.FindStatusCondition(stored.Status.Conditions, v1alpha1.ConditionNATReady)
		return c != nil && c.Reason == "NotInstalled"
	})
	l.replica.end()

	l.replica = startController(t, l.Server, controller.Options{Settings: clusterwide.Settings{NAT: true}})
	l.wantIn(t, n.Name)
	l.addNamespace(t, wellknown.NATNamespace, "")
	l.wantIn(t, n.Name, wellknown.NATNamespace)
}
