// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/finding/publish"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/cni/install"
)

// This file collects the findings of the agent's parts, and passes them to those who print them:
//
//	loopFindings ───────┬─ findings ─┬─── readiness
//	concurrentFindings ─┘            └─┬─ status, metrics, log, Events
//	otherPrograms ─────────────────────┘

// alive records that the event loop is making progress. The loop calls it between steps, so that a slow apply
// does not count as hung.
func (a *Agent) alive() {
	a.steps.Add(1)
	a.pulse.Beat()
}

// watchWorkers adds a liveness check for each worker. Call it after the workers have started.
func (a *Agent) watchWorkers() {
	a.pulse.Workers = a.engine.Beats
	for i := range a.engine.Beats() {
		a.watchdog.Watch(fmt.Sprintf("worker %d", i), func() uint64 { return a.engine.Beats()[i] })
	}
}

// reportHealth passes the event loop's findings to the other goroutines, so that probes are answered even if
// the loop hangs. The loop calls it whenever its findings may have changed.
func (a *Agent) reportHealth() {
	a.reported.Set(a.loopFindings()...)
	all := a.findings()
	a.ready = all.Ready()
	known := a.node.KnownNodes()
	if known > a.knownNodes && !all.WithCode(finding.SRv6NodeMissing).Ready() {
		a.createdFirst.Add(1)
	}
	a.knownNodes = known
	if a.kube != nil {
		a.kube.node.SetStarted(a.ready && len(all.WithCode(finding.NodeStarting)) == 0)
	}
}

// loopFindings returns the findings about the state that the event loop owns. Only the loop may call it.
func (a *Agent) loopFindings() finding.List {
	self := finding.Node(a.config.NodeName)
	all := slices.Concat(a.sourceFindings, a.starting(self), a.held.findings(self), a.pinFindings, a.checkpoint.Findings(), a.manifests.findings())
	if a.applies == 0 {
		return all
	}
	return explainMissingNodes(slices.Concat(all, a.trial.findings(self), a.workerFindings(), a.node.Findings().Sorted()))
}

// explainMissingNodes removes SRv6NodeMissing for each SRv6Node that exists, but that the source has rejected. The
// source's finding names the cause, and takes the severity.
func explainMissingNodes(list finding.List) finding.List {
	for _, missing := range list.WithCode(finding.SRv6NodeMissing) {
		if i := slices.IndexFunc(list, func(f finding.Finding) bool { return f.Object == missing.Object && f.Code.Rejected() }); i >= 0 {
			list[i].Severity = missing.Severity
			list = slices.DeleteFunc(list, func(f finding.Finding) bool { return f == missing })
		}
	}
	return list
}

// starting keeps the agent unready until it has listed and applied all devices and objects. It returns nothing
// if the source of the objects already reports why they are missing.
func (a *Agent) starting(self model.Ref) finding.List {
	f := finding.Finding{Code: finding.Starting, Object: self, Severity: finding.Unready, Remedy: "wait; if this lasts, read the agent's log"}
	switch {
	case !a.sourceFindings.Ready():
		return nil
	case !a.linksSynced:
		f.Cause = "the agent has not listed the node's devices yet"
	case !a.desiredSynced:
		f.Cause = "the agent has not read all objects yet"
	case a.applies == 0:
		f.Cause = "the agent has not applied the objects yet"
	case a.node.Handshaking():
		f.Cause = "the agent waits for its first handshakes with the other nodes"
	default:
		return nil
	}
	return finding.List{f}
}

// concurrentFindings returns the findings of the parts that run beside the event loop. Any goroutine may call it.
func (a *Agent) concurrentFindings() finding.List {
	all := slices.Concat(a.hung(), a.config.guard.Findings(a.config.NodeName), a.config.placement.Findings, a.podReport().Findings, a.learner.Findings())
	if a.kube != nil {
		all = append(all, client.RefusalFindings(a.kube.api.Refusals(), finding.Node(a.config.NodeName), a.kube.namespace)...)
	}
	return all
}

func (a *Agent) hung() finding.List { return a.watchdog.Findings(a.config.NodeName) }

// findings returns all findings of this process. Any goroutine may call it.
func (a *Agent) findings() finding.List {
	return slices.Concat(a.reported.Get(), a.concurrentFindings())
}

// installerReport returns the report of install-cni, which runs in another container of the agent's pod.
func (c *Config) installerReport() install.Report {
	if !c.InCluster {
		return install.Report{}
	}
	report, _ := install.ReadReport(install.PodReport) // without a report, that container's own probe fails
	return report
}

// otherPrograms returns the findings of install-cni and the OVN gateway, which never make the agent unready.
// gatewayReady is nil if the node has no OVN gateway.
func (a *Agent) otherPrograms(ctx context.Context) (all finding.List, gatewayReady *bool) {
	all = a.config.installerReport().Findings
	if g := control.ReadGatewayHealth(ctx, a.config.RunDir, a.config.NodeName); g != nil {
		all, gatewayReady = append(all, g.Findings...), &g.Ready
	}
	return all.Capped(), gatewayReady
}

// publishFindings logs the node's findings and records their Events, until ctx ends.
func (a *Agent) publishFindings(ctx context.Context) {
	brief := []finding.Code{finding.Starting, finding.GatewayStarting, finding.TakeoverUnconfirmed}
	o := publish.Options{Log: a.log, Starting: brief}
	if a.kube != nil {
		o.Event = a.recordEvent
		o.NoEvent = a.kube.noEvent
	}
	began := time.Now()
	var seen uint64
	publish.New(o).Run(ctx, func() finding.List {
		// In a large cluster the controller needs minutes for all SRv6Nodes. This node's start waits for its turn.
		count := a.createdFirst.Load()
		if count != seen {
			seen = count
			began = time.Now()
		}
		others, _ := a.otherPrograms(ctx)
		return slices.DeleteFunc(append(a.findings(), others...), func(f finding.Finding) bool {
			return f.Code == finding.NodeStarting || (a.kube != nil && time.Since(began) < finding.StartWithin && commonAtStart(f))
		})
	})
}

// commonAtStart reports whether a finding is usual while many agents and the controller start with little CPU time.
func commonAtStart(f finding.Finding) bool {
	return f.Code.Partial() || slices.Contains([]finding.Code{finding.Starting, finding.SRv6NodeMissing, finding.NodeSilent, finding.PathOneWay}, f.Code)
}

// health registers the handlers of the health probes. They answer without the event loop.
//
//	/livez            503 if the event loop or a worker hangs
//	/readyz /healthz  503 if the agent is not ready
func (a *Agent) health(mux *http.ServeMux, answer func(read func() finding.List) http.HandlerFunc) {
	mux.Handle("GET /livez", answer(a.hung))
	mux.Handle("GET /readyz", answer(a.findings))
	mux.Handle("GET /healthz", answer(a.findings))
}
