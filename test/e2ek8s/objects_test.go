// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/test/lab/kubelab"
)

// impliedBindings returns the FDBEntries and Neighbors that should exist for the current endpoints, sorted by name.
func impliedBindings(c *kubelab.Cluster) []kubelab.Binding {
	c.T.Helper()
	endpoints, _, _ := c.Lists()
	var red v1alpha1.Network
	testkit.Must(c.T, c.API.Get(testkit.Context(c.T), client.Resource{Name: v1alpha1.ResourceNetworks}, "red", &red))
	out := []kubelab.Binding{}
	for _, e := range endpoints {
		b := kubelab.Binding{
			Label: "red", Network: "red", Source: "static", Node: e.Spec.NodeName, Owner: "Network/red/" + string(red.UID),
			Endpoint: v1alpha1.EndpointReference{Namespace: e.Namespace, Name: e.Name, UID: string(e.UID)},
		}
		b.Key = string(e.Spec.MAC)
		b.Segment = int32(e.Status.Segment)
		b.Name = kubelab.BindingName("red", b.Key)
		out = append(out, b)
		b.MAC, b.Segment = b.Key, 0
		for _, a := range e.Spec.Addresses {
			b.Key = string(a)
			b.Name = kubelab.BindingName("red", b.Key)
			out = append(out, b)
		}
	}
	slices.SortFunc(out, func(a, b kubelab.Binding) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// wantImplied waits until the stored FDBEntries and Neighbors are exactly those that the endpoints should have.
func wantImplied(c *kubelab.Cluster) {
	c.T.Helper()
	c.Eventually("the bindings that the endpoints imply", func() error {
		return differ(c.Stored(), impliedBindings(c))
	})
}

func differ[T any](got, want []T) error {
	if reflect.DeepEqual(got, want) {
		return nil
	}
	n := min(len(got), len(want))
	for i := range n {
		if !reflect.DeepEqual(got[i], want[i]) {
			return fmt.Errorf("got %d items, want %d; the first that differs is %+v, want %+v", len(got), len(want), got[i], want[i])
		}
	}
	return fmt.Errorf("got %d items, want %d", len(got), len(want))
}

// wantAllColumns waits until "kubectl get -o wide" shows objects of each kind, with a value in every column. Only the
// column of learned addresses must be empty.
func wantAllColumns(c *kubelab.Cluster) {
	c.T.Helper()
	for _, resource := range []string{v1alpha1.ResourceNetworks, v1alpha1.ResourceNetworkEndpoints, v1alpha1.ResourceFDBEntries,
		v1alpha1.ResourceNeighbors, v1alpha1.ResourceSRv6Nodes} {
		c.Eventually("a value in every column of "+resource, func() error {
			rows := c.Server.Table(c.T, resource)
			if len(rows) == 0 {
				return errors.New("no objects")
			}
			for _, row := range rows {
				if row["Learned"] != nil {
					return fmt.Errorf("a pod with only assigned addresses lists learned ones: %v", row)
				}
				delete(row, "Learned")
				for column, cell := range row {
					if cell == nil || cell == "" {
						return fmt.Errorf("column %s is empty: %v", column, row)
					}
				}
			}
			return nil
		})
	}
}

// write is one line of the audit log.
type write struct {
	User                          string
	Verb                          string
	Resource, Subresource, Object string
	Code                          int
}

// apiWrites returns the API writes that the agents and the controller have made so far.
func apiWrites(c *kubelab.Cluster) []write {
	c.T.Helper()
	f, err := os.Open(c.Server.AuditLog)
	testkit.Must(c.T, err)
	defer f.Close()
	var out []write
	s := bufio.NewScanner(f)
	s.Buffer(nil, 1<<20)
	for s.Scan() {
		var e struct {
			Stage, Verb    string
			User           struct{ Username string }
			ObjectRef      struct{ Resource, Subresource, Name string }
			ResponseStatus struct{ Code int }
		}
		if json.Unmarshal(s.Bytes(), &e) != nil || e.Stage != "ResponseComplete" || !strings.HasPrefix(e.User.Username, "system:serviceaccount:picot-system:picot-") {
			continue
		}
		out = append(out, write{e.User.Username, e.Verb, e.ObjectRef.Resource, e.ObjectRef.Subresource, e.ObjectRef.Name, e.ResponseStatus.Code})
	}
	return out
}

// countWrites counts writes by "verb resource[/subresource]". If object is not empty, it counts only the writes to that
// object. The key of a failed write begins with "code N: ".
func countWrites(all []write, object string) map[string]int {
	out := map[string]int{}
	for _, w := range all {
		if object != "" && w.Object != object {
			continue
		}
		key := w.Verb + " " + w.Resource
		if w.Subresource != "" {
			key += "/" + w.Subresource
		}
		if w.Code >= 300 {
			key = fmt.Sprintf("code %d: %s", w.Code, key)
		}
		out[key]++
	}
	return out
}

// wantWrites fails the test unless the write counts in got equal those in want. It ignores writes that failed with a
// conflict. It also ignores the controller's writes to Networks and SRv6Nodes, which can happen at any time.
func wantWrites(t *testing.T, what string, got, want map[string]int) {
	t.Helper()
	maps.DeleteFunc(got, func(k string, n int) bool {
		conflict := strings.HasPrefix(k, "code 409")
		if conflict {
			t.Logf("%s: %d of %s", what, n, k)
		}
		return conflict || k == "patch networks" || strings.HasSuffix(k, "networks/status") || strings.HasSuffix(k, "srv6nodes/status")
	})
	if !reflect.DeepEqual(got, want) {
		t.Errorf("writes of %s: %v, want %v", what, got, want)
	}
}
