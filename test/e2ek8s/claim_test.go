// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"errors"
	"fmt"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// plant creates an FDBEntry and its Neighbors in the network red, and returns their UIDs by MAC or IP address.
func plant(c *kubelab.Cluster, source v1alpha1.BindingSource, node, mac string, ips ...string) (uids map[string]string) {
	c.T.Helper()
	ref := &v1alpha1.EndpointReference{Namespace: "default", Name: "elsewhere"}
	f := &v1alpha1.FDBEntry{ObjectMeta: kubelab.RedObjectMeta(kubelab.BindingName("red", mac)), APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindFDBEntry,
		Spec:   v1alpha1.FDBEntrySpec{Network: "red", MAC: v1alpha1.MACAddress(mac), Source: source},
		Status: &v1alpha1.FDBEntryStatus{Endpoint: ref, ManagingNode: node}}
	testkit.Must(c.T, c.API.Create(testkit.Context(c.T), client.Resource{Name: v1alpha1.ResourceFDBEntries}, f))
	uids = map[string]string{mac: string(f.UID)}
	for _, ip := range ips {
		n := &v1alpha1.Neighbor{ObjectMeta: kubelab.RedObjectMeta(kubelab.BindingName("red", ip)), APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNeighbor,
			Spec:   v1alpha1.NeighborSpec{Network: "red", IP: v1alpha1.IPAddress(ip), Source: source},
			Status: &v1alpha1.NeighborStatus{Endpoint: ref, ManagingNode: node, MAC: v1alpha1.MACAddress(mac)}}
		testkit.Must(c.T, c.API.Create(testkit.Context(c.T), client.Resource{Name: v1alpha1.ResourceNeighbors}, n))
		uids[ip] = string(n.UID)
	}
	return uids
}

// remoteMAC and remoteIPs belong to a host on another node.
const remoteMAC = "02:00:00:00:00:33"

var remoteIPs = []string{"10.0.0.33", "fd00:10::33"}

// uproot deletes the objects that plant created. It ignores those that no longer exist.
func uproot(c *kubelab.Cluster, mac string, ips ...string) error {
	remove := func(kind, key string) error {
		err := c.API.Delete(testkit.Context(c.T), client.Resource{Name: kind}, kubelab.BindingName("red", key), "", "")
		if apierrors.IsNotFound(err) {
			return nil
		}
		return err
	}
	err := remove(v1alpha1.ResourceFDBEntries, mac)
	for _, ip := range ips {
		err = errors.Join(err, remove(v1alpha1.ResourceNeighbors, ip))
	}
	return err
}

// If another node has learned an endpoint's MAC and addresses, the endpoint's node takes these bindings over and makes
// them static. The endpoint's node patches each object once, and does not recreate any object.
func TestStaticClaimsLearned(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.AddRed()
	const mac = "02:00:00:00:00:0a"
	ips := []string{"10.0.0.10", "fd00:10::a"}
	uids := plant(c, v1alpha1.SourceLearned, "node2", mac, ips...)
	pods := []*lab.Pod{c.NewPod(c.N1, "a"), c.NewPod(c.N2, "c")}
	// Start node2 later. Otherwise node2 would delete the learned bindings before node1 can claim them, because the
	// endpoint in these bindings does not exist.
	testkit.Must(t, c.N1.Start(testkit.Context(t)))
	c.Eventually("node1 to make the bindings static", func() error {
		_, fdb, neighbors := c.Lists()
		for _, f := range fdb {
			if f.Spec.MAC == mac && f.Spec.Source != v1alpha1.SourceStatic {
				return fmt.Errorf("%s is %s", f.Name, f.Spec.Source)
			}
		}
		for _, n := range neighbors {
			if uids[string(n.Spec.IP)] != "" && n.Spec.Source != v1alpha1.SourceStatic {
				return fmt.Errorf("%s is %s", n.Name, n.Spec.Source)
			}
		}
		return nil
	})
	testkit.Must(t, c.N2.Start(testkit.Context(t)))
	for _, p := range pods {
		testkit.Must(t, p.Node.WaitReady(testkit.Context(t), 1))
		c.WantReady(p)
	}
	// The Network owns the bindings that an agent creates. The bindings that the test created have no owner.
	want := impliedBindings(c)
	for i := range want {
		if uids[want[i].Key] != "" {
			want[i].Owner = ""
		}
	}
	c.Eventually("the claimed bindings", func() error { return differ(c.Stored(), want) })
	_, fdb, neighbors := c.Lists()
	for _, f := range fdb {
		if f.Spec.MAC == mac && string(f.UID) != uids[mac] {
			t.Errorf("FDBEntry %s was recreated, want it patched", f.Name)
		}
	}
	for _, n := range neighbors {
		if uid := uids[string(n.Spec.IP)]; uid != "" && string(n.UID) != uid {
			t.Errorf("Neighbor %s was recreated, want it patched", n.Name)
		}
	}
	all := apiWrites(c)
	for key := range uids {
		object := kubelab.BindingName("red", key)
		kind := "patch neighbors"
		if key == mac {
			kind = "patch fdbentries"
		}
		wantWrites(t, object, countWrites(all, object), map[string]int{kind: 1})
	}
	c.Reaches(pods[0], pods[1])
	c.Reaches(pods[1], pods[0])
}

// If two endpoints have the same MAC, the first endpoint keeps the MAC and stays reachable. The second endpoint reports
// a conflict, and gets the MAC when the first is deleted.
func TestTwoStaticClaims(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	pods := fourReadyPods(c)
	a, d := pods[0], pods[3]
	f := c.NewPod(c.N2, "f", func(o *lab.PodOptions) { o.MAC = a.MAC })
	refused := func() error {
		e, err := c.Endpoint("f")
		if err != nil {
			return err
		}
		conflict := meta.FindStatusCondition(e.Status.Conditions, "Conflict")
		ready := meta.FindStatusCondition(e.Status.Conditions, "Ready")
		reported := conflict != nil && conflict.Status == "True" && conflict.Message != ""
		if !reported || conflict.ObservedGeneration != e.Generation ||
			ready == nil || ready.Status != "False" {
			return fmt.Errorf("conditions %+v", e.Status.Conditions)
		}
		return nil
	}
	c.Eventually("the second endpoint to report the conflict", refused)
	held := 0
	for _, b := range c.Stored() {
		if b.Key == a.MAC {
			held++
			if b.Endpoint.Name != "a" || b.Node != "node1" {
				t.Errorf("the first endpoint lost its MAC: %+v", b)
			}
		}
		if b.Endpoint.Name == "f" {
			t.Errorf("the second endpoint has the binding %+v, want none", b)
		}
	}
	if held != 1 {
		t.Errorf("got %d FDB entries for %s, want 1", held, a.MAC)
	}
	c.Reaches(d, a)
	testkit.Must(t, c.DeletePod(testkit.Context(t), a))
	c.WantGone("a")
	c.WantReady(f)
	wantImplied(c)
	c.Reaches(pods[1], f)
	c.Reaches(d, f)
}
