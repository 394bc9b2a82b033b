// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/lab/testnet"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// machinesPatch gives the example's Network a pool of four addresses in each family, a prefix that the guest reaches
// through the gateway, and DNS settings.
const machinesPatch = `{"spec": {"prefixes": ["10.20.0.0/24", "10.21.0.0/24", "fd00:20::/64"],
	"gateway": {"addresses": ["10.20.0.1", "10.21.0.1", "fd00:20::1"]},
	"allocation": {"ranges": ["10.20.0.8/30", "fd00:20::8/126"]},
	"dhcp": {"dnsServers": ["10.20.0.53"], "searchDomains": ["example.org"]}}}`

// A QEMU guest without network settings gets them from picot, keeps its addresses while it is stopped, and migrates live.
// KubeVirt does not run: its kinds are stubs, and the test creates the launcher pods.
func TestVirtualMachine(t *testing.T) {
	c := start(t)
	k := c.installKubeVirt(t)
	for _, x := range []struct{ binding, deviceType string }{{"managedTap", "veth"}, {"tap", "tap"}} {
		t.Run(x.binding, func(t *testing.T) {
			k.binding = x.binding
			t.Cleanup(func() {
				if t.Failed() {
					t.Log(c.try("kubectl logs --prefix -l kubevirt.io=virt-launcher; kubectl get nep,fdb,neigh -o wide; kubectl picot show drops"))
				}
				c.try(`kubectl delete virtualmachineinstancemigrations,virtualmachineinstances,pods --all --now
					kubectl annotate network machines picot.dev/allow-disruption=true; kubectl delete --ignore-not-found -f examples/virtual-machine.yaml`)
			})
			c.explainFailure(t)
			c.run(t, fmt.Sprintf(`sed 's/"type": "picot"/&, "deviceType": "%s"/' examples/virtual-machine.yaml | kubectl apply -f -
				kubectl patch network machines --type=merge -p '%s'`, x.deviceType, machinesPatch))
			client := c.startClient(t)

			vm := k.bootsAndKeepsItsAddresses(t, client)
			k.migrates(t, client, vm)

			k.stop(t)
			c.run(t, "kubectl delete virtualmachine fedora")
			c.await(t, `[ -z "$(kubectl get neigh -o wide | grep -wF `+string(vm.Addresses[0])+`)" ]`)
		})
	}
}

// podInMachines returns a script that creates a pod in the example's network. The pod sleeps for the given number of seconds.
func podInMachines(name string, seconds int) string {
	return fmt.Sprintf(`kubectl run %s --image=busybox:1.35 --annotations='k8s.v1.cni.cncf.io/networks=clients' \
		--overrides='{"spec": {"nodeName": "node1"}}' -- sleep %d
		`, name, seconds)
}

// startClient starts the pod that sends to the guest, on node1, and returns the path of its network namespace.
func (c *cluster) startClient(t *testing.T) string {
	t.Helper()
	seconds := 1_000_000 + os.Getpid() // identifies the pod's process
	c.run(t, `kubectl apply -f - <<<'{"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition", "metadata": {"name": "clients"},
		"spec": {"config": "{\"cniVersion\": \"1.0.0\", \"name\": \"clients\", \"type\": \"picot\", \"network\": \"machines\"}"}}'
		`+podInMachines("client", seconds)+"kubectl wait --for=condition=Ready pod/client --timeout=4m")
	return "/proc/" + strings.TrimSpace(c.run(t, fmt.Sprintf("pgrep -xf 'sleep %d'", seconds))) + "/ns/net"
}

// bootsAndKeepsItsAddresses starts the VM on node1, stops it, lets other pods empty the pool, and starts it on node2. It
// returns the VM's MAC and addresses.
func (k *kubeVirt) bootsAndKeepsItsAddresses(t *testing.T, client string) v1alpha1.NetworkEndpointSpec {
	k.start(t, "node1")
	before := k.endpoint(t)
	k.checkGuest(t, client, before)
	k.stop(t)

	// The client and the stopped VM have two of the four addresses, so one of three more pods must be refused.
	k.c.run(t, podInMachines("other1", 3600)+podInMachines("other2", 3600)+"kubectl wait --for=condition=Ready pod/other1 pod/other2 --timeout=4m")
	k.c.run(t, podInMachines("other3", 3600))
	k.c.await(t, `kubectl get events --field-selector involvedObject.uid=$(kubectl get pod other3 -o jsonpath={.metadata.uid}) | grep 'no free'`)

	k.start(t, "node2")
	if after := k.endpoint(t); after.MAC != before.MAC || !slices.Equal(after.Addresses, before.Addresses) {
		t.Fatalf("the VM had %s %s, and has %s %s after its restart", before.MAC, before.Addresses, after.MAC, after.Addresses)
	}
	k.checkGuest(t, client, before)
	k.c.run(t, "kubectl delete --now pod/other3; kubectl delete --now pod/other1 pod/other2")
	return before
}

// migrates takes the running VM through each kind of migration, during one TCP connection.
func (k *kubeVirt) migrates(t *testing.T, client string, vm v1alpha1.NetworkEndpointSpec) {
	tr := startTraffic(t, client, string(vm.Addresses[0]))
	tr.watch(t, k.running.netns)
	// complete finishes a migration, and evaluates the pings from the number first until the source pod has ended.
	complete := func(name string, first int, target *launcher) {
		paused := k.running.finishMigration(t, target.qemu)
		tr.settle(t) // the guest's announcement must move the traffic, and not the end of the source pod
		k.endMigration(t, target)
		tr.checkMigration(t, name, first, tr.settle(t), paused)
	}
	complete("to the client's node", tr.settle(t), k.beginMigration(t, tr))
	complete("and back", tr.settle(t), k.beginMigration(t, tr))

	first, target := tr.settle(t), k.beginMigration(t, tr)
	k.running.execute(t, "migrate_cancel", "")
	k.running.await(t, "cancelled")
	k.awaitEnd(t, target) // its QEMU fails
	if o := tr.outage(first, tr.settle(t), pause{}); o.lost > 0 {
		t.Errorf("a cancelled migration lost %d pings", o.lost)
	}

	target = k.beginMigration(t, tr)
	k.c.kill(t, "agent")
	tr.settle(t)
	k.c.run(t, "kubectl picot status --wait 2m")
	complete("after the agents were killed during the copy", tr.settle(t), target)

	// The ports are closed while no agent runs, so the guest's announcements can be lost, and no bound applies.
	first, target = tr.settle(t), k.beginMigration(t, tr)
	k.c.kill(t, "agent")
	paused := k.running.finishMigration(t, target.qemu)
	k.endMigration(t, target)
	t.Logf("with the agents killed just before the switch, the longest silence was %d ms", tr.outage(first, tr.settle(t), paused).silence.Milliseconds())
	k.checkGuest(t, client, vm)
}

// endpoint returns the spec of the running guest's NetworkEndpoint, which has an IPv4 and then an IPv6 address.
func (k *kubeVirt) endpoint(t *testing.T) v1alpha1.NetworkEndpointSpec {
	t.Helper()
	var e v1alpha1.NetworkEndpoint
	k.c.get(t, "nep "+k.running.Name+"."+podInterface, &e)
	if len(e.Spec.Addresses) != 2 {
		t.Fatalf("the VM has the addresses %s, want one of each family", e.Spec.Addresses)
	}
	return e.Spec
}

// checkGuest waits until the guest reports the right settings, over each of its addresses.
func (k *kubeVirt) checkGuest(t *testing.T, client string, vm v1alpha1.NetworkEndpointSpec) {
	t.Helper()
	mtu := k.c.run(t, "kubectl get network machines -o jsonpath={.status.mtu}")
	want := []string{ // regular expressions; dhcpcd sets the MTU on the routes
		"link/ether " + string(vm.MAC),
		"inet " + string(vm.Addresses[0]) + "/24 ",
		"inet6 " + string(vm.Addresses[1]) + "/",
		"10.20.0.0/24 dev eth0 .*mtu " + mtu,
		"fd00:20::/64 dev eth0 .*mtu " + mtu,
		"10.21.0.0/24 via 10.20.0.1 ",
		"nameserver 10.20.0.53",
		"(domain|search) example.org",
		"host fedora",
	}
	for _, address := range vm.Addresses {
		testnet.Eventually(t, time.Minute, "the guest's settings", func() error {
			conn, err := dialFrom(client, "tcp", net.JoinHostPort(string(address), "8"))
			if err != nil {
				return err
			}
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(time.Minute))
			settings, err := io.ReadAll(conn)
			for _, pattern := range want {
				if !regexp.MustCompile(pattern).Match(settings) {
					return errors.Join(fmt.Errorf("no %q in:\n%s", pattern, settings), err)
				}
			}
			return nil
		})
	}
}
