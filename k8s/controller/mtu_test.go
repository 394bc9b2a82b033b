// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/resolve"
	"picot.dev/picot/k8s/source"
)

func TestDefaultMTUFitsEveryTransport(t *testing.T) {
	udp4 := &model.Receives{Transport: model.UDP, Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}
	for name, c := range map[string]struct {
		nodes           []*model.Node
		wait            bool
		want, maxPacket int
	}{
		"IPv4 nodes leave room for IPv6 nodes": {[]*model.Node{{UnderlayMTU: 1500, Receives: udp4}}, true, 1364, 1384},
		"no UDP address is published yet":      {[]*model.Node{{UnderlayMTU: 1500, Receives: &model.Receives{Transport: model.Native}}}, true, 1364, 1446},
		"native only":                          {[]*model.Node{{UnderlayMTU: 1500, Receives: &model.Receives{Transport: model.Native, Addresses: udp4.Addresses}}}, true, 1364, 1446},
		"another node uses UDP":                {[]*model.Node{{UnderlayMTU: 1500}, {UnderlayMTU: 9000, Receives: udp4}}, true, 1364, 1446},
		"a segment list":                       {[]*model.Node{{UnderlayMTU: 1500, Via: make([]netip.Addr, 4)}}, true, 1358, 1358},
		"the smallest node decides":            {[]*model.Node{{UnderlayMTU: 9000}, {UnderlayMTU: 1460, Receives: udp4}}, true, 1324, 1344},
		"ESP pads its packets":                 {[]*model.Node{{UnderlayMTU: 1450, Receives: udp4}}, true, 1312, 1332},
		"only a jumbo node has published":      {[]*model.Node{{UnderlayMTU: 9000}, {}}, true, 0, 8946},
		"a node never publishes":               {[]*model.Node{{UnderlayMTU: 9000}, {}}, false, 1364, 8946},
		"no node has published":                {[]*model.Node{{}}, false, 0, 0},
	} {
		if s := summarizeMTUs(c.nodes, c.wait); s.defaultMTU != c.want || s.narrowest.MaxPacket() != c.maxPacket {
			t.Errorf("%s: got %+v, want the default %d and packets of %d", name, s, c.want, c.maxPacket)
		}
	}
}

func TestStoredDefaultMTUIsReplacedOnlyIfItDoesNotFit(t *testing.T) {
	udp4 := &model.Receives{Transport: model.UDP, Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}
	for name, c := range map[string]struct {
		nodes        []*model.Node
		stored, want int32
	}{
		"a default from before the encryption": {[]*model.Node{{UnderlayMTU: 1500, Receives: udp4}}, 1386, 1364},
		"the default still fits native nodes":  {[]*model.Node{{UnderlayMTU: 1500, Receives: &model.Receives{Transport: model.Native}}}, 1386, 1386},
		"nodes without an agent":               {[]*model.Node{{UnderlayMTU: 9000, Receives: udp4}, {}, {UnderlayMTU: 1500, Dead: true}}, 8886, 8864},
		"no node has published":                {[]*model.Node{{}}, 8886, 8886},
		"the underlay has become larger":       {[]*model.Node{{UnderlayMTU: 9000, Receives: udp4}}, 1364, 1364},
		"a node publishes an absurd value":     {[]*model.Node{{UnderlayMTU: 68, Receives: udp4}}, 1364, 576},
	} {
		status := v1alpha1.NetworkStatus{MTU: c.stored, DefaultMTU: c.stored}
		summarizeMTUs(c.nodes, true).setMTU(&source.NetworkObject{}, &status)
		if status.MTU != c.want || status.DefaultMTU != c.want {
			t.Errorf("%s: got %d and the default %d, want %d", name, status.MTU, status.DefaultMTU, c.want)
		}
	}
}

func TestDefaultMTUStaysWhileItFits(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		server := apisim.New()
		server.Put(&v1alpha1.Network{ObjectMeta: metav1.ObjectMeta{Name: "red"},
			Spec: v1alpha1.NetworkSpec{NamespaceSelector: &v1alpha1.NamespaceSelector{}, Prefixes: []v1alpha1.Prefix{"fd00:10::/64"}}})
		var active *Replica
		elect := func() (resign func()) {
			active, resign = startReplica(t, server.Link(), testOptions())
			return resign
		}
		publish := func(node int, mtu int32) {
			server.Put(&v1alpha1.SRv6Node{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("n", node)},
				Spec: v1alpha1.SRv6NodeSpec{Locator: fmt.Sprintf("2001:db8:%d::/64", node)}, Status: v1alpha1.SRv6NodeStatus{UnderlayMTU: mtu}})
		}
		red := func() *v1alpha1.Network { return apisim.All[*v1alpha1.Network](server)[0].DeepCopy() }
		edit := func(change func(*v1alpha1.Network)) {
			n := red()
			change(n)
			server.Put(n)
		}
		want := func(when string, mtu int, tooLarge bool) {
			t.Helper()
			time.Sleep(5 * time.Second) // the time is simulated
			n := red()
			parsed, _ := resolve.ParseNetwork(n)
			if int(n.Status.MTU) != mtu || parsed.MTU != mtu || meta.IsStatusConditionTrue(n.Status.Conditions, v1alpha1.ConditionMTUTooLarge) != tooLarge {
				t.Errorf("%s: the agents use %d and the status is %+v; want the MTU %d and MTUTooLarge %t", when, parsed.MTU, n.Status, mtu, tooLarge)
			}
		}
		publish(1, 9000)
		publish(2, 0)
		resign := elect()
		want("while a node has not published", 0, false)
		publish(2, 4000)
		want("after all nodes have published", 3864, false)
		publish(3, 1500)
		want("after a smaller node has joined", 1364, false)
		publish(3, 1600)
		resign()
		defer elect()()
		want("after that node has grown, and another election", 1364, false)
		if list := active.Findings(); len(list) != 1 || list[0].Code != finding.DefaultMTULow {
			t.Errorf("the findings are %v, want only DefaultMTULow", list)
		}
		edit(func(n *v1alpha1.Network) { n.Status.DefaultMTU = 0 })
		want("after the default was removed", 1464, false)
		if list := active.Findings(); len(list) > 0 {
			t.Errorf("the findings are %v, want none", list)
		}
		edit(func(n *v1alpha1.Network) { n.Spec.MTU = 1400 })
		want("with spec.mtu", 1400, false)
		publish(3, 1300)
		publish(4, 0)
		want("with spec.mtu, after a node's MTU was lowered", 1400, true)
		edit(func(n *v1alpha1.Network) { n.Spec.MTU = 0 })
		want("after spec.mtu was removed, while a new node has not published", 0, false)
		time.Sleep(waitForMTUs)
		want("after the wait, on an underlay that is too small for IPv6", 1280, true)
		if list := active.Findings(); len(list) != 1 || list[0].Code != finding.MTUTooLarge {
			t.Errorf("the findings are %v, want only MTUTooLarge", list)
		}
	})
}
