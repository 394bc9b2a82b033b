// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"fmt"
	"strings"
	"testing"

	"github.com/containernetworking/cni/pkg/skel"

	"picot.dev/picot/internal/testkit"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/test/lab/testnet"
)

func TestOnlyTheSectionIPAMInLowerCaseCanFailDEL(t *testing.T) {
	t.Setenv("CNI_PATH", t.TempDir()) // without its program, the IPAM plugin always fails
	for fields, fails := range map[string]bool{
		`"name": "lan", "ipam": {"type": "static"}`:      true,
		`"name": "lan", "\u0069pam": {"type": "static"}`: true,
		`"name": "lan", "IPAM": {"type": "static"}`:      false,
		`"name": "ipam", "IPAM": {"type": "static"}`:     false,
	} {
		c, _ := parse(&skel.CmdArgs{StdinData: []byte(`{"network": "lan", ` + fields + `}`)})
		d, err := c.delegate()
		testkit.Must(t, err)
		if err := c.freeAddresses(d); (err != nil) != fails {
			t.Errorf("with %s, DEL returns %v; want an error: %t", fields, err, fails)
		}
	}
}

func TestDELAndGCReleaseOnlyTheirOwnDevices(t *testing.T) {
	testkit.RequireRoot(t)
	node, dir := testnet.New(t, "node"), t.TempDir()
	t.Setenv("PICOT_RUN_DIR", dir)
	locks := cniapi.DeviceLocksIn(dir)
	ended := cniapi.ID("red", "b", "net1")
	ids := map[string]string{
		"valid": cniapi.ID("red", "a", "net1"), "second": cniapi.ID("red", "a", "net2"), "ended": ended, "blue": cniapi.ID("blue", "a", "net2"),
	}
	for name, id := range ids {
		node.IP(t, fmt.Sprintf("link add %s type veth peer name peer-%[1]s", name))
		node.IP(t, "link set "+name+" alias "+alias(id))
		_, err := locks.Take(name, id)
		testkit.Must(t, err)
	}
	node.IP(t, "link add foreign type veth peer name peer-foreign")
	node.IP(t, "link set foreign alias "+ended)
	node.IP(t, "link add bridge0 type bridge")
	node.IP(t, "link set bridge0 alias "+alias(ended))
	args := &skel.CmdArgs{ContainerID: "a", IfName: "net2", StdinData: []byte(`{"cniVersion": "1.1.0", "name": "red", "network": "red",
		"cni.dev/valid-attachments": [{"containerID": "a", "ifname": "net1"}, {"containerID": "a", "ifname": "net2"}]}`)}
	gone := map[string]bool{}
	for _, step := range []struct {
		command  func(*skel.CmdArgs) error
		releases string
	}{{gc, "ended"}, {del, "second"}} {
		testkit.Must(t, node.Do(func() error { return step.command(args) }))
		gone[step.releases] = true
		links := node.Exec(t, "ip", "-o", "link", "show")
		for _, name := range []string{"valid", "second", "ended", "blue", "foreign", "bridge0"} {
			holder, err := locks.Holder(name)
			testkit.Must(t, err)
			if exists := strings.Contains(links, ": "+name); exists == gone[name] || (holder == ids[name]) == gone[name] {
				t.Errorf("after the release of %s: device %s exists: %t, and is locked by %q", step.releases, name, exists, holder)
			}
		}
	}
}
