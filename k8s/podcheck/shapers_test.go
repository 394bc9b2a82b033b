// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"context"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/cni/cnitest"
)

func TestQdiscsAreReadBeforeTheFirstCheck(t *testing.T) {
	inRig(t, func(r *rig) {
		testkit.Must(r.T, r.Add(r.Request(cnitest.PodIn("shop", "web"), "red", "net1")))
		reads := 0
		r.o.Shapers = func(map[string]bool) (map[string]Shaper, error) {
			reads++
			return map[string]Shaper{}, nil
		}
		ctx, cancel := context.WithTimeout(r.T.Context(), checkPause/2)
		defer cancel()
		r.Run(ctx, r.server)
		if reads == 0 {
			r.T.Error("the limits of the qdiscs wait for the first check")
		}
	})
}
