// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"slices"
	"strings"
	"testing"
)

// Without the controller the pods of existing Networks start, and the status names the remedy. Its replicas then
// run on different nodes. When the active one's node loses power, the other takes over and finds that node dead.
func TestControllerIsDownAndItsNodeDies(t *testing.T) {
	c := start(t)
	c.install(t)
	c.scale(t, 2, 0)
	const k, replicas = "kubectl -n picot-system ", " pods -l app.kubernetes.io/name=picot-controller "
	c.run(t, k+"scale deployment/picot-controller --replicas=0; "+k+"wait --for=delete"+replicas+"--timeout=2m")
	c.await(t, "(kubectl picot status || true) | grep 'no replica of the controller is active'")
	c.scale(t, 4, 0)
	c.checkPeers(t, 4)
	c.run(t, k+"scale deployment/picot-controller --replicas=2; "+k+"rollout status deployment/picot-controller --timeout=3m; kubectl picot status --wait 2m")
	on := strings.Fields(c.run(t, k+"get"+replicas+"-o jsonpath={..spec.nodeName}"))
	if len(slices.Compact(slices.Clone(on))) != 2 {
		t.Fatalf("the replicas run on %q, want two nodes", on)
	}

	active, _, _ := strings.Cut(c.run(t, k+"get lease picot-reclaimer -o jsonpath={.spec.holderIdentity}"), "/")
	c.run(t, "test/lab/cluster/cluster off "+active)
	defer c.run(t, "test/lab/cluster/cluster on "+active+"; kubectl picot status --wait 4m")
	c.run(t, "kubectl wait --for=condition=Alive=false srv6node/"+active+" --timeout=3m")
}
