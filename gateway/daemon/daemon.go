// SPDX-License-Identifier: Apache-2.0

// Package daemon is the process "picot-gateway". It runs a [gateway.Controller], passes the
// cluster's Nodes to it, and serves its status on a control socket and its metrics over TCP.
//
// The OVN gateway shares nothing with the agent but the parent of its run directory, so a crash of
// one process does not affect the other. Only one OVN gateway works on a node at a time: during a
// rollout the new process waits until the old process ends. Flows and bindings stay in between.
// The last process to end makes the bridges flood again.
//
// Inside the agent, a panic in libovsdb would close every port of the node. The gateway uses neither k8s/source nor a
// Lease, so it does not notice a restore of etcd, and needs a restart after one that lowers the revision.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"

	"k8s.io/client-go/dynamic"

	"picot.dev/picot/gateway"
	"picot.dev/picot/gateway/openflow"
	"picot.dev/picot/gateway/ovnkube"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/finding/publish"
	"picot.dev/picot/k8s/client"
)

// Config holds the settings of the process. Exactly one of Manifests, Kubeconfig and InCluster
// selects the source of the cluster's Nodes.
type Config struct {
	gateway.Config
	Manifests   string // a directory with manifests of Nodes and UplinkStates
	Kubeconfig  string
	InCluster   bool   // if true, Nodes are read from the API server of the cluster that this pod runs in
	RunDir      string // the agent's run directory; the OVN gateway uses only its subdirectory "gateway"
	MetricsAddr string // the HOST:PORT on which to serve metrics; empty means no metrics
	// ProbeDir, if set, gets a second socket that reports only the health of this process. In a rollout the socket
	// in RunDir still belongs to the old process.
	ProbeDir string
}

// Validate returns an error for each invalid setting, and names the setting's flag in it.
func (c *Config) Validate() error {
	errs := []error{c.Config.Validate()}
	sources := 0
	for _, given := range []bool{c.Manifests != "", c.Kubeconfig != "", c.InCluster} {
		if given {
			sources++
		}
	}
	if sources != 1 {
		errs = append(errs, fmt.Errorf("%w: --manifests, --kubeconfig, --in-cluster: %d given: set exactly one", gateway.ErrConfig, sources))
	}
	if _, _, err := net.SplitHostPort(c.MetricsAddr); err != nil && c.MetricsAddr != "" {
		errs = append(errs, fmt.Errorf("%w: --metrics-addr: %w", gateway.ErrConfig, err))
	}
	return errors.Join(errs...)
}

// daemon is the state that the HTTP handlers share with the goroutine that watches the cluster's Nodes.
type daemon struct {
	config     Config
	controller *gateway.Controller
	source     atomic.Pointer[ovnkube.Update]  // the latest Kubernetes objects from the API server or manifests; never nil
	standby    atomic.Pointer[gateway.Standby] // set while this process waits for the old one to end
}

// Run runs the OVN gateway until ctx ends, and then returns nil. If another OVN gateway has the same run
// directory, Run first waits for that process to end. Before it returns, Run calls [gateway.Controller.Release],
// unless another OVN gateway is running or waiting.
func Run(ctx context.Context, c Config) error {
	if err := c.Validate(); err != nil {
		return err
	}
	controller, err := gateway.New(c.Config)
	if err != nil {
		return err
	}
	d := &daemon{config: c, controller: controller}
	d.update(ovnkube.Update{})
	watch, err := d.newSource()
	if err != nil {
		return err
	}
	present, err := announce(c.RunDir)
	if err != nil {
		return err
	}
	defer leave(ctx, c, controller, present)
	if c.ProbeDir != "" {
		stopProbe, err := serveSocket(c.ProbeDir, http.HandlerFunc(d.serveHealth))
		if err != nil {
			return err
		}
		defer stopProbe()
	}
	var group sync.WaitGroup
	defer group.Wait()
	watchCtx, stopWatch := context.WithCancel(ctx)
	defer stopWatch()
	startWatch := sync.OnceFunc(func() { group.Go(func() { watch(watchCtx) }) })
	if c.Manifests != "" { // a process that cannot read them must not replace a working one
		startWatch()
	}
	lock, err := d.waitForLock(ctx)
	if lock == nil {
		return err
	}
	defer lock.Close()
	stop, err := d.serve(ctx)
	if err != nil {
		return err
	}
	defer stop()
	c.Log.Info("OVN gateway started", "node", c.Node, "suppress_flooding", c.DisableUDNARPNDPFlood)
	startWatch()
	publisher := publish.New(publish.Options{Log: c.Log, Starting: []finding.Code{finding.GatewayStarting}})
	group.Go(func() { publisher.Run(ctx, d.findings) })
	controller.Run(ctx)
	group.Wait()
	return nil
}

// newSource returns a function that watches the cluster's Nodes and passes them to the controller. The
// function reads either the manifests or the API server, and runs until its context ends.
func (d *daemon) newSource() (func(context.Context), error) {
	if d.config.Manifests != "" {
		return func(ctx context.Context) { ovnkube.WatchDir(ctx, d.config.Manifests, d.update) }, nil
	}
	config, err := client.Config(d.config.Kubeconfig)
	if err != nil {
		return nil, err
	}
	connection, err := client.HTTPClient(config)
	if err != nil {
		return nil, fmt.Errorf("create the API client: %w", err)
	}
	api, err := dynamic.NewForConfigAndClient(config, connection)
	if err != nil {
		return nil, fmt.Errorf("create the API client: %w", err)
	}
	return func(ctx context.Context) { ovnkube.WatchAPI(ctx, api, d.config.Log, d.update) }, nil
}

func (d *daemon) update(u ovnkube.Update) {
	d.source.Store(&u)
	d.controller.SetInputs(u.Inputs)
}

// findings returns the faults of the controller and of its inputs.
func (d *daemon) findings() finding.List {
	standby := d.standby.Load()
	switch {
	case standby == nil:
		return d.controller.Findings(d.sourceFindings()...)
	case d.config.Manifests == "": // the API server is not watched yet
		return standby.Findings()
	}
	return append(standby.Findings(), d.sourceFindings().Only(finding.Unready)...)
}

func (d *daemon) sourceFindings() finding.List {
	source := d.source.Load()
	if d.config.Role == openflow.DPUHost { // it does not need the Nodes
		return source.Findings.Only(finding.Problem)
	}
	if !source.Synced && source.Findings.Ready() {
		return d.controller.AwaitingInputs()
	}
	return source.Findings
}
