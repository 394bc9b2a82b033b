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

// chained creates a pod whose eth0 will come from the plugin that precedes picot in the chain.
func (r *cri) chained(name, annotations string) *sandbox {
	s := r.sandbox(name, annotations)
	s.conf.IfName = "eth0"
	return s
}

func (r *cri) status(l *libcni.NetworkConfigList) error {
	return r.node.Do(func() error { return r.cni.GetStatusNetworkList(r.c.t.Context(), l) })
}

// Every CNI command succeeds for a pod that requests no picot network, in every state of the agent and the API server,
// even if the runtime passes no annotations. If the plugin knows that a pod requests a network, ADD fails until the
// agent is ready.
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
		wantCode(t, state+": ADD of a pod that requests a network", err, types.ErrTryAgainLater, "agent")
		wantCode(t, state+": STATUS without another plugin", r.status(alone), status, "agent")
		testnet.Must(t, r.del(list, asks), r.gc(list))
	}
	plainPodsWork("no agent", plain, unknown)
	refused("no agent", 51)

	c.start(0)
	plainPodsWork("the API server has no such Pod", static)
	late := r.chained("late", "picot.dev/networks: red")
	late.conf.CapabilityArgs = nil
	c.eventually(time.Minute, "the agent to supply the annotation", func() error { // the plugin does not wait for a slow agent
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
	c.eventually(time.Minute, "the new agent to answer", func() error { // Launch returns before the agent answers
		_, err := c.n1.Status(t.Context())
		return err
	})
	plainPodsWork("agent started without an API server", plain, unknown)
	refused("agent started without an API server", 50)
}

// The plugin updates its copy of the primary CNI configuration by itself. So pods get the current configuration even if
// picot was deleted and only picot's files remain on the node.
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
	// start runs ADD with the configuration that picot installed. Like a kubelet, it retries after a failure, but only
	// once.
	start := func(name string) (address string, err error) {
		s := r.chained(name, "")
		for range 2 {
			list, failed := libcni.NetworkConfFromFile(filepath.Join(n.ConfDir, install.Config))
			testnet.Must(t, failed)
			result, failed := r.add(list, s)
			_ = r.del(list, s)
			// Check only the result of ADD, because DEL fails if the primary plugin was uninstalled.
			if failed == nil {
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
