// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/kubelab"
)

// After a restart, CRI-O calls CHECK for each pod with the configuration that it stored at ADD. It then takes the pod's
// addresses from its cache, and forgets them if either step fails. A failed STATUS makes the node NotReady.
func TestCNIDiagnosisNeverHarmsAPod(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.AddRed()
	c.StartAgents(0)
	r := c.Runtime(c.N1)
	f := newCNIFiles(r, t)
	const primary = "10-pods.conflist"
	const format = `{"cniVersion": "1.1.0", "name": %q, "plugins": [{"type": "ptp", "ipam": {"type": "host-local", "dataDir": %q, "subnet": "10.88.1.0/24"}}]}`
	f.write(primary, fmt.Sprintf(format, "pods", t.TempDir()))
	f.install()
	wrapped := &kubelab.Member{Runtime: r, List: f.first(), Sandbox: chainedSandbox(r, "wrapped", "picot.dev/networks: red")}
	listed := &kubelab.Member{Runtime: r, List: chainAfterPTP(r, "10.88.2.0/24"), Sandbox: chainedSandbox(r, "listed", "picot.dev/networks: red")}
	alone := &kubelab.Member{Runtime: r, List: r.Config("1.1.0", `"network": "red"`), Sandbox: r.NewSandbox("alone", "")}
	all := []*kubelab.Member{wrapped, listed, alone}
	c.AttachAll(all)
	inEachPod := func(command string) {
		for _, m := range all {
			m.IP(t, command)
		}
	}
	// Each state adds to the earlier ones.
	for _, state := range []struct {
		name  string
		enter func()
	}{
		{"all is well", func() {}},
		{"the pod has removed its address", func() { inEachPod("-4 address flush dev net1") }},
		{"the pod has changed its MAC", func() { inEachPod("link set net1 address 02:00:00:00:00:99") }},
		{"the API server is away", c.Proxies.Cut},
		{"the agent hangs", func() { testkit.Pause(t, c.N1.PID()) }},
		{"the agent is gone", func() { testkit.Must(t, c.N1.Kill()) }},
		{"a new agent lacks the API server", func() { testkit.Must(t, c.N1.Launch(testkit.Context(t))) }},
		{"the pod has deleted its interface", func() { inEachPod("link delete net1") }},
		{"the cluster's file is half written", func() { f.write(primary, `{"cniVersion"`) }},
		{"the cluster has another network", func() { f.write(primary, fmt.Sprintf(format, "other", t.TempDir())) }},
		{"the cluster's file is gone", func() { testkit.Must(t, os.Remove(filepath.Join(f.ConfDir, primary))) }},
	} {
		state.enter()
		for _, m := range all {
			if err := r.Check(m.List, m.Sandbox); err != nil {
				t.Errorf("%s: CHECK of pod %s: %v", state.name, m.PodName, err)
			}
			if result, err := r.CNI.GetNetworkListCachedResult(m.List, m.Conf); result == nil {
				t.Errorf("%s: the runtime has no result for pod %s: %v", state.name, m.PodName, err)
			}
			if err := r.Status(m.List); err != nil {
				t.Errorf("%s: STATUS for pod %s: %v", state.name, m.PodName, err)
			}
		}
	}
}
