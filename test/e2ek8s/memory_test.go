// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"testing"

	"github.com/containernetworking/cni/pkg/types"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab/kubelab"
	"picot.dev/picot/test/lab/testnet"
)

func TestMemoryLimitIsNamedInTheErrorOfAPod(t *testing.T) {
	t.Parallel()
	pod, container := testnet.PodCgroups(t)
	c := kubelab.NewWith(t, apitest.Options{})
	c.N1.SetCgroup(container.Dir)
	c.AddRed()
	c.StartAgents(0)
	a := startPod(c, c.N1, "a", "")

	pod.SetLimit(int(pod.Used()) + 14)
	// The memory limit leaves no room for another port. So CNI ADD times out for pod b. For pod c, CNI ADD fails before
	// it creates an endpoint.
	for _, name := range []string{"b", "c"} {
		_, err := a.Add(a.List, a.Runtime.NewSandbox(name, ""))
		wantCode(t, "pod "+name, err, types.ErrTryAgainLater, "raise the limit")
		wantProblemsOf(c, c.N1, "", "memory limit .* leaves no room for another port")
	}
	testkit.Must(t, a.Configured(a.List, a.Sandbox))

	pod.SetLimit(450)
	wantProblemsOf(c, c.N1, "")
	startPod(c, c.N1, "d", "")
}
