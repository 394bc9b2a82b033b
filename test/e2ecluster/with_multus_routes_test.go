// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"testing"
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

// Under Multus, a pod gets the default route that it asks for, and is told about a route that came after its start.
func TestRoutesOfPodsUnderMultus(t *testing.T) {
	c := start(t)
	c.install(t)
	c.installWithMultus(t)
	s := c.startSite(t)
	c.run(t, "kubectl apply -f examples/masquerade.yaml\n"+inRouters+"rollout status deployment --timeout=4m\n"+
		"kubectl wait --for=create network-attachment-definition/office\n"+
		officePod("empty", `, "default-route": []`)+officePod("listed", `, "default-route": ["10.30.0.1", "fd00:300::1"]`)+officePod("plain", "")+
		"kubectl wait --for=condition=Ready pods -l run=member --timeout=4m")
	for _, name := range []string{"empty", "listed"} {
		s.checkWayOut(t, c.podMember(t, name, "office"))
	}

	c.run(t, `kubectl patch pnet office --type=json \
		-p '[{"op": "add", "path": "/spec/routes/-", "value": {"to": "198.51.100.0/24", "via": ["10.30.0.2", "10.30.0.3", "10.30.0.4"]}}]'`)
	c.await(t, "kubectl events --for pod/plain | grep RouteMissing")
	c.awaitOutput(t, "trace plain 198.51.100.2", "RouteMissing")
	c.run(t, "kubectl picot trace plain 198.51.100.2 --exit-code && exit 1 || [ $? = 2 ]")
	// The default route of this pod already covers the new destination.
	c.awaitOutput(t, "trace empty 198.51.100.2 --exit-code", "succeeded")
	c.run(t, "! kubectl events --for pod/empty | grep RouteMissing")

	c.run(t, inSystem+"rollout restart daemonset/picot-agent; "+agentsRolled)
	c.awaitOutput(t, "trace plain 198.51.100.2", "RouteMissing")
}
