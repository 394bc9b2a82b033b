// SPDX-License-Identifier: Apache-2.0

package supervise

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/finding"
)

// Probe returns nil if the agent of this container passes the kubelet's probe of that kind: "live" or "ready".
func Probe(ctx context.Context, runDir, kind string) error {
	if idleMarker().IsSet() {
		return nil
	}
	return ProbeAgent(ctx, runDir, kind)
}

// ProbeAgent is [Probe] without the exception for an idle agent.
func ProbeAgent(ctx context.Context, runDir, kind string) error {
	ours, err := control.InOwnPIDNamespace(runDir)
	switch {
	case err != nil:
		return fmt.Errorf("find the agent: %w", err)
	case !ours && kind == "live":
		return nil
	case !ours:
		return errors.New("the agent of another pod has this node")
	}
	body, err := control.Get(ctx, runDir, "/"+kind+"z")
	var report finding.Report
	if json.Unmarshal(body, &report) == nil && !report.Findings.Ready() {
		// The kubelet puts this text into the pod's Event.
		return errors.New(strings.Join(report.Findings.Only(finding.Unready).Strings(), "; "))
	}
	return err
}
