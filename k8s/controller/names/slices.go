// SPDX-License-Identifier: Apache-2.0

package names

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/k8s/api/v1alpha1"
)

// sliceSize is the maximum number of records in a slice, and thus in one write. Kubernetes uses the same.
const sliceSize = 100

type slice = discoveryv1.EndpointSlice

// writes are the requests that bring the slices of one Service up to date.
type writes struct{ create, update, remove []*slice }

// plan distributes records over slices. A record stays in its slice, so that the change of one pod rewrites one
// slice of each family. existing holds picot's slices under the Service's name, and taken reports whether any slice
// has a name. plan modifies the map of records.
func (s *service) plan(records map[string]record, existing []*slice, taken func(name string) bool) (w writes) {
	var stored, next []*slice
	for _, old := range slices.SortedFunc(slices.Values(existing), func(a, b *slice) int { return cmp.Compare(a.Name, b.Name) }) {
		if !metav1.IsControlledBy(old, s) {
			w.remove = append(w.remove, old)
			continue
		}
		x := *old
		x.Endpoints = nil
		for _, e := range old.Endpoints {
			if r, ok := records[e.Addresses[0]]; ok && r.fits(&x) {
				x.Endpoints = append(x.Endpoints, r.Endpoint)
				delete(records, e.Addresses[0])
			}
		}
		stored, next = append(stored, old), append(next, &x)
	}
	for _, address := range slices.Sorted(maps.Keys(records)) {
		r := records[address]
		i := slices.IndexFunc(next, r.fits)
		if i < 0 {
			i, next = len(next), append(next, s.newSlice(r, func(name string) bool {
				return taken(name) || slices.ContainsFunc(next, func(x *slice) bool { return x.Name == name })
			}))
		}
		next[i].Endpoints = append(next[i].Endpoints, r.Endpoint)
	}
	for i, x := range next {
		switch {
		case i >= len(stored):
			w.create = append(w.create, x)
		case len(x.Endpoints) == 0:
			w.remove = append(w.remove, x)
		case !reflect.DeepEqual(x.Endpoints, stored[i].Endpoints):
			w.update = append(w.update, x)
		}
	}
	return w
}

// fits reports whether a slice has room for the record, and its family and ports.
func (r record) fits(x *slice) bool {
	return len(x.Endpoints) < sliceSize && x.AddressType == r.family &&
		slices.EqualFunc(x.Ports, r.ports, func(a, b discoveryv1.EndpointPort) bool { return reflect.DeepEqual(a, b) })
}

// newSlice returns an empty slice that the record fits. Its name is the first free one of a fixed series. So if the
// cache lacks a slice that was just created, the API server refuses a second copy.
func (s *service) newSlice(r record, taken func(name string) bool) *slice {
	x := &slice{AddressType: r.family, Ports: r.ports, ObjectMeta: metav1.ObjectMeta{
		Namespace: s.Namespace,
		// kube-proxy ignores a slice with the label IsHeadlessService.
		Labels:          map[string]string{discoveryv1.LabelServiceName: s.Name, discoveryv1.LabelManagedBy: v1alpha1.Group, corev1.IsHeadlessService: ""},
		OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Service", Name: s.Name, UID: s.UID, Controller: new(true)}},
	}}
	sum := sha256.Sum256([]byte(s.UID))
	for n := 0; x.Name == "" || taken(x.Name); n++ {
		x.Name = fmt.Sprintf("%s-picot-%x-%d", s.Name, sum[:3], n)
	}
	return x
}

func isOurs(x *slice) bool { return x.Labels[discoveryv1.LabelManagedBy] == v1alpha1.Group }

// isLeftover reports whether Kubernetes wrote the slice while the Service had spec.selector. Kubernetes neither
// updates nor deletes such a slice when the selector is removed.
func (s *service) isLeftover(x *slice) bool {
	return x.Labels[discoveryv1.LabelManagedBy] == "endpointslice-controller.k8s.io" && metav1.IsControlledBy(x, s)
}

// trimSlice keeps picot's slices whole, and of the others only who wrote them for which Service.
func trimSlice(x *slice) *slice {
	if isOurs(x) {
		x.ManagedFields = nil
		return x
	}
	return &slice{ObjectMeta: metav1.ObjectMeta{OwnerReferences: x.OwnerReferences, Labels: map[string]string{
		discoveryv1.LabelServiceName: x.Labels[discoveryv1.LabelServiceName], discoveryv1.LabelManagedBy: x.Labels[discoveryv1.LabelManagedBy],
	}}}
}
