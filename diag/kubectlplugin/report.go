// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/agent/trace"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// report is the state of a cluster, as printed by "kubectl picot status -o json". Scripts read the JSON, so
// fields must not be renamed or removed.
type report struct {
	Ready      bool              `json:"ready"` // true if the report lists no problems
	Nodes      []nodeReport      `json:"nodes"`
	Controller *controllerReport `json:"controller,omitempty"` // absent if the user may not read the controller's Lease
	Gateways   count             `json:"ovnGateways,omitzero"` // the nodes that have a pod of the OVN gateway
	Networks   count             `json:"networks"`
	Endpoints  count             `json:"networkEndpoints"`
	Findings   []reported        `json:"findings"`        // the most severe first
	Drops      []drop            `json:"dropsLastMinute"` // the frame drops of the last minute, with the highest counts first
	// Failed lists the nodes whose agent failed in the last hour. The pod's restart count misses most such failures.
	Failed []failedAgent `json:"failedLastHour,omitempty"`

	written period
}

type nodeReport struct {
	Node  string `json:"node"`
	Image string `json:"image,omitempty"`
	Error string `json:"error,omitempty"` // the reason why the node's agent does not answer
	Ready bool   `json:"ready"`
	status.Counts
}

type failedAgent struct {
	Node     string          `json:"node"`
	Restarts status.Restarts `json:"restarts"`
}

// count holds the total and the ready number of objects of one kind.
type count struct {
	All   int `json:"all"`
	Ready int `json:"ready"`
}

type drop struct {
	Node string `json:"node"`
	From string `json:"from"` // the sender or uplink of the dropped frames; for senders on other nodes also their targets
	trace.Drop
}

// facts holds the data from the API server and the agents from which "kubectl picot status" builds its
// report. A field is empty if the user may not read its objects.
type facts struct {
	answers         []answer // each node's status.Summary
	agentPods       []corev1.Pod
	gatewayPods     []corev1.Pod
	controllerPods  []corev1.Pod
	daemonSets      []appsv1.DaemonSet // read only if a node has the label for dedicated cores
	nodes           []corev1.Node
	pending         []corev1.Pod
	failures        map[string]string // maps a pod's UID to the error that prevented the creation of its sandbox
	networks        []v1alpha1.Network
	endpoints       []v1alpha1.NetworkEndpoint
	controller      finding.List // the findings of picot-controller
	names           finding.List // the finding about picot-names, if any
	nat             *natFacts    // nil if no Network has spec.nat
	controllerState *controllerReport
	warnings        warnings
	notCreated      finding.List // the findings about DaemonSets that cannot create pods
}

func readReport(ctx context.Context, o *options) (*report, error) {
	c, err := connectAny(ctx, o)
	if err != nil {
		return nil, err
	}
	c.warnings = c.readWarnings(ctx)
	f := &facts{agentPods: c.pods, gatewayPods: c.gateways, warnings: c.warnings}
	f.notCreated = slices.Concat(c.podsNotCreated(ctx, ordinarySet, c.pods), c.podsNotCreated(ctx, gatewayName, c.gateways))
	if len(c.agents) == 0 {
		return f.report(), nil
	}
	answers, written, err := c.summaries(ctx)
	if err != nil {
		return nil, err
	}
	f.answers = answers
	nodes, err := c.core.Nodes().List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil && !apierrors.IsForbidden(err) {
		return nil, fmt.Errorf("list Nodes: %w", err)
	}
	pods, err := c.core.Pods("").List(ctx, metav1.ListOptions{FieldSelector: "status.phase=Pending"})
	if err != nil && !apierrors.IsForbidden(err) {
		return nil, fmt.Errorf("list pending pods: %w", err)
	}
	if len(pods.Items) > 0 {
		f.failures = c.sandboxFailures(ctx, "")
	}
	networks, err := c.api.Networks().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list Networks: %w", err)
	}
	endpoints, err := c.api.Endpoints("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list NetworkEndpoints: %w", err)
	}
	if err := c.readController(ctx, f); err != nil {
		return nil, err
	}
	f.names, err = c.checkNames(ctx)
	if err != nil && !apierrors.IsForbidden(err) {
		return nil, err
	}
	f.nat, err = c.readNAT(ctx, networks.Items)
	if err != nil && !apierrors.IsForbidden(err) {
		return nil, err
	}
	if slices.ContainsFunc(nodes.Items, func(n corev1.Node) bool { return hasDedicatedLabel(&n) }) {
		f.daemonSets, err = c.daemonSets(ctx)
		if err != nil && !apierrors.IsForbidden(err) {
			return nil, err
		}
	}
	f.nodes = nodes.Items
	f.pending = pods.Items
	f.networks = networks.Items
	f.endpoints = endpoints.Items
	r := f.report()
	r.written = written
	return r, nil
}

func (f *facts) report() *report {
	r := &report{Nodes: []nodeReport{}, Controller: f.controllerState, Drops: []drop{}}
	owners := map[string]string{}
	for _, e := range f.endpoints {
		owners[e.Namespace+"/"+e.Name] = ownerOf(&e)
	}
	var all collected
	explained := map[string]bool{} // the nodes whose findings name the fault of their OVN gateway
	for _, a := range f.answers {
		var s status.Summary
		if err := a.decode(&s); err != nil {
			silent := f.silentAgent(a.agent, err)
			all.add("", silent)
			explained[a.node] = silent.Code == finding.NodeNotReady
			r.Nodes = append(r.Nodes, nodeReport{Node: a.node, Image: a.image, Error: silent.Cause})
			continue
		}
		all.add(a.node, s.Findings...)
		explained[a.node] = slices.ContainsFunc(s.Findings, isGatewayFault)
		r.addAgent(a.agent, &s, owners)
	}
	all.add("controller", f.ownOfController()...)
	unserved := f.nodesWithoutAgent()
	for _, x := range unserved.AtLeast(finding.Problem) {
		r.Nodes = append(r.Nodes, nodeReport{Node: x.Object.Name, Error: "no agent"})
	}
	all.add("", slices.Concat(unserved, f.rollout(), f.loweredRequests(), f.versions(), f.waitingPods(), f.notCreated, f.names)...)
	all.add("", f.checkGateways(&r.Gateways, explained)...)
	f.countObjects(r, &all)
	all.add("", f.checkNAT()...)
	r.Findings = all.sorted()
	r.Ready = !slices.ContainsFunc(r.Findings, func(x reported) bool { return x.Severity.AtLeast(finding.Problem) })
	slices.SortStableFunc(r.Drops, func(a, b drop) int { return cmp.Compare(b.Frames, a.Frames) })
	return r
}

// addAgent adds a node, its restarts and its drops to the report. owners maps each endpoint to a description of its pod.
func (r *report) addAgent(a agent, s *status.Summary, owners map[string]string) {
	r.Nodes = append(r.Nodes, nodeReport{Node: a.node, Image: a.image, Ready: s.Ready, Counts: s.Counts})
	if time.Since(s.Restarts.LastFailure) < time.Hour {
		r.Failed = append(r.Failed, failedAgent{a.node, s.Restarts})
	}
	for _, c := range s.Drops {
		for _, d := range trace.Drops(c) {
			from := c.Origin(d.Reason)
			if c.Endpoint != "" {
				from = cmp.Or(owners[c.Endpoint], "NetworkEndpoint "+c.Endpoint)
			}
			r.Drops = append(r.Drops, drop{a.node, from, d})
		}
	}
}
