// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"encoding/json"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/containernetworking/cni/pkg/skel"

	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/testkit"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/test/lab/testnet"
)

// stubIPAM is an IPAM plugin that assigns one address, and notes its commands beside itself.
const stubIPAM = `#!/bin/sh
echo "$CNI_COMMAND" >>"$0.commands"
echo '{"cniVersion": "1.1.0", "ips": [{"address": "10.0.0.5/24"}]}'
`

func TestFailedAddReturnsItsAddressAndEndpoint(t *testing.T) {
	testkit.RequireRoot(t)
	node := testnet.New(t, "node")
	pod := testnet.New(t, "pod")
	dir := t.TempDir()
	t.Setenv("PICOT_RUN_DIR", dir)
	t.Setenv("CNI_PATH", dir)
	listener, err := net.Listen("unix", control.Socket(dir))
	testkit.Must(t, err, os.WriteFile(filepath.Join(dir, "static"), []byte(stubIPAM), 0o700))
	defer listener.Close()
	var detached atomic.Bool
	agent := func(w http.ResponseWriter, r *http.Request) {
		a := cniapi.Attachment{Device: "picot0", Interface: "net1", MAC: "02:00:00:00:00:01", MTU: 1446}
		switch r.URL.Path {
		case cniapi.PathAttach:
			a.Interface = "missing" // fails the last step
		case cniapi.PathDetach:
			detached.Store(true)
		}
		_ = json.NewEncoder(w).Encode([]cniapi.Attachment{a})
	}
	go func() { _ = http.Serve(listener, http.HandlerFunc(agent)) }()

	config := []byte(`{"cniVersion": "1.1.0", "name": "n", "network": "red", "ipam": {"type": "static"}}`)
	// In simulated time, the plugin's short timeouts do not expire on a busy machine.
	synctest.Test(t, func(*testing.T) {
		err = node.Do(func() error { return add(&skel.CmdArgs{Netns: pod.Path(), IfName: "net1", StdinData: config}) })
	})
	commands, _ := os.ReadFile(filepath.Join(dir, "static.commands"))
	if err == nil || !detached.Load() || string(commands) != "ADD\nDEL\n" {
		t.Errorf("ADD returned %v; detached: %t; the IPAM plugin got %q", err, detached.Load(), commands)
	}
}

func TestEachNetworkHasItsOwnLeasesOfHostLocal(t *testing.T) {
	input := func(network string) string {
		c := call{Network: network, IPAM: map[string]any{"type": "host-local"}}
		d, err := c.delegate()
		testkit.Must(t, err)
		return string(d.stdin)
	}
	if input("red") == input("blue") {
		t.Errorf("both Networks have the configuration %s", input("red"))
	}
}

func TestOnlyTheTapOfTheAttachmentIsDeleted(t *testing.T) {
	testkit.RequireRoot(t)
	pod := testnet.New(t, "pod")
	for _, id := range []string{"first", "second"} {
		pod.IP(t, "tuntap add mode tap name "+id)
		pod.IP(t, "link set "+id+" alias "+alias(id))
	}
	c := call{CmdArgs: &skel.CmdArgs{Netns: pod.Path()}, id: "first"}
	testkit.Must(t, c.deleteTap())
	if left := pod.IP(t, "-brief link show"); strings.Contains(left, "first") || !strings.Contains(left, "second") {
		t.Errorf("want only the second tap, got:\n%s", left)
	}
}
