// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"testing"

	"github.com/containernetworking/cni/pkg/types"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/kubelab"
)

// chainedSandbox creates a pod whose eth0 will come from the plugin that precedes picot in the chain.
func chainedSandbox(r *kubelab.Runtime, name, annotations string) *kubelab.Sandbox {
	s := r.NewSandbox(name, annotations)
	s.Conf.IfName = "eth0"
	return s
}

// Every CNI command succeeds for a pod that requests no picot network, in every state of the agent and the API server,
// even if the runtime passes no annotations. If the plugin knows that a pod requests a network, ADD fails until the
// agent is ready.
func TestCNIPlainPodsNeedNoAgent(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.AddRed()
	r := c.Runtime(c.N1)
	list := chainAfterPTP(r, "10.88.1.0/24")
	plain := chainedSandbox(r, "plain", `picot.dev/networks: "[]"`)
	unknown := chainedSandbox(r, "unknown", "")
	static := chainedSandbox(r, "static", "")
	unknown.Conf.CapabilityArgs = nil
	static.Conf.CapabilityArgs = nil
	static.Conf.Args[2][1] = "not-stored"
	asks := chainedSandbox(r, "asks", "picot.dev/networks: red")
	plainPodsWork := func(state string, pods ...*kubelab.Sandbox) {
		t.Helper()
		for _, s := range pods {
			result, err := r.Add(list, s)
			if err != nil || len(result.IPs) != 1 {
				t.Fatalf("%s: ADD of pod %s: %+v, %v", state, s.PodName, result, err)
			}
			testkit.Must(t, r.Check(list, s), r.Status(list), r.Del(list, s))
		}
	}
	refused := func(state string) {
		t.Helper()
		_, err := r.Add(list, asks)
		wantCode(t, state+": ADD of a pod that requests a network", err, types.ErrTryAgainLater, "agent")
		testkit.Must(t, r.Del(list, asks), r.GC(list))
	}
	plainPodsWork("no agent", plain, unknown)
	refused("no agent")

	c.StartAgents(0)
	plainPodsWork("the API server has no such Pod", static)
	late := chainedSandbox(r, "late", "picot.dev/networks: red")
	late.Conf.CapabilityArgs = nil
	c.Eventually("the agent to supply the annotation", func() error { // the plugin does not wait for a slow agent
		_, err := r.Add(list, late)
		testkit.Must(t, err)
		defer func() { testkit.Must(t, r.Del(list, late)) }()
		_, err = late.Try("ip", "link", "show", "net1")
		return err
	})

	resume := testkit.Pause(t, c.N1.PID())
	plainPodsWork("hung agent", plain, unknown)
	resume()

	c.Proxies.Cut()
	plainPodsWork("no API server", plain, unknown)
	testkit.Must(t, c.N1.Kill(), c.N1.Launch(testkit.Context(t)))
	plainPodsWork("starting agent", plain, unknown)
	c.Eventually("the new agent to answer", func() error { // Launch returns before the agent answers
		_, err := c.N1.Status(t.Context())
		return err
	})
	plainPodsWork("agent started without an API server", plain, unknown)
	refused("agent started without an API server")
}
