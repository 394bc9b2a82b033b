// SPDX-License-Identifier: Apache-2.0

package server

import (
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/bindings"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/ipam"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

// writingServer returns a Server whose node allocates addresses and writes bindings. The Network red has the
// addresses 10.0.0.1 and 10.0.0.2.
func writingServer(t *testing.T, api *apisim.Server) (*Server, *apisim.Link) {
	api.Put(podWithUID("first"), namespaceOfTeam("a"), &v1alpha1.Network{Name: "red",
		Spec: v1alpha1.NetworkSpec{ID: 1, NamespaceSelector: &v1alpha1.LabelSelector{}, Prefixes: []v1alpha1.Prefix{"10.0.0.0/30"}}})
	link := api.Link()
	c, err := client.New(link.Config())
	testkit.Must(t, err)
	cached := source.New(source.Options{Client: c, Node: "node"})
	queue := writer.New[source.Object](writer.Options{API: c})
	static := bindings.NewStatic(bindings.StaticOptions{Source: cached, Node: "node", Queue: queue})
	s := New(Options{Client: c, Source: cached, Node: "node", Allocator: ipam.New(c, "node").WithCache(cached), Records: records.New(t.TempDir(), cached, slog.Default()),
		DeviceLocks: cniapi.DeviceLocksIn(t.TempDir()), Log: slog.New(slog.DiscardHandler)})
	s.clusterID.Store(testCluster)
	go cached.Run(t.Context())
	go queue.Run(t.Context(), static)
	time.Sleep(time.Second)
	return s, link
}

// Another node takes an address, and the pod's node has not received that Neighbor yet.
func TestPodSurvivesAnOutdatedCache(t *testing.T) {
	for name, c := range map[string]struct {
		taken    []string
		reserved bool // whether the other node has only reserved the addresses
		want     string
	}{
		"the first address is taken":     {taken: []string{"10.0.0.1"}, want: "10.0.0.2"},
		"the second address is taken":    {taken: []string{"10.0.0.2"}, want: "10.0.0.1"},
		"the first address is reserved":  {taken: []string{"10.0.0.1"}, reserved: true, want: "10.0.0.2"},
		"the second address is reserved": {taken: []string{"10.0.0.2"}, reserved: true, want: "10.0.0.1"},
		"both are taken":                 {taken: []string{"10.0.0.1", "10.0.0.2"}, want: ipam.ErrFull.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			apisim.Test(t, func(t *testing.T) {
				api := apisim.New()
				s, link := writingServer(t, api)
				r := &cniapi.Request{ID: "id", Pod: cniapi.Pod{Namespace: "default", Name: "pod"}}
				var err error
				r.Attachments, err = s.plan(t.Context(), r)
				testkit.Must(t, err)
				link.Set(apisim.Faults{WatchLag: 200 * time.Millisecond})
				for _, ip := range c.taken {
					status := &v1alpha1.NeighborStatus{ManagingNode: "other", Endpoint: &v1alpha1.EndpointReference{Namespace: "default", Name: "rival"}}
					if !c.reserved {
						status.MAC = "02:00:00:00:00:01"
						status.Endpoint.UID = "rival"
					}
					api.Put(&v1alpha1.Neighbor{ObjectMeta: client.BindingMeta(model.NeighborName("red", netip.MustParseAddr(ip)), "red", ""),
						Spec: v1alpha1.NeighborSpec{Network: "red", IP: v1alpha1.IPAddress(ip), Source: v1alpha1.SourceStatic}, Status: status})
				}
				attached, err := s.attach(t.Context(), r)
				if err != nil && !strings.Contains(err.Error(), c.want) {
					t.Fatalf("got %v, want %s", err, c.want)
				}
				if err == nil && attached[0].Addresses[0].Addr().String() != c.want {
					t.Errorf("the pod got %v, want %s", attached[0].Addresses, c.want)
				}
				rivals := 0
				for _, n := range apisim.All[*v1alpha1.Neighbor](api) {
					if n.Status.ManagingNode == "other" {
						rivals++
					}
				}
				if rivals != len(c.taken) {
					t.Errorf("the other node has %d Neighbors left, want %d", rivals, len(c.taken))
				}
			})
		})
	}
}
