// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"fmt"
	"os"

	"github.com/containernetworking/cni/pkg/skel"
)

// picot adds no diagnosis of its own to CHECK and STATUS, because a failure of either harms healthy pods. The agent
// reports a pod that lacks an interface instead.

// check implements the CNI command CHECK. CRI-O calls it for each pod after a restart, and forgets the pod's addresses
// if it fails. The kubelet then kills the pod.
func check(args *skel.CmdArgs) error { return diagnose(args, "CHECK") }

// status implements the CNI command STATUS. If it fails, containerd and CRI-O make the node NotReady, and Kubernetes
// evicts all its pods five minutes later.
func status(args *skel.CmdArgs) error { return diagnose(args, "STATUS") }

// diagnose passes a command to the cluster's own plugins. It fails only if one of them fails.
func diagnose(args *skel.CmdArgs, command string) error {
	c, err := parse(args)
	if err != nil || !c.mayWrap() {
		return nil //nolint:nilerr // ADD reports an invalid configuration
	}
	p, err := c.loadPrimary(false)
	if err != nil {
		fmt.Fprintf(os.Stderr, "picot: the cluster's CNI plugins get no %s: %v\n", command, err)
		return nil
	}
	return p.pass(command)
}
