// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/cni/server"
	"picot.dev/picot/k8s/ipam"
)

// rig is a simulated node with a real CNI server. A test runs each check itself.
type rig struct {
	*checker
	*cnitest.Node
}

func inRig(t *testing.T, test func(*rig)) {
	apisim.Test(t, func(t *testing.T) {
		n := cnitest.NewNode(t)
		checks := New(Options{
			Client: n.Client, Source: n.Source, Records: n.Records, Node: "node", Events: n.Events, Log: n.Log,
			Installer: func() Installation { return Installation{} },
		})
		s := server.New(server.Options{
			Client: n.Client, Source: n.Source, Records: n.Records, Node: "node", Events: n.Events, Log: n.Log, Exists: n.Exists,
			Reporter: checks, Allocator: ipam.New(n.Client, "node").WithCache(n.Source), DeviceLocks: cniapi.DeviceLocksIn(t.TempDir()),
		})
		c := checks.newChecker(s)
		c.pods = client.NewInformer(n.Client.Core().Pods(""), client.InformerOptions[*corev1.Pod]{Trim: stripPod})
		go c.pods.Run(t.Context())
		n.Start(s.Handle)
		test(&rig{c, n})
	})
}
