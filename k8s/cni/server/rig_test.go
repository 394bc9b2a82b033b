// SPDX-License-Identifier: Apache-2.0

package server

import (
	"testing"

	"picot.dev/picot/k8s/apisim"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/ipam"
	"picot.dev/picot/k8s/podcheck"
	"picot.dev/picot/k8s/source"
)

// rig is a simulated node with its Server.
type rig struct {
	*Server
	*cnitest.Node
}

func inRig(t *testing.T, test func(*rig), edits ...func(*source.Options)) {
	apisim.Test(t, func(t *testing.T) {
		n := cnitest.NewNode(t, edits...)
		s := New(Options{
			Client: n.Client, Source: n.Source, Records: n.Records, Node: "node", Events: n.Events, Log: n.Log, Exists: n.Exists,
			Reporter:    podcheck.New(podcheck.Options{Source: n.Source, Records: n.Records}),
			Allocator:   ipam.New(n.Client, "node").WithCache(n.Source),
			DeviceLocks: cniapi.DeviceLocksIn(t.TempDir()),
			Alias:       func(string) (string, error) { return offerPrefix + "shop, banking", nil },
			Usable:      func(string) error { return nil },
		})
		n.Start(s.Handle)
		test(&rig{s, n})
	})
}
