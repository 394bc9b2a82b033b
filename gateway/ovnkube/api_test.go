// SPDX-License-Identifier: Apache-2.0

package ovnkube

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"

	"picot.dev/picot/gateway"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
)

// WatchAPI reports the Nodes that are created and deleted on a real API server. If the server does not know a resource
// kind, WatchAPI treats that kind as an empty list.
func TestGatewayFollowsTheNodesOfTheAPI(t *testing.T) {
	server := apitest.Start(t, apitest.Options{})
	config, err := client.Config(server.Kubeconfig)
	if err != nil {
		t.Fatal(err)
	}
	api, err := dynamic.NewForConfig(config)
	if err != nil {
		t.Fatal(err)
	}
	var mu sync.Mutex
	var last gateway.Inputs
	why := "no update yet"
	report := func(u Update) {
		mu.Lock()
		defer mu.Unlock()
		last, why = u.Inputs, strings.Join(u.Findings.Strings(), "; ")
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		WatchAPI(ctx, api, slog.New(slog.DiscardHandler), report)
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})
	has := func(what, want string) {
		t.Helper()
		testkit.Eventually(t, what, func() error {
			mu.Lock()
			defer mu.Unlock()
			if got := fmt.Sprintf("%v %v", last.Nodes, last.Uplinks); why != "" || got != want {
				return fmt.Errorf("%s (waits for %q), want %s", got, why, want)
			}
			return nil
		})
	}
	has("both kinds are listed", "[] []")
	nodes := api.Resource(schema.GroupVersionResource{Version: "v1", Resource: "nodes"})
	n := &unstructured.Unstructured{Object: map[string]any{"apiVersion": "v1", "kind": "Node",
		"metadata": map[string]any{"name": "node2", "annotations": map[string]any{"k8s.ovn.org/l3-gateway-config": "{}"}},
		"status": map[string]any{"addresses": []any{
			map[string]any{"type": "InternalIP", "address": "172.18.0.3"}, map[string]any{"type": "InternalIP", "address": "fc00:18::3"}}}}}
	made, err := nodes.Create(ctx, n, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	n.SetResourceVersion(made.GetResourceVersion())
	if _, err := nodes.UpdateStatus(ctx, n, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	has("a node joins", "[{node2 [172.18.0.3 fc00:18::3] {}}] []")
	if err := nodes.Delete(ctx, "node2", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	has("a node leaves", "[] []")
}

// A network counts as being deleted as soon as it has a deletion timestamp, while finalizers still keep the object.
// picot must remove the network's static bindings before its routers are deleted.
func TestGatewayLearnsOfDeletedNetworks(t *testing.T) {
	server := apitest.Start(t, apitest.Options{Bare: true})
	config, err := client.Config(server.Kubeconfig)
	if err != nil {
		t.Fatal(err)
	}
	api, err := dynamic.NewForConfig(config)
	if err != nil {
		t.Fatal(err)
	}
	for resource, kind := range map[string]string{"userdefinednetworks": "UserDefinedNetwork", "clusteruserdefinednetworks": "ClusterUserDefinedNetwork"} {
		scope := map[bool]string{true: "Cluster", false: "Namespaced"}[strings.HasPrefix(kind, "Cluster")]
		crd := &unstructured.Unstructured{Object: map[string]any{"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
			"metadata": map[string]any{"name": resource + ".k8s.ovn.org", "annotations": map[string]any{"api-approved.kubernetes.io": "unapproved, test"}},
			"spec": map[string]any{"group": "k8s.ovn.org", "scope": scope, "names": map[string]any{"plural": resource, "singular": strings.ToLower(kind), "kind": kind, "listKind": kind + "List"},
				"versions": []any{map[string]any{"name": "v1", "served": true, "storage": true,
					"schema": map[string]any{"openAPIV3Schema": map[string]any{"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}}}}}
		if _, err := api.Resource(schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"}).Create(t.Context(), crd, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		network := &unstructured.Unstructured{Object: map[string]any{"apiVersion": "k8s.ovn.org/v1", "kind": kind,
			"metadata": map[string]any{"name": "red", "finalizers": []any{"k8s.ovn.org/user-defined-network-protection"}}}}
		testkit.Eventually(t, kind, func() error {
			_, err := networks(api, resource).Create(t.Context(), network, metav1.CreateOptions{})
			return err
		})
	}
	told := make(chan gateway.Inputs, 100)
	report := func(u Update) { told <- u.Inputs }
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		WatchAPI(ctx, api, slog.New(slog.DiscardHandler), report)
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})
	var deleting []string
	for _, resource := range []string{"clusteruserdefinednetworks", "userdefinednetworks"} {
		if err := networks(api, resource).Delete(ctx, "red", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		deleting = append(deleting, map[bool]string{true: "cluster_udn_red", false: "default_red"}[resource[0] == 'c'])
		for in := range told {
			if slices.Equal(in.Deleting, deleting) {
				break
			}
			if len(in.Deleting) > len(deleting) {
				t.Fatal(in.Deleting)
			}
		}
	}
}

func networks(api dynamic.Interface, resource string) dynamic.ResourceInterface {
	all := api.Resource(schema.GroupVersionResource{Group: "k8s.ovn.org", Version: "v1", Resource: resource})
	if strings.HasPrefix(resource, "cluster") {
		return all
	}
	return all.Namespace("default")
}
