// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/agent/trace"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// report is the state of a cluster, as printed by "kubectl picot status -o json". Scripts read the JSON, so
// fields must not be renamed or removed.
type report struct {
	Ready     bool         `json:"ready"` // true if the report lists no problems
	Nodes     []nodeReport `json:"nodes"`
	Networks  count        `json:"networks"`
	Endpoints count        `json:"networkEndpoints"`
	Problems  []remark     `json:"problems"`
	Notes     []remark     `json:"notes"`           // findings that do not count as problems, because they may be intended or be a tenant's fault
	Drops     []drop       `json:"dropsLastMinute"` // the frame drops of the last minute, with the highest counts first
}

type nodeReport struct {
	Node         string `json:"node"`
	Image        string `json:"image,omitempty"`
	Error        string `json:"error,omitempty"` // the reason why the node's agent does not answer
	Ready        bool   `json:"ready"`
	Ports        int    `json:"ports"`
	Peers        int    `json:"peers"`
	PeersReached int    `json:"peersReached"`
	// Transports counts the other nodes by the transport that the agent uses for them: "native" or "udp".
	Transports        map[string]int `json:"transports,omitempty"`
	DroppedLastMinute uint64         `json:"droppedLastMinute"`
}

// count holds the total and the ready number of objects of one kind.
type count struct {
	All   int `json:"all"`
	Ready int `json:"ready"`
}

type remark struct {
	Node    string `json:"node,omitempty"`
	Message string `json:"message"`
}

type drop struct {
	Node string `json:"node"`
	From string `json:"from"` // the pod, NetworkEndpoint or uplink that the dropped frames came from
	trace.Drop
}

// facts holds the data from the API server and the agents from which "kubectl picot status" builds its
// report. A field is empty if the user may not read its objects.
type facts struct {
	answers   []answer // each node's output of "picot show status"
	agentPods []corev1.Pod
	lastLog   map[string]string // maps the name of each agent pod that is not ready to its last log line
	nodes     []corev1.Node
	pending   []corev1.Pod
	failures  map[string]string // maps a pod's UID to the error that prevented the creation of its sandbox
	networks  []v1alpha1.Network
	endpoints []v1alpha1.NetworkEndpoint
}

func readReport(ctx context.Context, o *options) (*report, error) {
	c, err := connect(ctx, o)
	if err != nil {
		return nil, err
	}
	f := &facts{answers: c.everywhere(ctx, "show", "status", "-o", "json"), agentPods: c.pods, lastLog: c.lastLogs(ctx)}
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
	f.nodes, f.pending, f.networks, f.endpoints = nodes.Items, pods.Items, networks.Items, endpoints.Items
	return f.report(), nil
}

func (f *facts) report() *report {
	r := &report{Problems: []remark{}, Notes: []remark{}, Drops: []drop{}}
	owners := map[string]string{}
	for _, e := range f.endpoints {
		owners[e.Namespace+"/"+e.Name] = ownerOf(&e)
	}
	for _, a := range f.answers {
		f.addAgent(r, a, owners)
	}
	f.addNodesWithoutAgent(r)
	f.addRollout(r)
	for _, p := range f.pending {
		if text := waitingPod(&p, f.failures[string(p.UID)]); text != "" {
			r.problem("", text)
		}
	}
	for _, x := range f.networks {
		r.object(&r.Networks, v1alpha1.KindNetwork+" "+x.Name, x.Status.Conditions)
		if c := meta.FindStatusCondition(x.Status.Conditions, v1alpha1.ConditionMTUTooLarge); c != nil {
			r.note("", v1alpha1.KindNetwork+" "+x.Name+": "+c.Message)
		}
	}
	for _, x := range f.endpoints {
		if x.Spec.ReservedFor == "" { // a reservation has no node that could make it ready
			r.object(&r.Endpoints, v1alpha1.KindNetworkEndpoint+" "+x.Namespace+"/"+x.Name, x.Status.Conditions)
		}
	}
	slices.SortStableFunc(r.Drops, func(a, b drop) int { return cmp.Compare(b.Frames, a.Frames) })
	r.Ready = len(r.Problems) == 0
	return r
}

func (r *report) problem(node, text string) { r.Problems = append(r.Problems, remark{node, text}) }
func (r *report) note(node, text string)    { r.Notes = append(r.Notes, remark{node, text}) }

// addAgent adds a node and its agent's findings to the report. owners maps each endpoint to a description of
// its pod.
func (f *facts) addAgent(r *report, a answer, owners map[string]string) {
	var s status.Status
	err := a.decode(&s)
	n := nodeReport{Node: a.node, Image: a.image, Ready: s.Ready, Ports: len(s.Ports), Peers: len(s.Nodes), DroppedLastMinute: s.DroppedLastMinute}
	if err != nil {
		n.Error = f.withLog(err.Error(), a.pod)
		if i := slices.IndexFunc(f.nodes, func(x corev1.Node) bool { return x.Name == a.node }); i >= 0 && notReady(&f.nodes[i]) {
			n.Error = "the Node is not Ready: " + n.Error
		}
		r.problem(a.node, n.Error)
	} else if !s.Ready && len(s.Findings.Only(finding.Unready)) == 0 {
		r.problem(a.node, "the agent is not ready")
	}
	r.addPeers(&n, s.Nodes)
	r.Nodes = append(r.Nodes, n)
	for _, text := range s.Findings.AtLeast(finding.Problem).Strings() {
		r.problem(a.node, text)
	}
	name := func(endpoint string) string { return cmp.Or(owners[endpoint], "NetworkEndpoint "+endpoint) }
	for _, p := range s.Ports {
		if !p.Up && p.Error == "" {
			r.note(a.node, fmt.Sprintf("port %s of %s is down: check that the pod or VM runs, and that its interface is up", p.Device, name(p.Endpoint)))
		}
	}
	for _, c := range s.LastMinute {
		from := "uplink " + c.Device
		if c.Endpoint != "" {
			from = name(c.Endpoint)
		}
		for _, d := range trace.Drops(c) {
			r.Drops = append(r.Drops, drop{a.node, from, d})
		}
	}
}

// addPeers counts the other nodes of one agent's status in n. If the agent uses UDP, addPeers adds a note with
// the reason for the first such node.
func (r *report) addPeers(n *nodeReport, peers []status.Node) {
	n.Transports = map[string]int{}
	for _, p := range peers {
		if p.Alive && p.Error == "" {
			n.PeersReached++
		}
		if p.Transport == "" {
			continue
		}
		n.Transports[p.Transport]++
		if p.Transport == string(model.UDP) && n.Transports[p.Transport] == 1 {
			r.note(n.Node, fmt.Sprintf("packets to %s travel in UDP: %s", p.Node, p.TransportReason))
		}
	}
}

func notReady(n *corev1.Node) bool {
	return slices.ContainsFunc(n.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status != corev1.ConditionTrue
	})
}

// withLog appends a pod's last log line, if known, to the text of a problem.
func (f *facts) withLog(text, pod string) string {
	if line := f.lastLog[pod]; line != "" {
		return text + "; its log ends with: " + line
	}
	return text
}

// addNodesWithoutAgent reports nodes that have no agent: as a problem if their pods use picot, and otherwise
// as a note.
func (f *facts) addNodesWithoutAgent(r *report) {
	served, needed := map[string]bool{}, map[string]bool{}
	for _, a := range f.answers {
		served[a.node] = true
	}
	for _, e := range f.endpoints {
		needed[e.Spec.NodeName] = true
	}
	for _, p := range f.pending {
		needed[p.Spec.NodeName] = needed[p.Spec.NodeName] || waitingPod(&p, f.failures[string(p.UID)]) != ""
	}
	for _, n := range f.nodes {
		const remedy = ": check the nodeSelector, affinity and events of the DaemonSet picot-agent"
		switch {
		case served[n.Name]:
		case needed[n.Name]:
			r.Nodes = append(r.Nodes, nodeReport{Node: n.Name, Error: "no agent"})
			r.problem(n.Name, "the node has no agent, and its pods need one"+remedy)
		default:
			r.note(n.Name, "the node has no agent; if it should have one"+remedy)
		}
	}
}

// addRollout reports replacement agent pods that are not ready, and agents that run different versions.
func (f *facts) addRollout(r *report) {
	serving, images := map[string]bool{}, map[string][]string{}
	for _, a := range f.answers {
		serving[a.pod], images[a.image] = true, append(images[a.image], a.node)
	}
	for _, p := range f.agentPods {
		if !serving[p.Name] && p.DeletionTimestamp == nil && condition(&p, corev1.PodReady).Status != corev1.ConditionTrue {
			why := f.withLog(cmp.Or(notRunning(&p), "pod "+p.Name+" is not ready"), p.Name)
			r.problem(p.Spec.NodeName, fmt.Sprintf("the rollout waits for a new agent: %s; if this lasts, correct it or run kubectl -n %s rollout undo daemonset/picot-agent", why, p.Namespace))
		}
	}
	if len(images) < 2 {
		return
	}
	var parts []string
	for _, image := range slices.Sorted(maps.Keys(images)) {
		part := image + " on " + images[image][0]
		if more := len(images[image]) - 1; more > 0 {
			part += fmt.Sprintf(" and %d more", more)
		}
		parts = append(parts, part)
	}
	r.note("", "the agents' versions differ ("+strings.Join(parts, ", ")+"): finish the rollout")
}

// object counts one Kubernetes object in n, and reports a problem unless its Ready condition is true.
func (r *report) object(n *count, name string, conditions []metav1.Condition) {
	n.All++
	switch c := meta.FindStatusCondition(conditions, v1alpha1.ConditionReady); {
	case c == nil:
		r.problem("", name+": no agent has reported its state")
	case c.Status != metav1.ConditionTrue:
		r.problem("", fmt.Sprintf("%s: %s: %s", name, c.Reason, c.Message))
	default:
		n.Ready++
	}
}
