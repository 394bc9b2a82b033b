// SPDX-License-Identifier: Apache-2.0

package supervise

import (
	"context"
	"sync"
	"time"

	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/retry"
)

const (
	// leaveWithin is how long the agent of a deleted pod waits for a successor. It leaves the agent 5 s of the pod's
	// grace period to stop.
	leaveWithin = 25 * time.Second
	// leaveInterval is the interval at which the hook checks whether the agent still has the node.
	leaveInterval = 100 * time.Millisecond
)

// AwaitSuccessor is the preStop hook of the agent's container. The kubelet signals the agent only after the hook, so
// the agent keeps forwarding until the pod that replaces this one has taken over.
//
// The hook cannot know whether a successor will come. The kubelet also runs it in an uninstall, in a graceful shutdown
// of the node, and after a failed liveness probe. So it waits for at most leaveWithin, and not at all for an agent that
// hangs or has been replaced. A sleep would delay every pod's end, and could not tell the successor that the pod is deleted.
//
// The hook also ends if the agent finds that the successor waits for this pod's room (k8s/successor). A missing
// successor proves nothing, and neither does a silent API server: a wrong guess would cost traffic, whereas frames still
// flow while the hook waits in vain.
func AwaitSuccessor(ctx context.Context, runDir string) error {
	return awaitSuccessor(ctx, control.Leaving(runDir),
		func(ctx context.Context) bool { return forwards(ctx, runDir) },
		func(ctx context.Context) bool { return control.SuccessorBlocked(ctx, runDir, leaveWithin) })
}

// forwards reports whether this container's agent has the node, and is live.
func forwards(ctx context.Context, runDir string) bool {
	ours, err := control.InOwnPIDNamespace(runDir)
	return err == nil && ours && ProbeAgent(ctx, runDir, "live") == nil
}

// awaitSuccessor keeps the marker set for as long as this container's agent forwards, and for at most leaveWithin. It
// ends earlier if the only call of blocked returns true.
func awaitSuccessor(ctx context.Context, leaving control.Marker, forwards, blocked func(context.Context) bool) error {
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithTimeout(ctx, leaveWithin)
	defer cancel()
	if !forwards(ctx) {
		return nil
	}
	// Without the marker, the successor would keep the settings that the deletion may be meant to change.
	unset, err := leaving.Set()
	if err != nil {
		return err
	}
	defer unset()
	asking.Go(func() {
		if blocked(ctx) {
			cancel()
		}
	})
	for retry.Sleep(ctx, leaveInterval) {
		if !forwards(ctx) {
			break
		}
	}
	return nil
}
