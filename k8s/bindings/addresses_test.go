// SPDX-License-Identifier: Apache-2.0

package bindings

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
)

// learnedOf returns a Neighbor that the node of an endpoint has learned from the endpoint's own MAC.
func learnedOf(e *v1alpha1.NetworkEndpoint, address string) *v1alpha1.Neighbor {
	_, n := others(e.Spec.NodeName, v1alpha1.SourceLearned)
	n.Name = model.NeighborName("red", netip.MustParseAddr(address))
	n.Spec.IP = v1alpha1.IPAddress(address)
	n.Status.MAC = e.Spec.MAC
	n.Status.Endpoint = &v1alpha1.EndpointReference{Namespace: e.Namespace, Name: e.Name, UID: string(e.UID)}
	return n
}

// withGuest runs a test with a ready endpoint that has one assigned address.
func withGuest(t *testing.T, test func(*rig, *v1alpha1.NetworkEndpoint)) {
	inRig(t, []apisim.Object{pod("a", 1, "10.0.0.1")}, func(r *rig) {
		r.want(4, "a:Programmed mac1=a 10.0.0.1/mac1=a")
		test(r, r.guest())
	})
}

func (r *rig) guest() *v1alpha1.NetworkEndpoint {
	return apisim.All[*v1alpha1.NetworkEndpoint](r.Server)[0].DeepCopy()
}

// settleAt waits until all is written, and checks the guest's learned addresses. It returns the number of writes to
// endpoints since the last check.
func (r *rig) settleAt(want string) int {
	r.t.Helper()
	time.Sleep(10 * listInterval)
	if got := fmt.Sprint(r.guest().Status.LearnedAddresses); got != want {
		r.t.Fatalf("the status lists %s, want %s", got, want)
	}
	return r.link.TakeCosts()[apisim.Cause{Verb: "patch", Resource: v1alpha1.ResourceNetworkEndpoints}].Requests
}

func (r *rig) wantListed(writes int, want string) {
	r.t.Helper()
	if got := r.settleAt(want); got != writes {
		r.t.Fatalf("listing %s took %d writes, want %d", want, got, writes)
	}
}

// wantPromptCondition checks that the guest's condition Ready changes long before the next list is due.
func (r *rig) wantPromptCondition() {
	r.t.Helper()
	r.locked(func() { r.why = "the device is gone" })
	r.patch(v1alpha1.ResourceNetworkEndpoints, "a", `{"spec":{"interface":"gone"}}`)
	time.Sleep(20 * time.Millisecond)
	if r.guest().Status.Connected() {
		r.t.Error("the condition Ready waits for the learned addresses")
	}
}

func TestStatusListsAFewLearnedAddresses(t *testing.T) {
	withGuest(t, func(r *rig, e *v1alpha1.NetworkEndpoint) {
		for _, step := range []struct {
			rule   string
			mac    byte
			learns []string
			writes int
			want   string
		}{
			{"no assigned or link-local address", 1, []string{"fe80::9", "169.254.0.9"}, 0, "[]"},
			{"any MAC of the port counts", 2, []string{"10.0.0.2"}, 1, "[10.0.0.2]"},
			{"IPv4 first, then the endpoint's MAC", 1, []string{"fd00::9", "10.0.0.50"}, 1, "[10.0.0.50 10.0.0.2 fd00::9]"},
			{"listed addresses stay in front", 1, []string{"10.0.0.10", "10.0.0.9", "10.0.0.8"}, 1, "[10.0.0.50 10.0.0.8 10.0.0.9 10.0.0.10]"},
			{"a full list stays", 1, []string{"10.0.0.3"}, 0, "[10.0.0.50 10.0.0.8 10.0.0.9 10.0.0.10]"},
		} {
			r.t.Log(step.rule)
			e.Spec.MAC = v1alpha1.MACAddress(mac(step.mac).String())
			for _, address := range step.learns {
				r.Put(learnedOf(e, address))
				time.Sleep(listDelay / 10)
			}
			r.wantListed(step.writes, step.want)
		}
	})
}

// putElsewhere stores Neighbors of another node, one each minute.
func (r *rig) putElsewhere(e *v1alpha1.NetworkEndpoint, addresses ...string) {
	for _, address := range addresses {
		n := learnedOf(e, address)
		n.Status.ManagingNode = "n2"
		r.Put(n)
		time.Sleep(time.Minute)
	}
}

// takeOver moves Neighbors to the node of an endpoint.
func (r *rig) takeOver(e *v1alpha1.NetworkEndpoint, addresses ...string) {
	for _, address := range addresses {
		r.patch(v1alpha1.ResourceNeighbors, learnedOf(e, address).Name, fmt.Sprintf(`{"status":{"managingNode":%q}}`, e.Spec.NodeName))
	}
}

func TestFirstAddressStaysFirstAfterAMigration(t *testing.T) {
	withGuest(t, func(r *rig, e *v1alpha1.NetworkEndpoint) {
		all := []string{"10.0.0.150", "10.0.0.50", "10.0.0.51", "10.0.0.52", "10.0.0.53", "10.0.0.54"}
		r.putElsewhere(e, all...)
		r.takeOver(e, all...)
		r.wantListed(1, "[10.0.0.150 10.0.0.50 10.0.0.51 10.0.0.52]")
	})
}

func TestOlderAddressThatFailsOverComesLast(t *testing.T) {
	withGuest(t, func(r *rig, e *v1alpha1.NetworkEndpoint) {
		r.putElsewhere(e, "10.0.0.50")
		r.Put(learnedOf(e, "10.0.0.150"))
		r.wantListed(1, "[10.0.0.150]")
		r.takeOver(e, "10.0.0.50")
		r.wantListed(1, "[10.0.0.150 10.0.0.50]")
	})
}

func TestAddressLeavesTheStatusWithItsNeighbor(t *testing.T) {
	for name, patch := range map[string]string{
		"it expires":              "",
		"another node takes it":   `{"status":{"managingNode":"n2"}}`,
		"another port takes it":   `{"status":{"endpoint":{"name":"b","uid":"uid-b"}}}`,
		"it is assigned to a pod": `{"spec":{"source":"static"},"status":{"managingNode":"n2"}}`,
	} {
		t.Run(name, func(t *testing.T) {
			withGuest(t, func(r *rig, e *v1alpha1.NetworkEndpoint) {
				n := learnedOf(e, "10.0.0.9")
				r.Put(n)
				r.wantListed(1, "[10.0.0.9]")
				if patch == "" {
					r.Delete(n)
				} else {
					r.patch(v1alpha1.ResourceNeighbors, n.Name, patch)
				}
				r.wantListed(1, "[]")
			})
		})
	}
}

func TestChangingAddressesAreWrittenAtALimitedRate(t *testing.T) {
	withGuest(t, func(r *rig, e *v1alpha1.NetworkEndpoint) {
		const changes = 200 // one each second
		last := learnedOf(e, "10.0.0.9")
		r.Put(last)
		for i := range changes {
			r.Delete(last)
			last = learnedOf(e, fmt.Sprint("10.0.1.", i+1))
			r.Put(last)
			time.Sleep(time.Second)
		}
		r.wantPromptCondition()
		limit := listBurst + int(changes*time.Second/listInterval) + 2 // with the last list and the condition
		if writes := r.settleAt("[10.0.1.200]"); writes > limit {
			r.t.Errorf("got %d writes, want at most %d", writes, limit)
		}
	})
}

func TestRestartedAgentWritesOnlyAnOutdatedList(t *testing.T) {
	var ready *v1alpha1.NetworkEndpoint
	withGuest(t, func(_ *rig, e *v1alpha1.NetworkEndpoint) { ready = e })
	ready.Status.LearnedAddresses = []v1alpha1.IPAddress{"10.0.0.9", "10.0.0.8"}
	inRig(t, []apisim.Object{ready.DeepCopy(), learnedOf(ready, "10.0.0.8"), learnedOf(ready, "10.0.0.9")}, func(r *rig) {
		r.wantListed(0, "[10.0.0.9 10.0.0.8]")
		start := r.Stop()
		time.Sleep(time.Minute)
		start()
		r.wantListed(0, "[10.0.0.9 10.0.0.8]")
	})
	inRig(t, []apisim.Object{ready.DeepCopy()}, func(r *rig) { r.wantListed(1, "[]") })
}

func TestFailedListIsRetriedAndDelaysNoCondition(t *testing.T) {
	withGuest(t, func(r *rig, e *v1alpha1.NetworkEndpoint) {
		r.admitWith(func(patch []byte) ([]byte, error) {
			if bytes.Contains(patch, []byte("learnedAddresses")) {
				return nil, errors.New("refused")
			}
			return patch, nil
		})
		r.Put(learnedOf(e, "10.0.0.9"))
		r.settleAt("[]")
		r.wantPromptCondition()
		r.admitWith(nil)
		r.settleAt("[10.0.0.9]")
	})
}

func TestForgedListBindsNothingAndIsCorrected(t *testing.T) {
	withGuest(t, func(r *rig, e *v1alpha1.NetworkEndpoint) {
		r.Put(learnedOf(e, "10.0.0.9"))
		r.wantListed(1, "[10.0.0.9]")
		r.patch(v1alpha1.ResourceNetworkEndpoints, "a", `{"status":{"learnedAddresses":["10.0.0.66"]}}`)
		r.settleAt("[10.0.0.9]")
		r.want(0, "a:Programmed mac1=a 10.0.0.1/mac1=a 10.0.0.9/mac1~a")
	})
}
