// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"fmt"
	"os"
	"time"

	cniapi "picot.dev/picot/k8s/cni/api"
)

// lookupTimeout is the time limit for a request that the agent answers at once, and for any request about a pod
// that may not use picot. It is short, so that a stuck agent hardly delays other pods.
const lookupTimeout = 3 * time.Second

// chained reports whether picot runs behind the cluster's own CNI plugin, where it is called for every pod.
func (c *config) chained() bool { return c.Network == "" && !c.existing() }

// asksForNetworks reports whether the pod's annotation lists picot networks. If the runtime passes no
// annotations and the agent does not answer, it returns false. The pod then starts without its networks, and
// the agent reports that later.
func (c *call) asksForNetworks() (asks bool) {
	if c.RuntimeConfig.Annotations != nil {
		return cniapi.AsksForNetworks(c.RuntimeConfig.Annotations)
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	if err := c.ask(ctx, cniapi.PathAsks, &cniapi.Request{}, &asks); err != nil {
		fmt.Fprintln(os.Stderr, "picot: cannot read the pod's annotations, assuming that it does not use picot:", err)
	}
	return asks
}
