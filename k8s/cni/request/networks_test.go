// SPDX-License-Identifier: Apache-2.0

package request

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
)

func TestOnlyRoutersGetForwarding(t *testing.T) {
	n := &model.Network{Name: "red", Grants: []model.Grant{{Namespaces: []string{"routers"}, Roles: model.RoleRouter}}}
	for _, c := range []struct {
		namespace, annotation string
		want, refused         bool
	}{{"routers", "true", true, false}, {"routers", "", false, false}, {"tenant", "false", false, false}, {"tenant", "true", false, true}} {
		got, err := isRouter(&metav1.ObjectMeta{Namespace: c.namespace, Annotations: map[string]string{"picot.dev/router": c.annotation}}, n)
		if got != c.want || (err != nil) != c.refused || (err != nil && !strings.Contains(err.Error(), "spec.grants")) {
			t.Errorf("%+v: got forwarding %t and the error %v", c, got, err)
		}
	}
}

func TestWantedAddressTakesTheNetworksPrefixLength(t *testing.T) {
	n := &model.Network{Name: "red", Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/16"), netip.MustParsePrefix("fd00::/64")}}
	for text, want := range map[string]string{
		"10.0.0.5": "10.0.0.5/16", "10.0.0.5/24": "10.0.0.5/24", "fd00::5": "fd00::5/64", "10.1.0.5": "", "fe80::1": "", "x": "", "10.0.0.5/33": "",
	} {
		got, err := addressIn(n, text)
		if (want == "" && err == nil) || (want != "" && got.String() != want) {
			t.Errorf("%s: %s, %v, want %q", text, got, err, want)
		}
	}
}

func TestSwitchIsTrueOrFalse(t *testing.T) {
	if checkSwitches(&metav1.ObjectMeta{Annotations: map[string]string{wellknown.AutoconfigureIPv6Annotation: "yes"}}) == nil {
		t.Error(`the value "yes" was accepted`)
	}
}

func TestPodWithTooManyLabelsIsRefused(t *testing.T) {
	pod := &metav1.ObjectMeta{Labels: map[string]string{}}
	for i := range 5000 {
		pod.Labels[fmt.Sprint("a", i)] = "x"
	}
	if _, err := Decide(&Input{Call: &cniapi.Request{}, Pod: pod}); err == nil || RefusalOf(err).Remedy != "remove some" {
		t.Errorf("got %v, want the remedy to remove some labels", err)
	}
}
