// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containernetworking/cni/pkg/types"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/ipam"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

const endpointsPath = "/apis/picot.dev/v1alpha1/namespaces/default/networkendpoints/"

// identity is the MAC and the two addresses of an interface.
type identity struct{ mac, v4, v6 string }

// ownedPod creates a pod for the Network red, but does not attach it. "metadata" is a merge patch for the Pod object.
func ownedPod(c *kubelab.Cluster, n *lab.Node, name, metadata string) *kubelab.Member {
	c.T.Helper()
	r := c.Runtime(n)
	m := &kubelab.Member{Runtime: r, List: r.Config("1.1.0", `"network": "red"`), Sandbox: r.NewSandbox(name, "")}
	c.Server.Patch(c.T, kubelab.PodsPath+name, metadata)
	return m
}

// identityOf attaches a pod, and returns the MAC and the addresses of its interface.
func identityOf(c *kubelab.Cluster, m *kubelab.Member) identity {
	c.T.Helper()
	c.AttachAll([]*kubelab.Member{m})
	e, err := c.Endpoint(m.PodName + "." + m.Conf.IfName)
	testkit.Must(c.T, err)
	return identity{string(e.Spec.MAC), string(e.Spec.Addresses[0]), string(e.Spec.Addresses[len(e.Spec.Addresses)-1])}
}

func wantIdentity(c *kubelab.Cluster, m *kubelab.Member, want identity) {
	c.T.Helper()
	if got := identityOf(c, m); got != want {
		c.T.Fatalf("%s got %v, want %v", m.PodName, got, want)
	}
}

func wantRefused(c *kubelab.Cluster, m *kubelab.Member, code uint, text string) {
	c.T.Helper()
	_, err := m.Add(m.List, m.Sandbox)
	wantCode(c.T, m.PodName, err, code, text)
}

// restartVM replaces the VirtualMachineInstance of a VM, and returns the metadata for its pods.
func restartVM(c *kubelab.Cluster, name string) string {
	c.T.Helper()
	c.Server.Delete(c.T, apitest.Instances+name)
	return c.Server.StartVM(c.T, name)
}

// wantReserved waits until a reservation holds exactly the MAC and the addresses of id, and no endpoint uses them. It
// returns the UIDs of the matching FDBEntry and Neighbors. If id is the zero value, wantReserved waits until the
// reservation has no FDBEntry or Neighbor.
func wantReserved(c *kubelab.Cluster, reservation string, id identity) (uids []string) {
	c.T.Helper()
	c.Eventually("the bindings of "+reservation, func() error {
		got := map[string]string{}
		add := func(m *metav1.ObjectMeta, key, of string, e *v1alpha1.EndpointReference) {
			if of == reservation && (e.Name != reservation || e.UID != "") {
				key += " of " + e.Name
			}
			if of == reservation {
				got[key] = string(m.UID)
			}
		}
		_, fdb, neighbors := c.Lists()
		for _, f := range fdb {
			if f.Status != nil {
				add(&f.ObjectMeta, string(f.Spec.MAC), f.Status.Reservation, f.Status.Endpoint)
			}
		}
		for _, n := range neighbors {
			if n.Status != nil {
				add(&n.ObjectMeta, string(n.Spec.IP), n.Status.Reservation, n.Status.Endpoint)
			}
		}
		uids = slices.Sorted(maps.Values(got))
		want := slices.DeleteFunc(slices.Compact([]string{id.mac, id.v4, id.v6}), func(s string) bool { return s == "" })
		slices.Sort(want)
		if !slices.Equal(slices.Sorted(maps.Keys(got)), want) {
			return fmt.Errorf("bindings %v, want %v", got, want)
		}
		return nil
	})
	return uids
}

// wantOwner checks the owner reference of a reservation. The test's API server has no garbage collector, so the test
// cannot check that the reservation is deleted with its owner, and a former owner stays behind the first.
func wantOwner(c *kubelab.Cluster, reservation, reservedFor, uid string) {
	c.T.Helper()
	e, err := c.Endpoint(reservation)
	testkit.Must(c.T, err)
	if o := e.OwnerReferences; len(o) == 0 || o[0].Kind+"/"+o[0].Name != reservedFor || string(o[0].UID) != uid || e.Spec.ReservedFor != reservedFor {
		c.T.Errorf("%s is reserved for %s and has the owners %v, want %s with UID %s", reservation, e.Spec.ReservedFor, o, reservedFor, uid)
	}
}

func TestStoppedVMKeepsItsMACAndAddresses(t *testing.T) {
	t.Parallel()
	c := kubelab.NewWith(t, apitest.Options{}, mortal...)
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, "portSecurity: None\nallocation: {ranges: [10.0.0.64/31, \"fd00:10::/64\"]}\ngrants: [{namespaces: [default], chooseAddress: Any}]"))
	c.Server.InstallKubeVirt(t)
	thief := newWire(c, c.NewPod(c.N2, "c"))
	c.NewPod(c.N1, "a")
	c.StartAgents(1)
	const reservation = "vm.db.red"
	c.Server.CreateVM(t, "db")
	first := ownedPod(c, c.N1, "first", c.Server.StartVM(t, "db"))
	setInterfaces(c, "db", "lan=red")
	id := identityOf(c, first)
	wantOwner(c, reservation, "VirtualMachine/db", c.Server.UID(t, apitest.VirtualMachines+"db"))
	if report, err := ipam.Check(t.Context(), c.API, 0); err != nil || report.Failed() > 0 {
		t.Errorf("the check of the addresses: %+v, %v", report, err)
	}

	t.Log("endpoints on the VM's node that wait for its MAC and address get neither when it stops")
	c.NewPod(c.N1, "b", func(o *lab.PodOptions) { o.MAC = id.mac })
	c.NewPod(c.N1, "d", func(o *lab.PodOptions) { o.Addresses = []string{id.v4} })
	wantReason(c, "b", "Duplicate")
	c.StopPod(first)
	uids := wantReserved(c, reservation, id)

	t.Log("new pods and learned hosts cannot get the reserved MAC and addresses either")
	peer := ownedPod(c, c.N2, "peer", "{}")
	identityOf(c, peer)
	wantRefused(c, ownedPod(c, c.N2, "late", "{}"), types.ErrTryAgainLater, "no free address")
	wantRefused(c, ownedPod(c, c.N1, "asks", "{}").Asking("", "10.0.0.200", id.v6), types.ErrTryAgainLater, "belongs to endpoint default/"+reservation)
	mac, err := net.ParseMAC(id.mac)
	testkit.Must(t, err)
	liar, honest := hostN(1), hostN(2)
	liar.V4 = netip.MustParseAddr(id.v4)
	liar.V6 = netip.MustParseAddr(id.v6)
	stop := thief.repeat(100*time.Millisecond, kubelab.Host{MAC: mac}.RARP(t), liar.GARP(t), liar.NA(t, 0x20), honest.GARP(t))
	testkit.Until(t, "an honest host to be learned", func() bool {
		return slices.ContainsFunc(c.Stored(), func(b kubelab.Binding) bool { return b.Key == honest.V4.String() })
	})
	stop()
	wantReserved(c, reservation, id)

	t.Log("the VM starts on the other node, under another interface name, and that node dies")
	second := ownedPod(c, c.N2, "second", restartVM(c, "db"))
	second.Conf.IfName = ifLAN
	wantIdentity(c, second, id)
	pings(c, peer.Sandbox, id.v4)
	testkit.Must(t, c.N2.Kill())
	c.Request(c.Server.Config(), http.MethodDelete, kubelab.PodsPath+"second?gracePeriodSeconds=0", "")
	c.Server.Delete(t, endpointsPath+"second."+second.Conf.IfName)
	wantReserved(c, reservation, id)
	third := ownedPod(c, c.N1, "third", restartVM(c, "db"))
	wantIdentity(c, third, id)
	c.StopPod(third)
	if now := wantReserved(c, reservation, id); !slices.Equal(now, uids) {
		t.Errorf("the bindings were deleted and made again: UIDs %v, then %v", uids, now)
	}

	t.Log("deleting the reservation releases the MAC and the addresses")
	c.Server.Delete(t, endpointsPath+reservation)
	wantReserved(c, reservation, identity{})
	wantReason(c, "b", "Programmed")
}

func TestReservationFollowsChangesOfVMAndNetwork(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.AddRed()
	testkit.Must(t, c.AddNetwork("blue", 101, []string{"10.1.0.0/24"}, ""))
	c.Server.InstallKubeVirt(t)
	c.StartAgents(0)
	const reservation = "vm.db.red"
	c.Server.CreateVM(t, "db")
	launcher := c.Server.StartVM(t, "db")
	first := ownedPod(c, c.N1, "first", launcher)
	id := identityOf(c, first)

	t.Log("a second interface has a reservation of its own, which keeps its Network in use")
	blue := ownedPod(c, c.N1, "blue", launcher)
	blue.List = blue.Runtime.Config("1.1.0", `"network": "blue"`)
	blueID := identityOf(c, blue)
	c.StopPod(blue)
	wantReserved(c, "vm.db.blue", blueID)

	t.Log("a second pod cannot change the MAC or the addresses of the running pod")
	wantRefused(c, ownedPod(c, c.N2, "other-ip", launcher).Asking("", "fd00:10::77"), types.ErrTryAgainLater, "but not fd00:10::77")
	wantRefused(c, ownedPod(c, c.N2, "other-mac", launcher).Asking("02:00:00:00:00:77"), types.ErrTryAgainLater, "but not 02:00:00:00:00:77")
	c.StopPod(first)

	t.Log("a MAC or address that is taken changes nothing; a free one replaces the stored one, and stays")
	taken := identityOf(c, ownedPod(c, c.N2, "peer", "{}"))
	wantRefused(c, ownedPod(c, c.N1, "taken-mac", launcher).Asking(taken.mac), types.ErrTryAgainLater, "belongs to NetworkEndpoint default/peer.net1")
	wantRefused(c, ownedPod(c, c.N1, "taken-ip", launcher).Asking("", taken.v4), types.ErrTryAgainLater, "belongs to endpoint default/peer.net1")
	wantReserved(c, reservation, id)
	id.mac = "02:00:00:00:00:77"
	id.v6 = "fd00:10::77"
	edited := ownedPod(c, c.N1, "edited", launcher).Asking(id.mac, id.v6)
	wantIdentity(c, edited, id)
	c.StopPod(edited)

	t.Log("a VM that is recreated before its reservation is collected keeps that reservation")
	c.Server.Delete(t, apitest.VirtualMachines+"db")
	c.Server.CreateVM(t, "db")
	launcher = restartVM(c, "db")
	recreated := ownedPod(c, c.N2, "recreated", launcher)
	wantIdentity(c, recreated, id)
	wantOwner(c, reservation, "VirtualMachine/db", c.Server.UID(t, apitest.VirtualMachines+"db"))
	c.StopPod(recreated)

	t.Log("an address whose prefix is removed is replaced")
	c.Server.Patch(t, redPath, allowDisruption)
	c.Server.Patch(t, redPath, `{"spec": {"prefixes": ["10.2.0.0/24", "fd00:10::/64"]}}`)
	renumbered := ownedPod(c, c.N2, "renumbered", launcher)
	now := identityOf(c, renumbered)
	if now.mac != id.mac || now.v6 != id.v6 || !strings.HasPrefix(now.v4, "10.2.0.") {
		t.Errorf("only the IPv4 address should change, to the new prefix: got %v, had %v", now, id)
	}
	c.StopPod(renumbered)

	wantNetworkCondition(c, "blue", "InUse=True HasEndpoints")
	wantProtected(c, "blue")

	t.Log("the controller releases former addresses, and recreates deleted bindings")
	testkit.Must(t, uproot(c, now.mac, now.v4, now.v6))
	// Deleting one reservation makes the controller check all reservations at once.
	c.Server.Delete(t, endpointsPath+"vm.db.blue")
	wantReserved(c, "vm.db.blue", identity{})
	wantReserved(c, reservation, now)
}

func TestWhoGetsAReservation(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.AddRed()
	c.StartAgents(0)
	wantNone := func(name, metadata string) {
		t.Helper()
		identityOf(c, ownedPod(c, c.N1, name, metadata))
		if e, err := c.Endpoint(name + ".net1"); err != nil || e.Spec.Reservation != "" {
			t.Errorf("%s has the reservation %q (error: %v), want none", name, e.Spec.Reservation, err)
		}
	}

	t.Log("a pod that only pretends to belong to a VM gets no reservation")
	wantNone("no-crds", apitest.LauncherMetadata("db", "1"))
	c.Server.InstallKubeVirt(t)
	c.Server.CreateVM(t, "db")
	launcher := c.Server.StartVM(t, "db")
	wantNone("other-uid", apitest.LauncherMetadata("db", "1"))
	wantNone("no-owner", strings.Replace(launcher, "kubevirt.io/v1", "example.com/v1", 1))

	t.Log("an instance without a VirtualMachine")
	c.Server.Apply(t, "{apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance, metadata: {name: bare}}")
	uid := c.Server.UID(t, apitest.Instances+"bare")
	identityOf(c, ownedPod(c, c.N1, "bare", apitest.LauncherMetadata("bare", uid)))
	wantOwner(c, "vmi.bare.red", "VirtualMachineInstance/bare", uid)

	t.Log("a pod of a StatefulSet gets a reservation only with the annotation keep-addresses")
	const set = `"ownerReferences": [{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "web", "uid": "2", "controller": true}]`
	const keep = `"annotations": {"picot.dev/keep-addresses": "true"}`
	wantNone("web-1", `{"metadata": {`+set+`}}`)
	wantRefused(c, ownedPod(c, c.N1, "no-set", `{"metadata": {`+keep+`}}`), types.ErrInvalidNetworkConfig, "no StatefulSet")
	web := ownedPod(c, c.N1, "web-0", `{"metadata": {`+set+`}}`)
	id := identityOf(c, web)
	c.StopPod(web)
	c.Server.Patch(t, kubelab.PodsPath+"web-0", `{"metadata": {`+keep+`}}`)
	wantIdentity(c, web, id)
	c.StopPod(web)
	wantOwner(c, "statefulset.web-0.red", "StatefulSet/web", "2")
	wantReserved(c, "statefulset.web-0.red", id)

	t.Log("a pod starts although it has a field that picot ignores")
	list := `[{"name": "lab", "` + cniapi.IgnoredField + `": "data"}]`
	identityOf(c, ownedPod(c, c.N1, "ignoring", fmt.Sprintf(`{"metadata": {"annotations": {"k8s.v1.cni.cncf.io/networks": %q}}}`, list)))
	wantPodEvent(c, "ignoring", "RequestIgnored", cniapi.IgnoredField)
}
