// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/types"

	"picot.dev/picot/k8s/cni/install"
	"picot.dev/picot/test/lab/testnet"
)

// chained makes a pod whose eth0 comes from the plugin before picot.
func (r *cri) chained(name, annotations string) *sandbox {
	s := r.sandbox(name, annotations)
	s.conf.IfName = "eth0"
	return s
}

func (r *cri) status(l *libcni.NetworkConfigList) error {
	return r.node.Do(func() error { return r.cni.GetStatusNetworkList(r.c.t.Context(), l) })
}

// Every verb succeeds for a pod without picot's annotation, in every state of agent and API server, and also if the
// runtime passes no annotations. A pod that is known to ask for picot does not start without it.
func TestCNIPlainPodsNeedNoAgent(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.addRed()
	r := c.runtime(c.n1)
	list := r.chain("10.88.1.0/24")
	alone := r.list("1.1.0", `"network": "red"`)
	plain := r.chained("plain", `picot.dev/networks: "[]"`)
	unknown := r.chained("unknown", "")
	static := r.chained("static", "")
	unknown.conf.CapabilityArgs = nil
	static.conf.CapabilityArgs = nil
	static.conf.Args[2][1] = "not-stored"
	asks := r.chained("asks", "picot.dev/networks: red")
	plainPodsWork := func(state string, pods ...*sandbox) {
		t.Helper()
		for _, s := range pods {
			result, err := r.add(list, s)
			if err != nil || len(result.IPs) != 1 {
				t.Fatalf("%s: ADD of pod %s: %+v, %v", state, s.name, result, err)
			}
			testnet.Must(t, r.check(list, s), r.status(list), r.del(list, s))
		}
	}
	refused := func(state string, status uint) {
		t.Helper()
		_, err := r.add(list, asks)
		wantCode(t, state+": ADD of a pod that asks", err, types.ErrTryAgainLater, "agent")
		wantCode(t, state+": STATUS without another plugin", r.status(alone), status, "agent")
		testnet.Must(t, r.del(list, asks), r.gc(list))
	}
	plainPodsWork("no agent", plain, unknown)
	refused("no agent", 51)

	c.start(0)
	plainPodsWork("the API server has no such Pod", static)
	late := r.chained("late", "picot.dev/networks: red")
	late.conf.CapabilityArgs = nil
	c.eventually(time.Minute, "the agent to supply the annotation", func() error { // a slow one is not waited for
		_, err := r.add(list, late)
		testnet.Must(t, err)
		defer func() { testnet.Must(t, r.del(list, late)) }()
		_, err = late.Try("ip", "link", "show", "net1")
		return err
	})

	resume := testnet.Pause(t, c.n1.PID())
	plainPodsWork("hung agent", plain, unknown)
	resume()

	c.way.Cut()
	plainPodsWork("no API server", plain, unknown)
	testnet.Must(t, c.n1.Kill(), c.n1.Launch(testnet.Within(t, time.Minute)))
	plainPodsWork("starting agent", plain, unknown)
	c.eventually(time.Minute, "the new agent to answer", func() error { // Launch does not wait for that
		_, err := c.n1.Status(t.Context())
		return err
	})
	plainPodsWork("agent started without an API server", plain, unknown)
	refused("agent started without an API server", 50)
}

// After picot was deleted and only its files are left, pods still get the cluster's current configuration.
func TestCNIPluginUpdatesItsCopyOfTheConfiguration(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	r := c.runtime(c.n1)
	n := install.Node{BinDir: t.TempDir(), ConfDir: t.TempDir()}
	leases := t.TempDir()
	r.cni.Path = []string{n.BinDir, pluginDir}
	original := func(kind, subnet string) error {
		return os.WriteFile(filepath.Join(n.ConfDir, "10-pods.conf"), fmt.Appendf(nil, `{"cniVersion": "1.0.0", "name": "pods", "type": %q,
			"ipam": {"type": "host-local", "dataDir": %q, "subnet": %q}}`, kind, leases, subnet), 0o600)
	}
	// start tries twice, as a kubelet would, with the first configuration of the directory.
	start := func(name string) (address string, err error) {
		s := r.chained(name, "")
		for range 2 {
			list, failed := libcni.NetworkConfFromFile(filepath.Join(n.ConfDir, install.Config))
			testnet.Must(t, failed)
			result, failed := r.add(list, s)
			_ = r.del(list, s)
			if failed == nil { // DEL fails in a plugin that is gone
				return addressesOf(result)[0], nil
			}
			err = failed
		}
		return "", err
	}
	first := filepath.Join(n.BinDir, "uninstalled")
	testnet.Must(t, os.WriteFile(first, nil, 0o600), original("uninstalled", "10.88.1.0/24"))
	testnet.Must(t, n.Install(filepath.Join(pluginDir, "picot"), true), os.Remove(first))
	for i, prefix := range []string{"10.88.2.", "10.88.3."} {
		testnet.Must(t, original("ptp", prefix+"0/24"))
		if address, err := start(fmt.Sprint("p", i)); err != nil || !strings.HasPrefix(address, prefix) {
			t.Errorf("the pod has %q, %v, want an address of %s0/24", address, err, prefix)
		}
	}
}
