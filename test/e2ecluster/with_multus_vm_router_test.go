// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
)

// A QEMU guest reaches a Service and a server outside the cluster through the routers of the example.
func TestGuestBehindARouter(t *testing.T) {
	c := start(t)
	k := c.installKubeVirt(t)
	s := c.startSite(t)
	k.network = "office"
	c.run(t, `kubectl apply -f `+routerExample+`
		sed 's/networkName: machines/networkName: office/' examples/virtual-machine.yaml | kubectl apply -f -`)
	t.Cleanup(func() {
		c.try(`kubectl delete virtualmachineinstances --all; kubectl delete pods -l kubevirt.io=virt-launcher --now
			kubectl delete -f examples/virtual-machine.yaml`)
	})
	k.start(t, "node1")
	s.checkWayOut(t, s.exposeGuest(t, k))
}

// exposeGuest makes the routers forward a TCP port to the guest's shell, and creates a Service for that port. It checks
// that a pod without picot reaches the guest through each router, over IPv4 and IPv6. The returned member uses that
// Service.
func (s *site) exposeGuest(t *testing.T, k *kubeVirt) member {
	t.Helper()
	vm := k.endpoint(t).Addresses
	s.run(t, fmt.Sprintf(`%[1]s patch deployment office -p '{"spec": {"template": {"spec": {"containers":
			[{"name": "router", "args": ["router", "--forward=2222=%[2]s:9", "--forward=2222=[%[3]s]:9"]}]}}}}'
		%[1]s expose deployment office --port=22 --target-port=2222 --overrides='{"spec": {"ipFamilyPolicy": "RequireDualStack"}}'
		%[1]s rollout status deployment --timeout=4m`, inRouters, vm[0], vm[1]))
	clusterIPs := strings.Fields(s.run(t, inRouters+"get service office -o jsonpath='{.spec.clusterIPs[*]}'"))
	execute := func(address, command string) (conn net.Conn, err error) {
		conn, err = dialFrom(s.server, "tcp", address)
		if err == nil {
			_ = conn.SetDeadline(time.Now().Add(time.Minute))
			_, _ = fmt.Fprintln(conn, "exec", command) // the caller's read reports a broken connection
		}
		return conn, err
	}
	output := func(address, command string) string {
		conn, err := execute(address, command)
		if err != nil {
			return err.Error()
		}
		defer conn.Close()
		out, _ := io.ReadAll(conn) // the caller checks the output
		return string(out)
	}
	service := net.JoinHostPort(clusterIPs[0], "22")
	targets := []string{service, net.JoinHostPort(clusterIPs[1], "22")}
	for address := range s.routers(t, "office") {
		targets = append(targets, net.JoinHostPort(address, "2222"))
	}
	for _, target := range targets {
		testkit.Eventually(t, "the guest to answer at "+target, func() error {
			if out := output(target, "hostname"); out != "fedora\n" {
				return fmt.Errorf("got %q", out)
			}
			return nil
		})
	}
	return member{
		name: "the guest", network: "office",
		dial:  func(address string) (net.Conn, error) { return execute(service, "nc "+address+" "+echoPort) },
		shell: func(command string) string { return output(service, command) },
	}
}
