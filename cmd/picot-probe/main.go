// SPDX-License-Identifier: Apache-2.0

// Command picot-probe runs the kubelet's probes in picot's containers, and exits with 0 if the probe passes.
//
//	picot-probe live        this container's agent does not hang
//	picot-probe ready       this container's agent is ready (at first for 10 s), or is idle after an upgrade
//	picot-probe cni         the container runtime can run the CNI plugin
//	picot-probe controller  this container's replica of the controller is ready
//	picot-probe gateway     this container's OVN gateway is ready, or can take over from the old one
//	picot-probe stop        no probe, but the agent's preStop hook: waits while another agent may still take over
//
// The kubelet starts it every few seconds, so it is a small program without Kubernetes' libraries.
//
// An HTTP probe would be cheaper. But in a rollout two agents share the node's addresses, and the kubelet's request
// does not name its pod. This program asks over a Unix socket, or reads a file of its own pod. Each such probe starts
// runc, which is expensive, so the probes have long periods.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"picot.dev/picot/agent/lifecycle/supervise"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/cni/install"
)

const (
	// patience is how long a probe repeats a check that fails, so that a new pod can become ready without waiting for
	// the next period. It must be shorter than the probes' timeoutSeconds.
	patience   = 8 * time.Second
	retryEvery = 250 * time.Millisecond
	// trial is how long a new pod's agent must be ready before the pod is. Until then a rollout keeps the old pod,
	// whose agent can start again.
	//
	// minReadySeconds would miss a crash between two probes. That field can also stop a rollout: the DaemonSet
	// controller keeps one timer for all pods, and does not set it again while the old pods are ready. If the last two
	// new pods become ready close together, one old pod is never removed.
	trial = 10 * time.Second
)

type check func(context.Context) error

func main() {
	checks := map[string]check{
		"live":       func(ctx context.Context) error { return supervise.Probe(ctx, control.DefaultRunDir, "live") },
		"ready":      func(ctx context.Context) error { return supervise.Probe(ctx, control.DefaultRunDir, "ready") },
		"cni":        checkInstaller,
		"controller": checkController,
		"gateway":    checkGateway,
	}
	ctx := context.Background()
	kind := strings.Join(os.Args[1:], " ")
	var err error
	switch {
	case kind == "stop":
		err = supervise.AwaitSuccessor(ctx, control.DefaultRunDir)
	case checks[kind] != nil:
		err = await(ctx, checks[kind])
	default:
		fmt.Fprintln(os.Stderr, "usage: picot-probe live|ready|cni|controller|gateway|stop")
		os.Exit(2)
	}
	if err == nil && kind == "ready" {
		err = confirmOnce(ctx, checkForwards, filepath.Join(os.TempDir(), "picot-was-ready"))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err) // the kubelet puts this text into the pod's Event
		os.Exit(1)
	}
}

// await repeats a check until it passes, and returns its last error after the time patience. So a start or a
// takeover causes no warning Event, and the pod becomes ready without waiting for the next probe.
func await(ctx context.Context, c check) error {
	end := time.Now().Add(patience)
	for {
		err := c(ctx)
		if err == nil || !time.Now().Before(end) || !retry.Sleep(ctx, retryEvery) {
			return err
		}
	}
}

// confirmOnce repeats a check for the time trial, and returns its first error: a crashed agent is restarted at once,
// so a check at the end would miss the crash. It then creates the file marker, and returns nil if that file exists.
func confirmOnce(ctx context.Context, c check, marker string) error {
	if _, err := os.Stat(marker); err == nil {
		return nil
	}
	for end := time.Now().Add(trial); time.Now().Before(end); {
		if !retry.Sleep(ctx, retryEvery) {
			return ctx.Err()
		}
		if err := c(ctx); err != nil {
			return fmt.Errorf("the agent did not stay ready for %v: %w", trial, err)
		}
	}
	_ = os.WriteFile(marker, nil, 0o600) // on a full disk the next probe only takes longer
	return nil
}

// checkForwards does not accept an idle agent. In a new pod, that one has lost the node to the old agent.
func checkForwards(ctx context.Context) error {
	return supervise.ProbeAgent(ctx, control.DefaultRunDir, "ready")
}

func checkInstaller(context.Context) error {
	report, err := install.ReadReport(install.PodReport)
	if err != nil {
		return err
	}
	return unready(report.Findings)
}

func checkController(ctx context.Context) error {
	report, err := control.ControllerReport(ctx, control.PodRunDir)
	if err != nil {
		return err
	}
	return unready(report.Findings)
}

func checkGateway(ctx context.Context) error {
	report := control.ReadGatewayHealth(ctx, control.PodRunDir, os.Getenv("NODE_NAME"))
	if report == nil {
		return control.ErrNoGateway
	}
	return unready(report.Findings)
}

// unready returns the findings that make a program unready as an error, or nil if there are none.
func unready(list finding.List) error {
	if list.Ready() {
		return nil
	}
	return errors.New(strings.Join(list.Only(finding.Unready).Strings(), "; "))
}
