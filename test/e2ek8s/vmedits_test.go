// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab/kubelab"
)

// Real DHCP clients get the dhcpOptions of their VM from picot. With the binding managedTap no other server answers.
func TestLeaseHasTheDHCPOptionsOfItsVM(t *testing.T) {
	t.Parallel()
	c := newLeaseCluster(t, map[string]string{"red": "", "own": "portSecurity: MAC\ndhcp: {server: Network}"})
	const options = `"dhcpOptions": {"bootFileName": "pxelinux.0", "tftpServerName": "10.0.0.5", "ntpServers": ["10.0.0.6", "10.0.0.7"],
		"privateOptions": [{"option": 240, "value": "site"}]}`
	for i, x := range []struct {
		binding, program, script string
		want                     []string
	}{
		{`"binding": {"name": "managedtap"}`, "dhclient", "dhclient -4 -d -lf /run/lease lan & wait",
			[]string{`bootfile-name "pxelinux.0"`, `tftp-server-name "10.0.0.5"`, "ntp-servers 10.0.0.6,10.0.0.7", `unknown-240 "site"`}},
		{`"bridge": {}`, "busybox",
			`printf '#!/bin/sh\nenv >/run/lease\n' >/run/save; chmod +x /run/save; busybox udhcpc -f -i lan -s /run/save & wait`,
			[]string{"bootfile=pxelinux.0", "tftp=10.0.0.5", "siaddr=10.0.0.5", "ntpsrv=10.0.0.6 10.0.0.7", "opt240=73697465"}},
	} {
		v := addBridgedVM(c, 10+i, "red", x.binding+", "+options, "")
		v.connectGuest(t, dhcpClient{program: x.program, script: x.script})
		v.ns.IP(t, "link set lan up")
		dir := t.TempDir()
		v.ns.Start(t, "unshare", v.client.unshareArgs(t, dir)...)
		c.Eventually("the lease of "+v.PodName, func() error {
			lease, err := os.ReadFile(filepath.Join(dir, "run/lease"))
			for _, want := range x.want {
				if !strings.Contains(string(lease), want) {
					return fmt.Errorf("it lacks %s: %s %v", want, lease, err)
				}
			}
			return nil
		})
	}
	addBridgedVM(c, 12, "own", `"bridge": {}, `+options, "")
	wantPodFindings(c, finding.RequestIgnored, map[string]string{"vm12": "its own DHCP server"})
}

// QEMU's iPXE loads the boot file of its VM from the TFTP server, and runs it.
func TestIPXEBootsWithTheDHCPOptionsOfItsVM(t *testing.T) {
	t.Parallel()
	if !testkit.Long() {
		t.Skip("it needs QEMU: set PICOT_LONG=1")
	}
	testkit.RequireTool(t, "qemu-system-x86_64")
	c := newLeaseCluster(t, map[string]string{"red": ""})
	peer, _ := attachPeer(c)
	var server net.PacketConn
	testkit.Must(t, peer.Do(func() (err error) {
		server, err = net.ListenPacket("udp4", ":69")
		return err
	}))
	defer server.Close()
	v := addBridgedVM(c, 10, "red", `"binding": {"name": "managedtap"}, "dhcpOptions": {"bootFileName": "boot.ipxe", "tftpServerName": "10.0.0.99"}`, "")
	v.bindBridge(t)
	v.Start(t, "qemu-system-x86_64", "-display", "none", "-nodefaults", "-m", "64", "-boot", "n",
		"-netdev", "tap,id=lan,ifname="+v.tap+",script=no,downscript=no", "-device", "virtio-net-pci,netdev=lan,mac="+v.mac())
	testkit.Must(t, server.SetDeadline(time.Now().Add(3*time.Minute)))
	const readRequest, firstBlock = "\x00\x01", "\x00\x03\x00\x01" // RFC 1350 section 5
	b := make([]byte, 1500)
	for !bytes.HasPrefix(b, []byte(readRequest+"booted\x00")) {
		_, guest, err := server.ReadFrom(b)
		testkit.Must(t, err)
		if bytes.HasPrefix(b, []byte(readRequest+"boot.ipxe\x00")) {
			_, err = server.WriteTo([]byte(firstBlock+"#!ipxe\nimgfetch booted\n"), guest)
			testkit.Must(t, err)
		}
	}
}

// runVM starts a VM with the given annotations and the interface "lan" in the Network red, and attaches its pod.
func runVM(c *kubelab.Cluster, name string, template map[string]string) *askingVM {
	vm := startAskingVM(c, name, "tap.yaml", template)
	c.AttachAll([]*kubelab.Member{vm.pod(c.N1, name, `"network": "red"`)})
	c.SetRunning(name)
	return vm
}

// wantNoEvent fails the test if an Event of the VM contains the text.
func (vm *askingVM) wantNoEvent(text string) {
	vm.c.T.Helper()
	for _, e := range vm.events() {
		if strings.Contains(e, text) {
			vm.c.T.Errorf("VM %s has the Event %q", vm.name, e)
		}
	}
}

// awaitRead returns when the agent is about to read the edited VMs again. It polls them each minute, for which only a
// long run waits. Otherwise their pods get another label, which also makes the agent read them.
func awaitRead(c *kubelab.Cluster, vms ...*askingVM) {
	for _, vm := range vms {
		if testkit.Long() {
			testkit.Eventually(c.T, "the poll of VM "+vm.name, func() error {
				if len(vm.events()) == 0 {
					return errors.New("it has no Event")
				}
				return nil
			})
		} else {
			c.Server.Patch(c.T, kubelab.PodsPath+vm.name, `{"metadata": {"labels": {"edited": "yes"}}}`)
		}
	}
}

// newQuarantineCluster returns a cluster in which a policy isolates the workloads with the label app=bad.
func newQuarantineCluster(t *testing.T) *kubelab.Cluster {
	c := kubelab.New(t)
	c.Server.InstallPolicies(t)
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24"}, "allocation: {exclude: [10.0.0.128/25]}"))
	c.Server.InstallKubeVirt(t)
	c.AddPolicy("quarantine", kubelab.OfApp("bad")+", policyTypes: [Ingress, Egress]")
	c.StartAgents(0)
	return c
}

func TestLabelOfAVMHasALastingEffectOrAnEvent(t *testing.T) {
	t.Parallel()
	c := newQuarantineCluster(t)
	const label = `"metadata": {"labels": {"app": "bad"}}`
	template := runVM(c, "template", nil)
	everywhere := runVM(c, "everywhere", nil)
	onPod := runVM(c, "on-pod", nil)

	t.Log("a label is only on the pod, and a migration loses it")
	c.Server.Patch(t, kubelab.PodsPath+"on-pod", "{"+label+"}")
	onPod.wantEvents(`policy quarantine selects by the label app, which is "bad" for the running pod, unset after a migration`)
	c.AttachAll([]*kubelab.Member{onPod.pod(c.N2, "target", `"network": "red"`)})
	onPod.wantEvents(`changes from "bad" to unset in this migration`)

	t.Log("a label is on the VM and its template, or in all places")
	for _, name := range []string{"template", "everywhere"} {
		c.Server.Patch(t, apitest.VirtualMachines+name, "{"+label+`, "spec": {"template": {`+label+"}}}")
	}
	c.Server.Patch(t, apitest.Instances+"everywhere", "{"+label+"}")
	c.Server.Patch(t, kubelab.PodsPath+"everywhere", "{"+label+"}")
	awaitRead(c, template)
	template.wantEvents(`policy quarantine selects by the label app, which is unset for the running pod`)
	everywhere.wantNoEvent("")
}

func TestEditedRequestOfAVMGetsATrueRemedy(t *testing.T) {
	t.Parallel()
	c := newQuarantineCluster(t)
	const key = "picot.dev/networks"
	asks := func(address string) string { return `[{"interface": "lan", "ips": ["` + address + `"]}]` }
	corrected := startAskingVM(c, "corrected", "tap.yaml", map[string]string{key: asks("10.0.0.200")})
	refused := corrected.pod(c.N1, "corrected", `"network": "red"`)
	_, err := refused.Add(refused.List, refused.Sandbox)
	wantError(t, "an address outside the pool", err, "chooseAddress")
	ungranted := runVM(c, "ungranted", nil)
	taken := runVM(c, "taken", nil)
	for _, vm := range []*askingVM{corrected, ungranted, taken} {
		defer vm.wantNoEvent("restart the VM")
	}
	// This Event proves that the agent has read the other VMs before their edits.
	runVM(c, "misspelt", map[string]string{"picot.dev/network": "red"}).wantEvents("unknown annotation")

	corrected.annotate(key, asks("10.0.0.50"))
	c.AttachAll([]*kubelab.Member{refused})
	c.SetRunning("corrected")
	ungranted.annotate(key, asks("10.0.0.201"))
	taken.annotate(key, asks("10.0.0.50"))
	awaitRead(c, ungranted, taken)
	ungranted.wantEvents("the VM would not start again", "chooseAddress: Any", "has another MAC or address")
	taken.wantEvents("address 10.0.0.50 is already used", "has another MAC or address")

	c.Server.Patch(t, redPath, `{"spec": {"namespaceSelector": {"matchLabels": {"team": "other"}}}}`)
	corrected.wantEvents("would not start again: the Network red no longer selects Namespace default")
}
