// SPDX-License-Identifier: Apache-2.0

package server

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apisim"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/request"
)

const (
	allocateFrom = "picot.dev/allocate-from"
	twoSubnets   = `{"prefixes": ["10.0.0.0/24", "10.0.1.0/24", "fd00::/64"], "gateway": {"addresses": ["10.0.0.1", "10.0.1.1"]},
		"allocation": {"exclude": ["10.0.0.240/28"]}}`
	threeListed = "red=10.0.1.13, red=10.0.1.11, red=10.0.1.12"
	choosesNone = `{"grants": [{"namespaces": ["shop"], "chooseAddress": "None"}]}`
	choosesAny  = `{"grants": [{"namespaces": ["shop"], "chooseAddress": "Any"}]}`
)

// inSubnets is like inRig, with two IPv4 subnets and one IPv6 subnet in the Network red.
func inSubnets(t *testing.T, test func(*rig)) {
	inRig(t, func(r *rig) {
		r.EditRed(twoSubnets)
		test(r)
	})
}

// from sets a pod's annotation, and returns the request for an interface in the Network red.
func (r *rig) from(pod *corev1.Pod, entries string) *cniapi.Request {
	pod.Annotations[allocateFrom] = entries
	return r.Request(pod, "red", cnitest.FirstNIC)
}

// getsIn checks that an ADD gives the interface one address in each of the prefixes, and returns the addresses.
func (r *rig) getsIn(call *cniapi.Request, prefixes ...string) []netip.Addr {
	r.T.Helper()
	testkit.Must(r.T, r.Add(call))
	got := request.Addrs(call.Attachments[0].Addresses)
	if !slices.EqualFunc(got, prefixes, func(ip netip.Addr, p string) bool { return netip.MustParsePrefix(p).Contains(ip) }) {
		r.T.Fatalf("%s has %v, want addresses in %v", call.Pod.Name, got, prefixes)
	}
	return got
}

func replicaOf(set string, index int) *corev1.Pod {
	pod := cnitest.PodIn("shop", fmt.Sprint(set, "-", index))
	pod.Labels = map[string]string{appsv1.PodIndexLabel: fmt.Sprint(index)}
	pod.OwnerReferences = []metav1.OwnerReference{{Kind: "StatefulSet", Name: set, UID: "set", Controller: new(true)}}
	return pod
}

// successor returns another pod of the same VirtualMachineInstance.
func successor(pod *corev1.Pod, name string) *corev1.Pod {
	next := pod.DeepCopy()
	next.Name = name
	next.UID = types.UID(name)
	return next
}

func TestAllReplicasGetAddressesOfTheChosenSubnet(t *testing.T) {
	inSubnets(t, func(r *rig) {
		for i := range 20 {
			pod := cnitest.PodIn("shop", fmt.Sprint("by-multus-", i))
			r.getsIn(r.from(pod, "red=10.0.1.0/24"), "10.0.1.0/24", "fd00::/64")

			pod = cnitest.PodIn("shop", fmt.Sprint("by-picot-", i))
			pod.Annotations[wellknown.NetworksAnnotation] = "red, blue"
			pod.Annotations[allocateFrom] = "blue=10.0.0.64/27, red=10.0.1.0/24, red=fd00::1:0/112"
			call := r.Request(pod, "", "eth0")
			r.getsIn(call, "10.0.1.0/24", "fd00::1:0/112")
			if got := call.Attachments[1].Addresses[0]; got.Bits() != 24 || !netip.MustParsePrefix("10.0.0.64/27").Contains(got.Addr()) {
				r.T.Errorf("got %s in blue, want an address of the pool with the length of the subnet", got)
			}
		}
	})
}

// plainAddresses returns the addresses that version 0.2.0 gives net1 of the replicas of the StatefulSet plain.
func plainAddresses() [][2]string {
	return [][2]string{
		{"10.0.1.4", "fd00::98ed:7b8c"},
		{"10.0.1.50", "fd00::baba:7846"},
		{"10.0.1.86", "fd00::6fc7:4f97"},
		{"10.0.1.158", "fd00::a4a3:b689"},
	}
}

func TestPodWithoutAllocateFromKeepsItsAddressesAcrossVersions(t *testing.T) {
	inSubnets(t, func(r *rig) {
		for i, want := range plainAddresses() {
			pod := replicaOf("plain", i)
			pod.Annotations[wellknown.KeepAddressesAnnotation] = fmt.Sprint(i%2 == 0) // a reservation bypasses the cache
			r.getsIn(r.Request(pod, "red", "net1"), want[0]+"/32", want[1]+"/128")
		}
	})
}

func TestIPv4EntryLeavesTheIPv6Address(t *testing.T) {
	inSubnets(t, func(r *rig) {
		for i, want := range plainAddresses() {
			pod := replicaOf("plain", i)
			pod.Annotations[allocateFrom] = "red=10.0.1.16/28"
			r.getsIn(r.Request(pod, "red", "net1"), "10.0.1.16/28", want[1]+"/128")
		}
	})
}

func TestMigrationKeepsTheAddressAndARestartFollowsThePrefix(t *testing.T) {
	inSubnets(t, func(r *rig) {
		pod := r.VMPod("shop", "vm")
		source := r.from(pod, "red=10.0.0.0/24")
		before := r.getsIn(source, "10.0.0.0/24", "fd00::/64")
		v4, v6 := before[0].String()+"/32", before[1].String()+"/128"

		r.EditRed(choosesNone)
		for i, entries := range []string{"red=10.0.1.0/24", "red=10.0.0.240/28", "red=10.9.0.0/24", "gone=10.0.0.0/24", "red=10.0.1.9", "red"} {
			target := r.from(successor(pod, fmt.Sprint("target", i)), entries)
			r.getsIn(target, v4, v6)
			r.Del(target)
		}
		r.EditRed(`{"grants": null}`)

		// The endpoint of the first instance still exists when the second instance starts.
		next := successor(pod, "restarted")
		next.OwnerReferences[0].UID = "second"
		next.Labels[request.CreatedByLabel] = "second"
		r.Owners.Store("shop/virtualmachineinstances/vm", metav1.ObjectMeta{Name: "vm", UID: "second"})
		r.Refuses(r.from(next, "red=10.0.1.0/24"), "end that pod")
		r.Del(source)
		r.getsIn(r.from(next, "red=10.0.1.0/24"), "10.0.1.0/24", v6)
	})
}

func TestStoredAddressInThePrefixesStays(t *testing.T) {
	for _, edit := range []string{`{}`, choosesNone, `{"allocation": {"exclude": ["10.0.1.0/24"]}}`} {
		inSubnets(t, func(r *rig) {
			pod := cnitest.KeepingPod("shop", "db")
			call := r.from(pod, "red=10.0.1.7/32")
			r.getsIn(call, "10.0.1.7/32", "fd00::/64")
			r.Del(call)
			r.EditRed(edit)
			r.getsIn(r.from(pod, "red=10.0.1.0/24"), "10.0.1.7/32", "fd00::/64")
		})
	}
}

func TestRestoredAddressCountsOnlyInsideThePrefixes(t *testing.T) {
	for entries, want := range map[string]string{"red=10.0.0.0/24": "10.0.0.7/32", "red=10.0.1.0/24": "10.0.1.0/24"} {
		inSubnets(t, func(r *rig) {
			r.API.Put(&v1alpha1.NetworkEndpoint{Namespace: "shop", Name: "statefulset.db.red", Spec: v1alpha1.NetworkEndpointSpec{
				Network: "red", ReservedFor: "StatefulSet/db", MAC: cnitest.ChosenMAC, Addresses: []v1alpha1.IPAddress{"10.0.0.7"}}})
			pod := cnitest.KeepingPod("shop", "db")
			r.EditRed(choosesNone)
			r.Refuses(r.from(pod, entries), "does not let this pod choose")
			r.EditRed(`{"grants": null}`)
			r.getsIn(r.from(pod, entries), want, "fd00::/64")
			if all := apisim.All[*v1alpha1.Neighbor](r.API); len(all) != 2 {
				r.T.Errorf("%s: %d addresses are taken, want 2", entries, len(all))
			}
		})
	}
}

func TestReplicasGetTheListedAddressesInOrder(t *testing.T) {
	for _, keeps := range []string{"false", "true"} {
		inSubnets(t, func(r *rig) {
			for range 2 {
				var calls []*cniapi.Request
				for i, want := range []string{"10.0.1.13/32", "10.0.1.11/32", "10.0.1.12/32"} {
					pod := replicaOf("db", i)
					pod.Annotations[wellknown.KeepAddressesAnnotation] = keeps
					calls = append(calls, r.from(pod, threeListed+", red=fd00::100/120"))
					r.getsIn(calls[i], want, "fd00::100/120")
				}
				r.Refuses(r.from(replicaOf("db", 3), threeListed), "has 3 IPv4 entries")
				for _, call := range calls {
					r.Del(call)
				}
			}
		})
	}
}

func TestReorderedListNamesThePodToDelete(t *testing.T) {
	inSubnets(t, func(r *rig) {
		testkit.Must(r.T, r.Add(r.from(replicaOf("db", 0), threeListed)))
		r.Refuses(r.from(replicaOf("db", 1), "red=10.0.1.11, red=10.0.1.13"), "db-0."+cnitest.FirstNIC+", and that pod started before the annotation")
	})
}

func TestAllocateFromGivesNoRight(t *testing.T) {
	inSubnets(t, func(r *rig) {
		const excluded = "red=10.0.0.241"
		r.Refuses(r.from(replicaOf("db", 0), excluded), "chooseAddress: Any")
		r.EditRed(choosesAny)
		r.getsIn(r.from(replicaOf("db", 0), excluded), "10.0.0.241/32", "fd00::/64")
		r.Refuses(r.from(cnitest.PodIn("shop", "web"), "red=10.0.0.240/28"), "has no address in")
		r.EditRed(choosesNone)
		for _, entries := range []string{threeListed, "red=10.0.1.0/24"} {
			r.Refuses(r.from(replicaOf("other", 0), entries), "does not let this pod choose")
		}
	})
}

func TestRequestedAddressAndNextHopWinInTheirFamily(t *testing.T) {
	for _, entries := range []string{"red=10.0.1.0/24", "red=10.0.0.240/28", threeListed} {
		inSubnets(t, func(r *rig) {
			r.EditRed(`{"routes": [{"to": "0.0.0.0/0", "via": ["10.0.0.2"]}], "grants": [{"namespaces": ["shop"], "roles": ["Router"]}]}`)
			entries += ", red=fd00::100/120"
			call := r.from(replicaOf("fixed", 0), entries)
			call.Addresses = []string{"10.0.0.5/24"}
			r.getsIn(call, "10.0.0.5/32", "fd00::100/120")

			router := replicaOf("router", 0)
			router.Annotations[wellknown.NextHopForAnnotation] = "0.0.0.0/0"
			r.getsIn(r.from(router, entries), "10.0.0.2/32", "fd00::100/120")
		})
	}
}

func TestFullPrefixIsNamedUntilAPodEnds(t *testing.T) {
	inSubnets(t, func(r *rig) {
		const pool = "10.0.1.8/30"
		for i := range 8 { // these addresses must not count
			r.getsIn(r.from(cnitest.PodIn("bank", fmt.Sprint("web", i)), "red=10.0.0.0/24"), "10.0.0.0/24", "fd00::/64")
		}
		var last *cniapi.Request
		var addresses []netip.Addr
		for i := range 4 {
			last = r.from(cnitest.PodIn("shop", fmt.Sprint("web", i)), "red="+pool)
			addresses = r.getsIn(last, pool, "fd00::/64")
		}
		fifth := r.from(cnitest.PodIn("shop", "fifth"), "red="+pool)
		r.Refuses(fifth, "all 4 IPv4 addresses are taken in ["+pool+"] of annotation "+allocateFrom)
		r.Del(last)
		r.getsIn(fifth, addresses[0].String()+"/32", "fd00::/64")
	})
}

func TestPrefixOnALAN(t *testing.T) {
	inRig(t, func(r *rig) {
		r.EditRed(`{"external": {"device": "eth1"}, "allocation": {"ranges": ["10.0.0.128/25"]}}`)
		pod := cnitest.PodIn("shop", "web")
		pod.Annotations[wellknown.VirtualAddressesAnnotation] = "red=10.0.0.130" // in the pool, but not in the prefix
		r.getsIn(r.from(pod, "red=10.0.0.192/26"), "10.0.0.192/26")

		r.EditRed(`{"portSecurity": "MAC", "dhcp": {"server": "Network"}}`)
		r.Refuses(r.from(cnitest.PodIn("shop", "other"), "red=10.0.0.0/25"), "has no address in")
		r.Refuses(r.from(r.VMPod("shop", "vm"), "red=10.0.0.192/26"), "the LAN's DHCP server chooses")
	})
}

func TestEachMistakeInAllocateFromGetsOneError(t *testing.T) {
	const hostLocal = `, "ipam": {"type": "host-local", "subnet": "10.0.1.0/24"}`
	for _, c := range []struct{ entries, config, edit, want string }{
		{entries: "10.0.1.0/24", want: "write NETWORK=PREFIX"},
		{entries: "rde=10.0.1.0/24", want: `Network "rde" does not exist: write the name of a Network, such as red`},
		{entries: "red=10.0.1.9/24", want: "has host bits: write 10.0.1.0/24"},
		{entries: "red=10.9.0.0/24", want: "10.9.0.0/24 is not inside a prefix of Network red"},
		{entries: "red=10.0.0.0/23", want: "10.0.0.0/23 is not inside a prefix of Network red"},
		{entries: "red=10.0.0.240/28", want: "the pool of network red has no address in [10.0.0.240/28]"},
		{entries: "red=fd00::/64", edit: `{"allocation": {"ranges": ["10.0.0.0/24"]}}`, want: "has no address in"},
		{entries: "red=10.0.1.0/24", config: hostLocal, want: "an IPAM plugin assigns"},
		{entries: threeListed, config: hostLocal, want: "an IPAM plugin assigns"},
		{entries: "red=10.9.0.5", want: "outside the prefixes"},
		{entries: "red=10.0.1.1", want: "the gateway's address"},
		{entries: "red=10.0.1.5", edit: `{"prefixes": null, "gateway": null, "allocation": null}`, want: "has no prefixes"},
	} {
		inSubnets(t, func(r *rig) {
			if c.edit != "" {
				r.EditRed(c.edit)
			}
			pod := replicaOf("db", 0)
			pod.Annotations[allocateFrom] = c.entries
			config := `{"cniVersion": "1.0.0", "name": "red", "type": "picot", "network": "red"` + c.config + "}"
			_, err := r.Invoke(pod, multus.Invocation{Config: []byte(config)}, "net1")
			if text := fmt.Sprint(err); !strings.Contains(text, c.want) || strings.Count(text, allocateFrom) != 1 {
				r.T.Errorf("%s: got %v, want an error that names the annotation, with %q", c.entries, err, c.want)
			}
			if left := apisim.All[*v1alpha1.Neighbor](r.API); len(left) > 0 {
				r.T.Errorf("%s: %s is still reserved", c.entries, left[0].Name)
			}
		})
	}
}

func TestRequestInTheWrongPlaceNamesTheRightOne(t *testing.T) {
	inSubnets(t, func(r *rig) {
		r.Refuses(r.requestAddresses(cnitest.PodIn("shop", "web"), "10.0.1.0/24"), allocateFrom+": red=10.0.1.0/24")
		r.Refuses(r.from(cnitest.PodIn("shop", "web"), "red=10.0.1.9"), "write a prefix, such as red=10.0.1.9/32")
	})
}
