// SPDX-License-Identifier: Apache-2.0

// Command picot-probe runs the kubelet's probes in picot's containers, and exits with 0 if the probe passes.
//
//	picot-probe live        this container's agent does not hang
//	picot-probe ready       this container's agent is ready, or stands by after an upgrade
//	picot-probe cni         the container runtime can run the CNI plugin
//	picot-probe controller  this container's replica of the controller is ready
//
// The kubelet starts it every few seconds, so it is a small program without Kubernetes' libraries.
// docs/decisions/upgrades.md explains why the probes do not use HTTP.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"picot.dev/picot/agent/supervise"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/cni/install"
)

const (
	// patience is how long a probe repeats a check that fails. It must be shorter than the probes' timeoutSeconds.
	patience   = 8 * time.Second
	retryEvery = 250 * time.Millisecond
	// controllerRunDir is the --run-dir of the controller's pods.
	controllerRunDir = "/dev/shm"
)

type check func(context.Context) error

func main() {
	checks := map[string]check{
		"live":       func(ctx context.Context) error { return supervise.Probe(ctx, control.DefaultRunDir, "live") },
		"ready":      func(ctx context.Context) error { return supervise.Probe(ctx, control.DefaultRunDir, "ready") },
		"cni":        checkInstaller,
		"controller": checkController,
	}
	if len(os.Args) != 2 || checks[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: picot-probe live|ready|cni|controller")
		os.Exit(2)
	}
	if err := await(context.Background(), checks[os.Args[1]]); err != nil {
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

func checkInstaller(context.Context) error {
	list, err := install.ReadReport(install.PodReport)
	if err != nil {
		return err
	}
	return unready(list)
}

func checkController(ctx context.Context) error {
	report, err := control.ControllerReport(ctx, controllerRunDir)
	if err != nil {
		return err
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
