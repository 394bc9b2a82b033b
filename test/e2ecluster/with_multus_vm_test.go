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

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// machinesPatch changes the example's Network. The patch adds a pool of four addresses in each family, DNS settings,
// and a prefix that the guest reaches through the gateway. The patch also allows the client pod to be a route's next
// hop.
const machinesPatch = `{"spec": {"prefixes": ["10.20.0.0/24", "10.21.0.0/24", "fd00:20::/64"],
	"gateway": {"addresses": ["10.20.0.1", "10.21.0.1", "fd00:20::1"]},
	"allocation": {"ranges": ["10.20.0.8/30", "fd00:20::8/126"]},
	"grants": [{"namespaces": ["default"], "podLabels": {"run": "client"}, "roles": ["Router"]}],
	"dhcp": {"dnsServers": ["10.20.0.53"], "searchDomains": ["example.org"]}}}`

// A QEMU guest has no network settings of its own, and gets its settings from picot. The guest keeps its addresses
// while it is stopped, and migrates live. KubeVirt itself does not run: its CRDs are stubs, and the test creates the
// launcher pods.
func TestVirtualMachine(t *testing.T) {
	c := start(t)
	k := c.installKubeVirt(t)
	for _, binding := range []string{"managedTap", "bridge", "tap"} {
		t.Run(binding, func(t *testing.T) {
			client := k.createVM(t, binding)
			vm := k.bootsAndKeepsItsAddresses(t, client)
			k.migrates(t, client, vm)
			k.stop(t)
			c.run(t, "kubectl delete virtualmachine fedora")
			c.await(t, `[ -z "$(kubectl get neigh -o wide | grep -wF `+string(vm.Addresses[0])+`)" ]`)
		})
	}
}

// createVM applies the example VM with the given KubeVirt network binding, and deletes the VM when the test ends. It
// also starts the client pod, and returns the path of that pod's network namespace.
func (k *kubeVirt) createVM(t *testing.T, binding string) (client string) {
	t.Helper()
	c := k.c
	k.binding = binding
	k.network = "machines"
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.try("kubectl logs --prefix -l kubevirt.io=virt-launcher; kubectl get nep,fdb,neigh -o wide; kubectl picot show drops"))
		}
		c.try(`kubectl delete virtualmachineinstancemigrations,virtualmachineinstances,pods --all --now
			for name in machines other; do kubectl annotate network $name picot.dev/allow-disruption=true || true; done
			kubectl delete --ignore-not-found -f examples/virtual-machine.yaml
			kubectl delete --ignore-not-found network/other network-attachment-definitions/{machines,other,other-clients}`)
	})
	c.explainFailure(t)
	k.applyExample(t, "examples/virtual-machine.yaml")
	c.run(t, "kubectl patch network machines --type=merge -p '"+machinesPatch+"'")
	client = c.startClient(t)
	// Guests get a default route only if the Network has a default route. No packet uses this route, so its next hop
	// can be any running pod.
	var e v1alpha1.NetworkEndpoint
	c.get(t, "nep client.net1", &e)
	c.run(t, fmt.Sprintf(`kubectl patch network machines --type=merge -p '{"spec": {"routes": [{"to": "0.0.0.0/0", "via": [%q]}, {"to": "::/0", "via": [%q]}]}}'`,
		e.Spec.Addresses[0], e.Spec.Addresses[1]))
	return client
}

// applyExample applies an example whose VM has the binding managedTap, and changes that binding to k.binding.
func (k *kubeVirt) applyExample(t *testing.T, file string) {
	t.Helper()
	k.c.run(t, "sed 's/interfaces: .*/interfaces: "+interfaces[k.binding]+"/' "+file+" | kubectl apply -f -")
	if k.binding != "tap" {
		return
	}
	definition := "network-attachment-definition/" + k.network
	k.c.run(t, "kubectl wait --for=create --timeout=2m "+definition)
	config := k.c.run(t, "kubectl get "+definition+" -o jsonpath={.spec.config}")
	config = strings.Replace(config, "{", `{"deviceType": "tap", `, 1)
	k.c.run(t, fmt.Sprintf(`kubectl patch %s --type=merge -p '{"spec": {"config": %q}}'`, definition, config))
}

// podInMachines returns a script that creates a pod in the example's network. The pod sleeps for the given number of seconds.
func podInMachines(name string, seconds int) string {
	return fmt.Sprintf(`kubectl run %s --image=busybox:1.35 --annotations='k8s.v1.cni.cncf.io/networks=clients' \
		--overrides='{"spec": {"nodeName": "node1"}}' -- sleep %d
		`, name, seconds)
}

// startClient starts a pod on node1 that sends traffic to the guest. It returns the path of that pod's network
// namespace.
func (c *cluster) startClient(t *testing.T) string {
	t.Helper()
	seconds := 1_000_000 + os.Getpid() // a unique sleep time lets the test find the pod's process
	c.run(t, `kubectl apply -f - <<<'{"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition", "metadata": {"name": "clients"},
		"spec": {"config": "{\"cniVersion\": \"1.0.0\", \"name\": \"clients\", \"type\": \"picot\", \"network\": \"machines\"}"}}'
		`+podInMachines("client", seconds)+"kubectl wait --for=condition=Ready pod/client --timeout=4m")
	return "/proc/" + strings.TrimSpace(c.run(t, fmt.Sprintf("pgrep -xf 'sleep %d'", seconds))) + "/ns/net"
}

// bootsAndKeepsItsAddresses starts the VM on node1 and stops it. Other pods then use up the address pool, and the VM
// starts again on node2. The function returns the VM's MAC and addresses.
func (k *kubeVirt) bootsAndKeepsItsAddresses(t *testing.T, client string) v1alpha1.NetworkEndpointSpec {
	k.checksLease = true
	k.start(t, "node1")
	before := k.endpoint(t)
	k.checkGuest(t, client, before)
	k.checkDevices(t)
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

// migrates performs each kind of migration with the running VM, while one TCP connection stays open.
func (k *kubeVirt) migrates(t *testing.T, client string, vm v1alpha1.NetworkEndpointSpec) {
	tr := startTraffic(t, client, string(vm.Addresses[0]))
	tr.watch(t, k.running.netns)
	// complete finishes a migration. It evaluates the pings from sequence number "first" until the source pod has
	// ended.
	complete := func(name string, first int, target *launcher) {
		paused := k.switchTo(t, tr, target)
		k.endMigration(t, target)
		tr.checkMigration(t, name, first, tr.settle(t), paused)
	}
	complete("to the client's node", tr.settle(t), k.beginMigration(t, tr))
	k.migratesSlowly(t, tr)
	k.migratesPaused(t, tr)

	first, target := tr.settle(t), k.beginMigration(t, tr)
	k.running.execute(t, "migrate_cancel", "")
	k.running.await(t, "cancelled")
	k.awaitEnd(t, target) // the target's QEMU exits with an error
	if o := tr.outage(first, tr.settle(t), pause{}); o.lost > 0 {
		t.Errorf("a cancelled migration lost %d pings", o.lost)
	}

	target = k.beginMigration(t, tr)
	k.c.kill(t, "agent")
	tr.settle(t)
	k.c.run(t, "kubectl picot status --wait 2m")
	complete("after the agents were killed during the copy", tr.settle(t), target)

	// The ports are closed while no agent runs, so the guest's announcements can be lost. The test therefore only
	// logs this outage.
	first, target = tr.settle(t), k.beginMigration(t, tr)
	k.c.kill(t, "agent")
	paused := k.running.finishMigration(t, target.qemu)
	k.endMigration(t, target)
	t.Logf("with the agents killed just before the switch, the longest silence was %d ms", tr.outage(first, tr.settle(t), paused).silence.Milliseconds())
	k.checkGuest(t, client, vm)
	k.migratesToAnotherNetwork(t, tr, vm)
}

// migratesToAnotherNetwork changes the networkName of the running VM, which KubeVirt applies by a migration. The guest keeps
// its MAC, and gets an address of the new Network when its link comes up again.
func (k *kubeVirt) migratesToAnotherNetwork(t *testing.T, tr *traffic, before v1alpha1.NetworkEndpointSpec) {
	const networks = `{"networks": [{"name": "lan", "multus": {"networkName": "other"}}]}`
	k.c.run(t, `kubectl apply -f - <<<'{"apiVersion": "picot.dev/v1alpha1", "kind": "Network", "metadata": {"name": "other"},
			"spec": {"namespaceSelector": {}, "prefixes": ["10.22.0.0/24", "fd00:22::/64"], "gateway": {"addresses": ["10.22.0.1", "fd00:22::1"]}}}'
		for name in machines clients; do kubectl get network-attachment-definitions $name -o json; done |
			kubectl patch --local -f - --type=merge -p '{"metadata": {"ownerReferences": null, "labels": null}}' -o json |
			sed 's/machines/other/g; s/clients/other-clients/g' | kubectl create -f -
		kubectl run neighbor --image=busybox:1.35 --annotations=k8s.v1.cni.cncf.io/networks=other-clients -- sleep 3600
		kubectl patch virtualmachine fedora --type=merge -p '{"spec": {"template": {"spec": `+networks+`}}}'
		kubectl patch virtualmachineinstance fedora --type=merge -p '{"spec": `+networks+`}'`)
	k.network = "other"
	target := k.beginMigration(t, tr)
	k.running.finishMigration(t, target.qemu)
	k.endMigration(t, target)
	after := k.endpoint(t)
	if after.MAC != before.MAC {
		t.Fatalf("the guest has the MAC %s, and its endpoint in the other Network %s", before.MAC, after.MAC)
	}
	target.execute(t, "set_link", `"name": "net", "up": false`)
	k.c.await(t, "grep 'carrier lost' "+target.files+".log")
	target.execute(t, "set_link", `"name": "net", "up": true`)
	k.c.await(t, "kubectl exec neighbor -- ping -c 1 -W 1 "+string(after.Addresses[0]))
}

// migratesSlowly checks that the traffic stays with the source pod until the guest has moved, even if the target pod's
// own devices send frames. After the move, the source pod remains for ten seconds, and the traffic must not return to
// that pod.
func (k *kubeVirt) migratesSlowly(t *testing.T, tr *traffic) {
	first, target := tr.settle(t), k.beginMigration(t, tr)
	testkit.Eventually(t, "the target's bridge and veth to send frames", func() error {
		if k.binding != "tap" && tr.seenAt(target.veth).chatter == 0 {
			return errors.New("they have sent none")
		}
		return nil
	})
	tr.settle(t)
	k.awaitReason(t, target, v1alpha1.ReasonStandby)
	paused := k.switchTo(t, tr, target)
	k.markMigrated(t, target)
	for time.Since(paused.to) < 10*time.Second {
		tr.settle(t)
	}
	k.awaitReason(t, k.running, v1alpha1.ReasonMigrated)
	k.endMigration(t, target)
	tr.checkMigration(t, "and back", first, tr.settle(t), paused)
}

// migratesPaused migrates a paused guest twice. Such a guest announces its MAC only when it is resumed. The test
// resumes the guest once before the source pod ends, and once after the source pod has ended.
func (k *kubeVirt) migratesPaused(t *testing.T, tr *traffic) {
	for _, sourceEnded := range []bool{false, true} {
		first, target := tr.settle(t), k.beginMigration(t, tr)
		k.running.execute(t, "stop", "")
		stopped := k.running.await(t, "STOP")
		k.running.copyRest(t, target.qemu)
		writes := writesPerSwitch
		if sourceEnded {
			k.endMigration(t, target)
			k.awaitReason(t, target, "Programmed")
			writes = 0 // the end of the source has moved the FDBEntry
		} else {
			k.markMigrated(t, target)
		}
		if !tr.seenAt(target.veth).announced.IsZero() {
			t.Error("the paused guest has announced itself")
		}
		k.c.checkWrites(t, tr, writes, func() { target.execute(t, "cont", "") })
		tr.checkMigration(t, fmt.Sprint("paused, and resumed after the end of the source pod: ", sourceEnded),
			first, tr.settle(t), pause{stopped, target.await(t, "RESUME")})
		if !sourceEnded {
			k.endMigration(t, target)
		}
	}
}

// awaitReason waits until the Ready condition of a pod's endpoint has the given reason.
func (k *kubeVirt) awaitReason(t *testing.T, l *launcher, reason string) {
	t.Helper()
	k.c.run(t, fmt.Sprintf(`kubectl wait --timeout=4m nep/%s.%s --for=jsonpath='{.status.conditions[?(@.type=="Ready")].reason}'=%s`, l.Name, podInterface, reason))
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

// checkGuest queries the guest at each of its addresses, and waits until the guest reports the right network settings.
func (k *kubeVirt) checkGuest(t *testing.T, client string, vm v1alpha1.NetworkEndpointSpec) {
	t.Helper()
	mtu := k.c.run(t, "kubectl get network machines -o jsonpath={.spec.mtu}")
	// These are regular expressions. dhcpcd sets the MTU on the routes, not on the interface.
	want := []string{
		"link/ether " + string(vm.MAC),
		"inet " + string(vm.Addresses[0]) + "/24 ",
		"inet6 " + string(vm.Addresses[1]) + "/",
		"10.20.0.0/24 dev eth0 .*mtu " + mtu,
		"fd00:20::/64 dev eth0 .*mtu " + mtu,
		"10.21.0.0/24 via 10.20.0.1 ",
		"default via 10.20.0.1 .*mtu " + mtu,
		"default via fe80:.*mtu " + mtu,
		"host fedora",
		"nameserver 10.20.0.53",
		"(domain|search) example.org",
	}
	for _, address := range vm.Addresses {
		testkit.Eventually(t, "the guest's settings", func() error {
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
