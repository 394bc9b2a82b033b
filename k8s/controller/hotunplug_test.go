// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/time/rate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/ipam"
)

// kubeVirt adds KubeVirt's objects to an API server: a VM with the interface lan, and a NetworkAttachmentDefinition for
// each Network. The fields vm and instance describe the VirtualMachine and the VirtualMachineInstance. Each holds the
// interface's network, or "removed" (no such interface), "absent" (the interface is unplugged), "missing" (no such
// object) or "error" (the object cannot be read).
type kubeVirt struct {
	http.RoundTripper
	vm, instance string
	restored     time.Time // if set, the VM's interface is in network red from this time on
}

func (k kubeVirt) RoundTrip(r *http.Request) (*http.Response, error) {
	network := k.instance
	body := `{"kind": "VirtualMachineInstance", "spec": %s}`
	switch path.Base(path.Dir(r.URL.Path)) {
	case "virtualmachineinstances":
	case "virtualmachines":
		network = k.vm
		body = `{"kind": "VirtualMachine", "spec": {"template": {"spec": %s}}}`
		if !k.restored.IsZero() && time.Now().After(k.restored) {
			network = "red"
		}
	case "network-attachment-definitions":
		return jsonAnswer(http.StatusOK, `{"spec": {"config": "{\"type\": \"picot\", \"network\": \"`+path.Base(r.URL.Path)+`\"}"}}`), nil
	default:
		return k.RoundTripper.RoundTrip(r)
	}
	switch network {
	case "missing":
		return jsonAnswer(http.StatusNotFound, ""), nil
	case "error":
		return jsonAnswer(http.StatusForbidden, ""), nil
	case "removed":
		return jsonAnswer(http.StatusOK, fmt.Sprintf(body, "{}")), nil
	}
	return jsonAnswer(http.StatusOK, fmt.Sprintf(body, fmt.Sprintf(`{"domain": {"devices": {"interfaces": [{"name": "lan", "state": %q}]}},
		"networks": [{"name": "lan", "multus": {"networkName": %[1]q}}]}`, network))), nil
}

func jsonAnswer(code int, body string) *http.Response {
	return &http.Response{StatusCode: code, Header: http.Header{"Content-Type": {"application/json"}}, Body: io.NopCloser(strings.NewReader(body))}
}

func TestReservationLastsAsLongAsItsInterface(t *testing.T) {
	for _, c := range []struct {
		name, vm, instance string
		restoredAfter      time.Duration
		// These list the networks that are reserved at the start, that a pod uses, and that must still be reserved at
		// the end.
		reserved, used, want string
	}{
		{"stopped", "red", "missing", 0, "red", "", "red"},
		{"removed from a stopped VM", "removed", "missing", 0, "red", "", ""},
		{"removed for a moment", "removed", "missing", 50 * time.Second, "red", "", "red"},
		{"removed, but the instance has it", "removed", "red", 0, "red", "", "red"},
		{"unplugged, but a pod has it", "absent", "absent", 0, "red", "red", "red"},
		{"unplugged", "absent", "absent", 0, "red", "", ""},
		{"the instance cannot be read", "removed", "error", 0, "red", "", "red"},
		{"the VM does not exist", "missing", "missing", 0, "red", "", "red"},
		{"moved while stopped", "blue", "missing", 0, "red", "", "red"},
		{"the migration was cancelled", "blue", "blue", 0, "blue red", "red", "blue red"},
		{"the change was undone", "red", "red", 0, "blue red", "red", "red"},
		{"moved", "blue", "blue", 0, "blue red", "blue", "blue"},
		{"moved, and then stopped", "blue", "missing", 0, "blue red", "", "blue"},
		{"moved again while stopped", "green", "missing", 0, "blue red", "", "blue red"},
	} {
		t.Run(c.name, func(t *testing.T) {
			apisim.Test(t, func(t *testing.T) {
				server, log := apisim.New(), slog.New(slog.DiscardHandler)
				for network := range strings.FieldsSeq(c.reserved) {
					server.Put(&v1alpha1.NetworkEndpoint{
						ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: network, OwnerReferences: []metav1.OwnerReference{{Kind: kindVirtualMachine, Name: "db"}}},
						Spec:       v1alpha1.NetworkEndpointSpec{Network: v1alpha1.NetworkName(network), ReservedFor: "VirtualMachine/db", Interface: "pod094a367b026"}})
				}
				if c.used != "" {
					server.Put(&v1alpha1.NetworkEndpoint{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "pod"},
						Spec: v1alpha1.NetworkEndpointSpec{Network: v1alpha1.NetworkName(c.used), NodeName: "n1", Reservation: c.used}})
				}
				k := kubeVirt{vm: c.vm, instance: c.instance}
				if c.restoredAfter > 0 {
					k.restored = time.Now().Add(c.restoredAfter)
				}
				config := server.Link().Config()
				config.Wrap(func(next http.RoundTripper) http.RoundTripper {
					wrapped := k
					wrapped.RoundTripper = next
					return wrapped
				})
				api, err := client.New(config)
				testkit.Must(t, err)
				u := &unplugged{client: api, users: newUsers(api, log, func(string) {}, func() {}), after: ipam.Unclaimed, limit: rate.NewLimiter(unusedRate, unusedBurst), log: log}
				term, cancel := context.WithTimeout(t.Context(), 3*ipam.Unclaimed)
				defer cancel()
				var group sync.WaitGroup
				group.Go(func() { u.run(term) })
				group.Go(func() { u.users.endpoints.Run(term) })
				group.Wait()
				var left []string
				for _, e := range apisim.All[*v1alpha1.NetworkEndpoint](server) {
					if e.Spec.ReservedFor != "" {
						left = append(left, e.Name)
					}
				}
				slices.Sort(left)
				if strings.Join(left, " ") != c.want {
					t.Errorf("reservations are left in %q, want %q", left, c.want)
				}
			})
		})
	}
}

func TestInterfacesOfTwoVMsDoNotReplaceEachOther(t *testing.T) {
	for _, other := range []*v1alpha1.NetworkEndpoint{reservationFor("bank", "web"), reservationFor("shop", "db")} {
		if vmInterfaceOf(other) == vmInterfaceOf(reservationFor("shop", "web")) {
			t.Errorf("the interface of %s/%s counts as that of shop/web", other.Namespace, other.Name)
		}
	}
}
