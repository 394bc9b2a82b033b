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
	"sync/atomic"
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
// object) or "error" (the object cannot be read). A network such as red-blue is a trunk with these Networks.
type kubeVirt struct {
	http.RoundTripper
	vm, instance string
	restored     time.Time     // if set, the VM's interface is in network red from this time on
	reads        *atomic.Int32 // if set, counts the reads of the VirtualMachine
}

func (k kubeVirt) RoundTrip(r *http.Request) (*http.Response, error) {
	network := k.instance
	body := `{"kind": "VirtualMachineInstance", "spec": %s}`
	switch path.Base(path.Dir(r.URL.Path)) {
	case "virtualmachineinstances":
	case "virtualmachines":
		if k.reads != nil {
			k.reads.Add(1)
		}
		network = k.vm
		body = `{"kind": "VirtualMachine", "spec": {"template": {"spec": %s}}}`
		if !k.restored.IsZero() && time.Now().After(k.restored) {
			network = "red"
		}
	case "network-attachment-definitions":
		return jsonAnswer(http.StatusOK, definitionOf(path.Base(r.URL.Path))), nil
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

func definitionOf(name string) string {
	networks := strings.Split(name, "-")
	var trunk []string
	for i, network := range networks[1:] {
		trunk = append(trunk, fmt.Sprintf(`{"vlan": %d, "network": %q}`, i+1, network))
	}
	config := fmt.Sprintf(`{"type": "picot", "network": %q, "trunk": [%s]}`, networks[0], strings.Join(trunk, ","))
	return fmt.Sprintf(`{"spec": {"config": %q}}`, config)
}

func jsonAnswer(code int, body string) *http.Response {
	return &http.Response{StatusCode: code, Header: http.Header{"Content-Type": {"application/json"}}, Body: io.NopCloser(strings.NewReader(body))}
}

func TestReservationLastsAsLongAsItsInterface(t *testing.T) {
	for _, c := range []struct {
		name, vm, instance string
		restoredAfter      time.Duration
		// These list the networks that are reserved at the start, that a pod uses, and that must still be reserved at
		// the end. A name such as red.old is the reservation of an interface that the VM no longer has.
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
		{"a stopped trunk", "red-blue-green", "missing", 0, "blue green red", "", "blue green red"},
		{"a VLAN is removed while stopped", "red-green", "missing", 0, "blue green red", "", "green red"},
		{"all VLANs are removed", "red", "missing", 0, "blue green red", "", "red"},
		{"the trunk is removed", "removed", "missing", 0, "blue green red", "", ""},
		{"the instance still has the trunk", "red", "red-blue", 0, "blue red", "", "blue red"},
		{"a card becomes a trunk", "red-blue", "missing", 0, "blue.old green.old red", "", "blue.old red"},
		{"a new trunk replaces all cards", "red-blue", "missing", 0, "blue.old red.old", "", "blue.old red.old"},
		{"the VLAN has its own reservation", "red-blue", "missing", 0, "blue blue.old red", "", "blue red"},
		{"the trunk's VM is unreadable", "error", "missing", 0, "blue.old red", "", "blue.old red"},
		{"a VLAN is removed by a migration", "red", "red", 0, "blue red", "red", "red"},
		{"a plain card takes nothing over", "red", "missing", 0, "red.old", "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			apisim.Test(t, func(t *testing.T) {
				server, log := apisim.New(), slog.New(slog.DiscardHandler)
				for name := range strings.FieldsSeq(c.reserved) {
					id := "pod094a367b026"
					network, old := strings.CutSuffix(name, ".old")
					if old {
						id = "pod00000000000"
					}
					server.Put(&v1alpha1.NetworkEndpoint{
						Namespace: "default", Name: name, OwnerReferences: []metav1.OwnerReference{{Kind: kindVirtualMachine, Name: "db"}},
						Spec: v1alpha1.NetworkEndpointSpec{Network: v1alpha1.NetworkName(network), ReservedFor: "VirtualMachine/db", Interface: id}})
				}
				if c.used != "" {
					server.Put(&v1alpha1.NetworkEndpoint{Namespace: "default", Name: "pod",
						Spec: v1alpha1.NetworkEndpointSpec{Network: v1alpha1.NetworkName(c.used), NodeName: "n1", Reservation: c.used}})
				}
				k := kubeVirt{vm: c.vm, instance: c.instance, reads: new(atomic.Int32)}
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
				if reads, rounds := k.reads.Load(), int32(3*6); reads > rounds {
					t.Errorf("the VM was read %d times in %d rounds", reads, rounds)
				}
			})
		})
	}
}

func TestInterfacesOfTwoVMsDoNotReplaceEachOther(t *testing.T) {
	keyOf := func(namespace, vm string) vmKey {
		e := reservationFor(namespace, vm)
		e.OwnerReferences = []metav1.OwnerReference{{Kind: kindVirtualMachine, Name: vm}}
		return vmKeyOf(e)
	}
	for _, other := range []vmKey{keyOf("bank", "web"), keyOf("shop", "db")} {
		if other == keyOf("shop", "web") {
			t.Errorf("the interfaces of %v count as those of shop/web", other)
		}
	}
}
