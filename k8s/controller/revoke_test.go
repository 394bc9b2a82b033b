// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apisim"
)

// Deleting a node's Node and SRv6Node, in either order, revokes the node's encryption key. Meanwhile the node's agent
// keeps renewing its Lease, and publishes its key in every new SRv6Node.
func TestRevocationNeedsNoOrder(t *testing.T) {
	type steps = []any
	const (
		deleteNode     = "delete the Node"
		deleteSRv6Node = "delete the SRv6Node"
		register       = "register"
	)
	for name, c := range map[string]struct {
		steps           steps
		stays, reported bool
	}{
		"the Node first":            {steps: steps{deleteNode, time.Minute, deleteSRv6Node}},
		"both at once":              {steps: steps{deleteSRv6Node, deleteNode}},
		"the SRv6Node first":        {steps: steps{deleteSRv6Node, time.Minute, deleteNode}},
		"only the SRv6Node":         {steps{deleteSRv6Node}, true, false},
		"only the Node":             {steps{deleteNode}, true, true},
		"the Node an hour later":    {steps{deleteSRv6Node, time.Hour, deleteNode}, true, true},
		"the Node after its return": {steps{deleteSRv6Node, time.Minute, deleteNode, time.Minute, register, time.Minute, deleteNode}, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			apisim.Test(t, func(t *testing.T) {
				server, meta := apisim.New(), metav1.ObjectMeta{Name: "n2"}
				r, stop := startReplica(t, server.Link(), testOptions())
				defer stop()
				stored := func() []*v1alpha1.SRv6Node { return apisim.All[*v1alpha1.SRv6Node](server) }
				runAgent := func(d time.Duration) {
					for range d / (5 * time.Second) {
						time.Sleep(5 * time.Second) // the time is simulated
						server.Put(&coordinationv1.Lease{Namespace: v1alpha1.NodesNamespace, Name: "n2",
							Spec: coordinationv1.LeaseSpec{RenewTime: &metav1.MicroTime{Time: time.Now()}}})
						if all := stored(); len(all) > 0 && all[0].Status.Receives == nil {
							o := all[0].DeepCopy()
							o.Status.Receives = &v1alpha1.ReceiveStatus{PublicKey: model.PublicKey{1}.String()}
							server.Put(o)
						}
					}
				}
				for _, step := range append(append(steps{register, time.Minute}, c.steps...), 3*time.Minute) {
					switch step {
					case register:
						server.Put(&corev1.Node{Name: "n2", Annotations: map[string]string{wellknown.LocatorAnnotation: "2001:db8::/64"}})
					case deleteNode:
						server.Delete(&corev1.Node{ObjectMeta: meta})
					case deleteSRv6Node:
						server.Delete(&v1alpha1.SRv6Node{ObjectMeta: meta})
					default:
						runAgent(step.(time.Duration))
					}
				}
				if stays, reported := len(stored()) > 0, len(r.Findings().WithCode(finding.DeletedNodeTrusted)) > 0; stays != c.stays || reported != c.reported {
					t.Errorf("the SRv6Nodes are %v, and the findings %v", stored(), r.Findings())
				}
			})
		})
	}
}
