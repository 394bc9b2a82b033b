// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"encoding/json"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/containernetworking/cni/pkg/skel"
	current "github.com/containernetworking/cni/pkg/types/100"

	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/testkit"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/test/lab/testnet"
)

// A failed ADD deletes only the devices that this ADD created, even if the agent's answer lists other devices.
func TestFalseAgentGetsNoDeviceDeleted(t *testing.T) {
	testkit.RequireRoot(t)
	node := testnet.New(t, "node")
	pod := testnet.New(t, "pod")
	dir := t.TempDir()
	node.IP(t, "link add bridge0 type bridge")
	before := node.IP(t, "-brief link show")
	listener, err := net.Listen("unix", control.Socket(dir))
	testkit.Must(t, err)
	defer listener.Close()
	go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { //nolint:errcheck // ends with the listener
		a := cniapi.Attachment{Device: "picot0", Interface: "net1", MAC: "02:00:00:00:00:01", MTU: 1446}
		if r.URL.Path == cniapi.PathAttach {
			a.Device = "bridge0"
			a.Interface = "missing"
		}
		_ = json.NewEncoder(w).Encode([]cniapi.Attachment{a})
	}))
	t.Setenv("PICOT_RUN_DIR", dir)
	config := []byte(`{"cniVersion": "1.1.0", "name": "n", "network": "red"}`)
	// synctest's clock stands still while the plugin waits for its socket, so a slow machine cannot cause a timeout.
	synctest.Test(t, func(*testing.T) {
		err = node.Do(func() error { return add(&skel.CmdArgs{Netns: pod.Path(), IfName: "net1", StdinData: config}) })
	})
	if err == nil || !strings.Contains(err.Error(), "find missing in the pod") {
		t.Errorf("ADD: %v, want it to fail after the agent's answer", err)
	}
	if after := node.IP(t, "-brief link show"); after != before {
		t.Errorf("devices of the node:\n%s\nbefore:\n%s", after, before)
	}
}

func TestPodEndOfAResultHasTheRequestedNameAndIsInThePod(t *testing.T) {
	c := &call{CmdArgs: &skel.CmdArgs{IfName: "net1"}}
	result := &current.Result{Interfaces: []*current.Interface{{Name: "net1"}, {Name: "eth0", Sandbox: "pod"}, {Name: "net1", Sandbox: "pod"}}}
	if got := c.podEnd(result); got != 2 {
		t.Errorf("got interface %d, want 2", got)
	}
}
