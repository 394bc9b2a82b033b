// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"net/netip"
	"testing"

	"picot.dev/picot/internal/netns"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
)

// officePod returns a script that starts a pod with the given further fields in its request for the Network office. The
// kubelet's probe comes through eth0, so the pod is ready only if its replies leave there.
func officePod(name, fields string) string {
	return fmt.Sprintf(`kubectl apply -f - <<EOF
apiVersion: v1
kind: Pod
metadata:
  name: %s
  labels: {run: member}
  annotations: {k8s.v1.cni.cncf.io/networks: '[{"name": "office"%s}]'}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - {name: server, image: "busybox:1.35", command: [httpd, -f, -p, "8080"], readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}}
EOF
`, name, fields)
}

// The next hops of the Network office, as JSON.
const (
	officeRouters4 = `["10.30.0.2", "10.30.0.3", "10.30.0.4"]`
	officeRouters6 = `["fd00:300::2", "fd00:300::3", "fd00:300::4"]`
)

// addOfficeRoute returns a script that adds a route to the Network office.
func addOfficeRoute(to, via string) string {
	return fmt.Sprintf(`kubectl patch pnet office --type=json -p '[{"op": "add", "path": "/spec/routes/-", "value": {"to": %q, "via": %s}}]'
`, to, via)
}

// Under Multus, a pod gets the default route that it asks for, and is told about a route that came after its start.
func TestRoutesOfPodsUnderMultus(t *testing.T) {
	c := start(t)
	c.install(t)
	c.installWithMultus(t)
	s := c.startSite(t)
	c.run(t, "kubectl apply -f examples/masquerade.yaml\n"+addOfficeRoute("203.0.113.0/24", officeRouters4)+addOfficeRoute("2001:db8:9::/64", officeRouters6)+
		inRouters+"rollout status deployment --timeout=4m\n"+
		"kubectl wait --for=create network-attachment-definition/office\n"+
		officePod("empty", `, "default-route": []`)+officePod("listed", `, "default-route": ["10.30.0.1", "fd00:300::1"]`)+officePod("plain", "")+
		"kubectl wait --for=condition=Ready pods -l run=member --timeout=4m")
	for _, name := range []string{"empty", "listed"} {
		s.checkWayOut(t, c.podMember(t, name, "office"))
	}
	s.checkOrdinaryRoutes(t)

	c.run(t, addOfficeRoute("198.51.100.0/24", officeRouters4))
	c.await(t, "kubectl events --for pod/plain | grep RouteMissing")
	c.awaitOutput(t, "trace plain 198.51.100.2", "RouteMissing")
	c.run(t, "kubectl picot trace plain 198.51.100.2 --exit-code && exit 1 || [ $? = 2 ]")
	// The default route of this pod already covers the new destination.
	c.awaitOutput(t, "trace empty 198.51.100.2 --exit-code", "succeeded")
	c.run(t, "! kubectl events --for pod/empty | grep RouteMissing")

	c.run(t, inSystem+"rollout restart daemonset/picot-agent; "+agentsRolled)
	c.awaitOutput(t, "trace plain 198.51.100.2", "RouteMissing")
}

// checkOrdinaryRoutes checks that the pods' routes work as on a Linux bridge: for a VPN client, and on a path with a lower
// MTU. The pod plain has only the Network's static routes, and reaches the outside through eth0.
func (s *site) checkOrdinaryRoutes(t *testing.T) {
	t.Helper()
	s.on(t, "control", "ip link set outside mtu 1450")
	defer s.on(t, "control", "ip link set outside mtu 1500")
	outside := openNamespace(t, s.namespaceOf(t, "outside"))
	for name, device := range map[string]string{"empty": "net1", "listed": "net1", "plain": "eth0"} {
		t.Logf("the pod %s must reach the outside through %s", name, device)
		pod := openNamespace(t, s.podNamespace(t, name))
		pod.WantPath(t, "203.0.113.1", "dev net1")
		pod.WantPath(t, "2001:db8:9::1", "dev net1")
		for _, text := range outsideAddresses {
			address := netip.MustParseAddr(text)
			pod.WantFirstDefaultRoute(t, address, device)
			pod.WantPathMTULearned(t, outside, address, 1440)
			pod.WantTunnelOver(t, address, device)
		}
	}
}

func openNamespace(t *testing.T, path string) *testnet.NS {
	t.Helper()
	n, err := netns.Open(path)
	testkit.Must(t, err)
	t.Cleanup(func() { n.Close() })
	return &testnet.NS{Namespace: n, Name: path}
}
