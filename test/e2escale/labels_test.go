// SPDX-License-Identifier: Apache-2.0

package e2escale

import (
	"fmt"
	"maps"
	"os"
	"strconv"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/uuid"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/test/lab/kubelab"
)

// TestScaleOfLabels measures the CPU time for which a pod's new label takes effect. PICOT_PODS sets the number of other
// pods, each with labels of its own, and there is one policy for every twenty. All are in one namespace and one
// Network, and nearly all policies select the pod db. Without PICOT_PODS the test only shows that the measurement works.
// It only reports the time. TestASelectorThatMatchesEveryPodAllocatesLittle counts the work of the costliest case.
func TestScaleOfLabels(t *testing.T) {
	t.Parallel()
	pods, _ := strconv.Atoi(os.Getenv("PICOT_PODS"))
	changes := 20
	if pods == 0 {
		pods = 200
		changes = 2
	}
	c := kubelab.New(t)
	c.Server.InstallPolicies(t)
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/8", "fd00:10::/64"}, ""))
	fillWithPods(c, pods)
	for i := range pods / 20 {
		// Each change of a label opens a port. A new label of db brings it under a policy with a selector that is new to its node.
		spec := fmt.Sprintf(`podSelector: {matchLabels: {tier: db}}, ingress: [{from: [{%s}], ports: [{port: %d}]}]`, kubelab.OfApp(fmt.Sprint("a", i)), 10000+i)
		if i < changes {
			spec = fmt.Sprintf(`%s, ingress: [{from: [{podSelector: {matchExpressions: [{key: app, operator: NotIn, values: [a%d]}]}}], ports: [{port: %d}]}]`,
				kubelab.OfApp(fmt.Sprint("db", i)), i, 10000+i)
		}
		c.AddPolicy(fmt.Sprint("p", i), spec)
	}
	// A first pod makes each node read the Network before a runtime waits for it.
	for i, n := range c.Nodes() {
		n.Controller = nil // it would delete the bindings of the nodes that do not exist
		c.NewPod(n, []string{"a", "b"}[i])
		testkit.Must(t, n.Launch(testkit.Context(t)))
		_, err := n.WaitStatus(testkit.Within(t, 10*time.Minute), func(s status.Status) error {
			if !s.Ready || s.FDBSize <= pods || s.Neighbors <= 3*pods {
				return kubelab.ErrMissing
			}
			return nil
		})
		testkit.Must(t, err)
	}
	web := c.NewLabelledPod(c.N1, "web", 90, fmt.Sprintf(`"app": "a%d"`, 2*changes)).Attach()
	db := c.NewLabelledPod(c.N2, "db", 91, `"tier": "db"`).Attach()
	c.WaitAllowed(web, db.Addresses, uint16(10000+2*changes))

	measure := func(name string, change func(i int) (port int)) {
		first, second := kubelab.CPUTime(c.N1.PID()), kubelab.CPUTime(c.N2.PID())
		for i := range changes {
			c.WaitAllowed(web, db.Addresses[:1], uint16(change(i)))
		}
		first = (kubelab.CPUTime(c.N1.PID()) - first) / time.Duration(changes)
		second = (kubelab.CPUTime(c.N2.PID()) - second) / time.Duration(changes)
		t.Logf("%d pods, %d policies, a new label of %s: %v of CPU time on the client's node, %v on the server's", pods, pods/20, name, first, second)
	}
	measure("the server", func(i int) int {
		db.Label(fmt.Sprintf(`"app": "db%d"`, i))
		return 10000 + i
	})
	measure("the client", func(i int) int {
		web.Label(fmt.Sprintf(`"app": "a%d"`, changes+i))
		return 10000 + changes + i
	})
	t.Logf("the server's agent has %d MB resident without the frames", kubelab.Memory(c.N2.PID(), "RssAnon")>>20)
}

// fillWithPods writes the FDBEntries and Neighbors of pods on 200 other nodes directly into etcd.
func fillWithPods(c *kubelab.Cluster, pods int) {
	c.T.Helper()
	node := func(i int) string { return fmt.Sprint("far-", i%200) }
	stored := func(m *metav1.ObjectMeta) {
		m.UID = uuid.NewUUID()
		m.Generation = 1
		m.CreationTimestamp = metav1.Now()
	}
	entries := map[string]any{}
	neighbors := map[string]any{}
	for i := range pods {
		e := bulkEntry(c, i)
		stored(&e.ObjectMeta)
		e.Status.ManagingNode = node(i)
		e.Status.Segment = v1alpha1.Segment(1 + i)
		e.Status.Labels = new(fmt.Sprintf("app=a%d,pod=p%d,tier=web", i/20, i))
		entries[e.Name] = e
		mac, ips, ref := bulk(i)
		for _, ip := range ips {
			o := &v1alpha1.Neighbor{
				APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNeighbor, ObjectMeta: kubelab.RedObjectMeta(kubelab.BindingName("red", ip.String())),
				Spec:   v1alpha1.NeighborSpec{Network: "red", IP: v1alpha1.IPAddress(ip.String()), Source: "static"},
				Status: &v1alpha1.NeighborStatus{ManagingNode: node(i), MAC: v1alpha1.MACAddress(mac), Endpoint: ref}}
			stored(&o.ObjectMeta)
			neighbors[o.Name] = o
		}
	}
	c.Server.Load(c.T, v1alpha1.ResourceFDBEntries, maps.All(entries))
	c.Server.Load(c.T, v1alpha1.ResourceNeighbors, maps.All(neighbors))
}
