// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/containernetworking/cni/libcni"
	current "github.com/containernetworking/cni/pkg/types/100"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// importedVM is a VM of examples/existing-vm.yaml.
type importedVM struct {
	c                    *kubelab.Cluster
	instance, macAddress string
	address              net.IPNet
	address6             string
}

// importVM starts the example's VM under another name, with a MAC and static addresses that end in the given number.
func importVM(c *kubelab.Cluster, example []string, name string, number int) *importedVM {
	t := c.T
	var machine struct {
		Spec struct{ Template map[string]any }
	}
	text := strings.NewReplacer("legacy", name, `:10"`, fmt.Sprintf(`:%d"`, number)).Replace(example[1])
	testkit.Must(t, yaml.Unmarshal([]byte(text), &machine))
	c.Server.Apply(t, text)
	vm := &importedVM{c: c, instance: c.Server.StartVM(t, name)}
	patchWith(c, apitest.Instances+name, machine.Spec.Template)
	body, err := yaml.YAMLToJSON([]byte(text))
	testkit.Must(t, err)
	parsed, err := multus.ParseVM(body)
	testkit.Must(t, err)
	vm.macAddress = parsed.Interfaces[0].RequestedMAC
	vm.address = net.IPNet{IP: net.IPv4(192, 168, 50, byte(number)), Mask: net.CIDRMask(24, 32)}
	vm.address6 = fmt.Sprintf("fd00:50::%d/64", number)
	return vm
}

// launch attaches a pod of the VM as Multus would, and connects a guest to it that has only the static addresses.
func (vm *importedVM) launch(n *lab.Node, name string) *launcherPod {
	c, t := vm.c, vm.c.T
	r := c.Runtime(n)
	list, err := libcni.NetworkConfFromBytes([]byte(`{"cniVersion": "1.0.0", "name": "imported", "plugins": [{"type": "picot", "network": "imported"}]}`))
	testkit.Must(t, err)
	p := &launcherPod{Member: &kubelab.Member{Runtime: r, Sandbox: r.NewSandbox(name, ""), List: list}}
	// The generated definition has no capabilities, so Multus passes the MAC only in CNI_ARGS.
	p.Conf.Args = append(p.Conf.Args, [2]string{"MAC", vm.macAddress})
	c.Server.Patch(t, kubelab.PodsPath+name, vm.instance)
	p.result, err = p.Add(p.List, p.Sandbox)
	testkit.Must(t, err)
	if len(p.result.IPs) > 0 || p.mac() != vm.macAddress {
		t.Fatalf("%s got %v, want the MAC %s and no address", name, p.result, vm.macAddress)
	}
	c.SetRunning(name)
	p.bindBridge(t)
	p.result.IPs = []*current.IPConfig{{Interface: new(1), Address: vm.address}}
	p.resume(t)
	p.guest.Exec(t, "ip", "address", "add", vm.address6, "dev", "eth0", "nodad")
	return p
}

// Two guests with their old MACs and static addresses find each other, although one of them has never sent from its
// address. The example needs no annotation, also for a migration.
func TestExampleOfAnExistingVM(t *testing.T) {
	t.Parallel()
	c := kubelab.NewWith(t, apitest.Options{})
	text, err := os.ReadFile(filepath.Join(apitest.Root(), "examples/existing-vm.yaml"))
	testkit.Must(t, err)
	example := strings.Split(string(text), "\n---\n")
	c.Server.InstallKubeVirt(t)
	c.Server.Apply(t, example[0]+fmt.Sprintf("\n  id: 100\n  mtu: %d", c.MTU()))
	c.StartAgents(0)
	server := importVM(c, example, "server", 10)
	source := server.launch(c.N2, "source")
	client := importVM(c, example, "client", 11).launch(c.N1, "client")
	pings(c, client.guest, "192.168.50.10")
	pings(c, client.guest, "fd00:50::10")
	uploads(t, client.guest, source.guest, "192.168.50.10")

	source.pause()
	target := server.launch(c.N1, "target")
	target.announce(t)
	c.DetachAll([]*kubelab.Member{source.Member})
	pings(c, client.guest, "192.168.50.10")
	pings(c, client.guest, "fd00:50::10")
	wantNoAlarm(c)
}

// The example's comments are valid settings. With the last of them, picot is the gateway of the guests.
func TestExampleOfAnExistingVMWithAllItsOptions(t *testing.T) {
	t.Parallel()
	c := kubelab.NewWith(t, apitest.Options{})
	text, err := os.ReadFile(filepath.Join(apitest.Root(), "examples/existing-vm.yaml"))
	testkit.Must(t, err)
	example := strings.Split(string(text), "\n---\n")
	network := regexp.MustCompile(`(?m)^  # ([a-z-])`).ReplaceAllString(example[0], "  $1")
	c.Server.InstallKubeVirt(t)
	c.Server.Apply(t, network+fmt.Sprintf("\n  id: 100\n  mtu: %d", c.MTU()))
	c.StartAgents(0)
	importVM(c, example, "server", 10).launch(c.N2, "server")
	client := importVM(c, example, "client", 11).launch(c.N1, "client")
	pings(c, client.guest, "192.168.50.10")
	pings(c, client.guest, "192.168.50.1")
}

// A guest has a host of its own behind it, as a container with macvlan is. That host does not notice a migration, and
// sends nothing. Its MAC and address follow the VM in each way in which a migration can end.
func TestHostsBehindAGuestMigrateWithIt(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24"}, "portSecurity: None\nallocation: {exclude: [10.0.0.200/32]}"))
	c.Server.InstallKubeVirt(t)
	c.Server.CreateVM(t, "vm")
	instance := c.Server.StartVM(t, "vm")
	c.StartAgents(0)
	peers := newMembers(c, 2)
	c.AttachAll(peers)
	const mac, address = "02:00:00:00:02:00", "10.0.0.200"
	run := func(p *launcherPod) {
		p.resume(t)
		p.guest.Exec(t, "sh", "-ec", `sysctl -w net.ipv6.conf.default.disable_ipv6=1 net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.rp_filter=0
ip link add inner link eth0 address `+mac+` up type macvlan; ip address add `+address+`/32 dev inner
ip route add 10.0.0.0/24 dev inner table 9; ip rule add from `+address+` table 9`)
	}
	wantAt := func(p *launcherPod) {
		t.Helper()
		c.Eventually("the inner host to be at "+p.PodName, func() error { return errors.Join(p.owns(mac), p.owns(address)) })
		for _, peer := range peers {
			pings(c, peer.Sandbox, address)
		}
	}
	first := addLauncher(c, c.N1, "first", instance, "tap")
	run(first)
	first.guest.Exec(t, "sh", "-c", "ping -c 1 -W 0.1 -I inner 10.0.0.254 || true") // the inner host sends its only request
	wantAt(first)

	t.Log("the guest announces its own MAC at the target")
	second := addLauncher(c, c.N2, "second", instance, "tap")
	run(second)
	second.announce(t)
	wantAt(second)

	t.Log("the migration fails after all")
	second.pause()
	c.DetachAll([]*kubelab.Member{second.Member})
	wantAt(first)

	t.Log("the source ends before the guest has announced itself")
	third := addLauncher(c, c.N2, "third", instance, "tap")
	run(third)
	first.pause()
	c.DetachAll([]*kubelab.Member{first.Member})
	wantAt(third)
}
