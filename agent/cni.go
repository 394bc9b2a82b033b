// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/netdev"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/records"
	cniserver "picot.dev/picot/k8s/cni/server"
	"picot.dev/picot/k8s/ipam"
	"picot.dev/picot/k8s/podcheck"
)

// newCNI creates the server that answers the CNI plugin's requests, and the checks of the node's pods.
func newCNI(c *Config, k *kube) (*cniserver.Server, *podcheck.Checker) {
	historyFile := ""
	if c.StateDir != "" {
		historyFile = podcheck.HistoryPath(c.StateDir, c.NodeName)
	}
	recorded := records.New(records.Dir(c.RunDir), k.source, c.Log)
	pods := podcheck.New(podcheck.Options{
		Client: k.api, Source: k.source, Records: recorded, Node: c.NodeName, Events: k.events, Log: c.Log, Guard: c.guard,
		Shapers: readShapers, HistoryFile: historyFile,
		Installer: func() podcheck.Installation { return podcheck.Installation(c.installerReport()) },
	})
	return cniserver.New(cniserver.Options{
		Client: k.api, Source: k.source, Node: c.NodeName, Log: c.Log,
		Exists: deviceExists, Alias: deviceAlias, Usable: func(name string) error { return deviceUsable(name, c.Uplinks) },
		DeviceLocks: cniapi.DeviceLocksIn(c.RunDir), Allocator: ipam.New(k.api, c.NodeName).WithCache(k.source).WithJournal(k.journal.Releasing),
		Records: recorded, Reporter: pods, Events: k.events, MaxPorts: c.MaxPorts,
		Findings: func() finding.List { return k.loopFindings.Get() },
	}), pods
}

// podReport returns the findings about the node's pods and its startup taint. Any goroutine may call it.
func (a *Agent) podReport() podcheck.Report {
	if a.kube == nil || a.kube.cni == nil {
		return podcheck.Report{}
	}
	report := a.kube.pods.Report()
	report.Findings = slices.Concat(report.Findings, a.kube.cni.TaintFindings())
	return report
}

// podUnready reports whether the pod of a local endpoint is known not to be ready.
func (a *Agent) podUnready(e model.EndpointKey) bool {
	return a.kube != nil && a.kube.pods != nil && a.kube.pods.Unready(e)
}

// startUntainting starts a goroutine that removes the Node's startup taint when the agent and install-cni are
// ready. It does nothing without --remove-startup-taint.
func (a *Agent) startUntainting(ctx context.Context) (stop func(), err error) {
	var group sync.WaitGroup
	if a.config.RemoveStartupTaint {
		ready := func() bool { return a.findings().Ready() && a.config.installerReport().Findings.Ready() }
		group.Go(func() { a.kube.cni.RemoveTaint(ctx, ready) })
	}
	return group.Wait, nil
}

func (a *Agent) handleCNI(mux *http.ServeMux) {
	switch {
	case a.kube == nil:
		cniserver.HandleNone(mux, "the agent reads manifests, and the CNI plugin needs an API server: start the agent with --kubeconfig or --in-cluster")
	case a.kube.cni == nil:
		cniserver.HandleNone(mux, "the agent was started with --cni=false: start it without the flag")
	default:
		a.kube.cni.Handle(mux)
	}
}

func deviceExists(name string) (bool, error) {
	// The agent asks this for every pod every few seconds, and finding the device's sysctls costs much less than
	// a netlink request.
	if _, err := os.Stat("/proc/sys/net/ipv4/conf/" + name); err == nil {
		return true, nil
	}
	_, err := netdev.LinkByName(name)
	if errors.Is(err, unix.ENODEV) {
		return false, nil
	}
	return err == nil, err
}

// deviceAlias returns the alias of the named device. It returns "" if the device does not exist or name is
// only an alternative name, because the agent identifies ports by their primary name.
func deviceAlias(name string) (string, error) {
	l, err := netdev.LinkByName(name)
	if err != nil && !errors.Is(err, unix.ENODEV) {
		return "", fmt.Errorf("look up device %s: %w", name, err)
	}
	if err != nil || l.Attrs().Name != name {
		return "", nil
	}
	return l.Attrs().Alias, nil
}

// deviceUsable returns an error if the node itself uses the named device, so that a CNI ADD for that device
// fails immediately. The manager of ports repeats this check before it makes the device a port.
func deviceUsable(name string, uplinks []string) error {
	if slices.Contains(uplinks, name) {
		return device.RefuseWorkload("it is an uplink of this agent")
	}
	all, err := device.Links()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(all, func(l linkmon.Link) bool { return l.Name == name })
	if i < 0 {
		return nil // a missing device is no error here, because the manager of ports reports it later
	}
	if err := device.CheckStack(all[i], slices.Values(all)); err != nil {
		return err
	}
	return device.Netlink{}.CheckWorkload(all[i].Index)
}
