// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// With a read-only role, "kubectl picot status" shows the agents' problems and dropped frames, and reports an agent
// that has stopped responding. The API server forbids the same request from a tenant.
func TestStatusNeedsOnlyToRead(t *testing.T) {
	t.Parallel()
	c := kubelab.NewOn(t, lab.Options{Transport: model.UDP}, apitest.Options{}, "--lease-interval=1s")
	shows := c.StatusOfUsers()
	pods := fourReadyPods(c)
	const healthy = ` +true +\S+ +2 +1/1 +\d+ +udp \(encrypted\)\n`
	c.Eventually("a healthy cluster", func() error { return shows("watcher", "node1"+healthy+"node2"+healthy+".*error: <nil>") })
	testkit.Must(t, shows("tenant", `^error: [^\n]*forbidden[^\n]*$`))

	c.Server.Apply(t, `{apiVersion: v1, kind: Service, metadata: {name: db, namespace: default, annotations: {picot.dev/network: red}}, spec: {clusterIP: None}}`)
	testkit.Must(t, shows("watcher", `notes:.*picot-names: it is not installed[^\n]*Service default/db[^\n]*\[NamesNotRunning\]`))
	c.Server.Apply(t, `apiVersion: v1
kind: Pod
metadata: {name: names, namespace: picot-system, labels: {app.kubernetes.io/name: picot-names}}
spec: {serviceAccountName: watcher, containers: [{name: names, image: none}]}`)
	testkit.Must(t, shows("watcher", `problems:.*Service default/db, because pod names is Pending`))
	c.Server.Patch(t, "/api/v1/namespaces/picot-system/pods/names/status", `{"status": {"phase": "Running"}}`)
	if err := shows("watcher", "NamesNotRunning"); err == nil {
		t.Error("picot-names is running, but the status reports NamesNotRunning")
	}

	c.Sh(pods[0], "ip neigh replace 10.0.0.99 lladdr 02:00:00:00:00:99 dev eth0", "ping -c 1 -W 0.1 10.0.0.99 || true")
	s, err := control.Status(t.Context(), c.N2.RunDir())
	testkit.Must(t, err)
	c.Sh(c.N2, "ip link set "+s.Ports[0].Device+" down")
	c.Eventually("a finding and a drop", func() error {
		return shows("watcher", `node2: NetworkEndpoint default/.*is set down.*node1: from [^\n]*default/a[^\n]*unknown_unicast.*error: the output names`)
	})

	defer testkit.Pause(t, c.N2.PID())()
	c.Eventually("the silent agent", func() error {
		return shows("watcher", `node2 +unknown.*\[AgentNotAnswering\].*error: the output names`)
	})
}

func TestMistakesOfATenantDoNotFailStatus(t *testing.T) {
	t.Parallel()
	c := kubelab.NewOn(t, lab.Options{Transport: model.UDP}, apitest.Options{}, "--lease-interval=1s")
	shows := c.StatusOfUsers()
	fourReadyPods(c)
	want := func(network string, code finding.Code) {
		t.Helper()
		c.Eventually("a note about "+string(code), func() error {
			return shows("watcher", `notes about.*Network `+network+`: [^\n]*\[`+string(code)+`\].*error: <nil>`)
		})
		testkit.Until(t, "the Event "+string(code), func() bool {
			var events corev1.EventList
			c.Read("/api/v1/events?fieldSelector=involvedObject.name="+network+",reason="+string(code), &events)
			return len(events.Items) > 0
		})
	}
	c.Server.Apply(t, fmt.Sprintf(networkObject, "blue", "namespaceSelector: {}, prefixes: [10.96.4.0/24]"))
	c.Server.Patch(t, redPath, `{"spec": {"allocation": {"ranges": ["10.0.0.10/31"]}}}`)
	want("blue", finding.PrefixOverlapsCluster)
	want("red", finding.PoolFull)
	wantProtected(c, "red")
	testkit.Must(t, deleteNetwork(c, "red"))
	want("red", finding.NetworkTerminating)
}
