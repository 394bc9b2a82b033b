// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"
	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/remotecommand"
	"k8s.io/client-go/util/exec"
	"k8s.io/klog/v2"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/client"
)

const (
	agentLabel = client.AgentSelector
	// nodeTimeout is the default time to wait for a node's answer. "picot show" takes milliseconds, and
	// "picot doctor" takes seconds.
	nodeTimeout = 30 * time.Second
	// maxParallel is the maximum number of nodes that are queried at the same time.
	maxParallel = 32
)

// cluster holds the clients for the API server and the list of agents.
type cluster struct {
	config     *rest.Config
	core       client.Core
	api        *client.Client
	namespace  string // the namespace of the workloads named on the command line
	system     string // the namespace in which picot is installed
	agents     []agent
	pods       []corev1.Pod // all agent pods in the cluster; during a rollout a node can have two
	gateways   []corev1.Pod // the pods of the OVN gateway
	timeout    time.Duration
	clock      *serverClock
	warnings   warnings     // empty unless the command needs them
	controller finding.List // the controller's findings; read only if no node has an agent
	container  string       // empty, unless the commands run in the pods of the gateway or of a router
}

// program returns the name of the container in which commands run.
func (c *cluster) program() string { return cmp.Or(c.container, "agent") }

// agent identifies the pod that runs a node's agent.
type agent struct {
	node, namespace, pod, image string
	problem                     string // the reason why the agent cannot answer commands; empty if the agent's pod is running
}

// connect returns a cluster that has at least one agent.
func connect(ctx context.Context, o *options) (*cluster, error) {
	c, err := connectAny(ctx, o)
	if err == nil && len(c.agents) == 0 {
		return nil, model.Fault{
			Cause:  "this command needs picot's agents, but only the OVN gateway is installed",
			Remedy: "use status, show gateway or sysdump",
		}
	}
	return c, err
}

// connectAny is like connect, but also accepts a cluster in which only the OVN gateway is installed.
func connectAny(ctx context.Context, o *options) (*cluster, error) {
	if err := cli.Positive("--node-timeout", o.timeout); err != nil {
		return nil, err
	}
	config, namespace, err := o.config()
	if err != nil {
		return nil, err
	}
	c := &cluster{config: config, namespace: namespace, timeout: o.timeout, clock: &serverClock{}}
	timed := rest.CopyConfig(config)
	timed.Wrap(c.clock.wrap)
	c.api, err = client.New(timed)
	if err != nil {
		return nil, err
	}
	c.core = c.api.Core()
	system, onlyGateway := c.findInstallation(ctx)
	c.system = cmp.Or(o.system, system)
	pods, err := c.core.Pods(c.system).List(ctx, metav1.ListOptions{LabelSelector: agentLabel})
	if apierrors.IsForbidden(err) {
		// An administrator who may not read the binding has to name another namespace than the default.
		return nil, c.forAdministrators(fmt.Errorf("list the agents' pods in namespace %s (--agents): %w", c.system, err))
	}
	if err != nil {
		return nil, fmt.Errorf("ask the API server for the agents' pods: %w", err)
	}
	c.agents = agentsOf(pods.Items)
	c.pods = pods.Items
	gateways, err := c.core.Pods(c.system).List(ctx, metav1.ListOptions{LabelSelector: "app.kubernetes.io/name=" + gatewayName})
	if err != nil {
		return nil, fmt.Errorf("list the OVN gateway's pods: %w", err)
	}
	c.gateways = gateways.Items
	if len(c.agents) > 0 || (onlyGateway && len(c.gateways) > 0) {
		return c, nil
	}
	c.warnings = c.readWarnings(ctx)
	if onlyGateway {
		return nil, c.noPods(gatewayName)
	}
	if slices.ContainsFunc(c.pods, func(p corev1.Pod) bool { return client.IsGated(&p) }) {
		var f facts
		_ = c.readController(ctx, &f) // its findings only add detail
		c.controller = f.controller
	}
	return nil, c.noPods(ordinarySet)
}

// agentsOf returns the agent of each node, sorted by node name. If a node has two agent pods during an
// upgrade, agentsOf prefers the ready pod.
func agentsOf(pods []corev1.Pod) []agent {
	best, ranks := map[string]agent{}, map[string]int{}
	for _, p := range pods {
		// A deleted pod that has never started stays until a kubelet confirms its end, but it is no agent.
		if p.Spec.NodeName == "" || (p.DeletionTimestamp != nil && p.Status.Phase == corev1.PodPending) {
			continue
		}
		a := agent{node: p.Spec.NodeName, namespace: p.Namespace, pod: p.Name, image: imageOf(&p), problem: notRunning(&p)}
		rank := 1
		for _, good := range []bool{a.problem == "", condition(&p, corev1.PodReady).Status == corev1.ConditionTrue, p.DeletionTimestamp == nil} {
			rank *= 2
			if good {
				rank++
			}
		}
		if rank > ranks[a.node] {
			best[a.node] = a
			ranks[a.node] = rank
		}
	}
	return slices.SortedFunc(maps.Values(best), func(a, b agent) int { return cmp.Compare(a.node, b.node) })
}

// imageOf returns the last part of the name of a pod's image, such as picot:v1.
func imageOf(p *corev1.Pod) string {
	if len(p.Spec.Containers) == 0 {
		return ""
	}
	image := p.Spec.Containers[0].Image
	return image[strings.LastIndexByte(image, '/')+1:]
}

// withMissing appends a placeholder for each node that has endpoints, but no pod of the agent. Otherwise a command
// would be silent about the very node whose pods lose their traffic. A user who may not read the objects gets only the
// given agents.
func (c *cluster) withMissing(ctx context.Context, agents []agent) []agent {
	members, err := c.api.SRv6Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return agents
	}
	for _, n := range members.Items {
		hasAgent := slices.ContainsFunc(agents, func(a agent) bool { return a.node == n.Name })
		if !hasAgent && c.needsAgent(ctx, n.Name) {
			agents = append(agents, agent{node: n.Name, problem: "it has no agent, and its pods need one: kubectl picot status has the remedy"})
		}
	}
	return agents
}

// needsAgent reports whether a node belongs to the Kubernetes cluster, and has an endpoint.
func (c *cluster) needsAgent(ctx context.Context, node string) bool {
	if _, err := c.core.Nodes().Get(ctx, node, metav1.GetOptions{}); err != nil {
		return false
	}
	list, err := c.api.Endpoints("").List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=" + node, Limit: 1})
	return err == nil && len(list.Items) > 0
}

// condition returns the pod's condition of the given kind, or the zero value if the pod has none.
func condition(p *corev1.Pod, kind corev1.PodConditionType) corev1.PodCondition {
	if i := slices.IndexFunc(p.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == kind }); i >= 0 {
		return p.Status.Conditions[i]
	}
	return corev1.PodCondition{}
}

// notRunning returns why the agent in a pod cannot answer, or "" if the pod is running.
func notRunning(p *corev1.Pod) string {
	for _, c := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		if w := c.State.Waiting; w != nil {
			return strings.TrimSpace(fmt.Sprintf("container %s of pod %s waits: %s %s", c.Name, p.Name, w.Reason, w.Message))
		}
		if t := c.State.Terminated; t != nil && t.ExitCode != 0 {
			return fmt.Sprintf("container %s of pod %s ended with status %d: %s", c.Name, p.Name, t.ExitCode, t.Reason)
		}
	}
	if client.IsGated(p) {
		return fmt.Sprintf("pod %s waits for the controller, which lets it start once node %s has room for it", p.Name, client.DaemonPodNode(p))
	}
	if c := condition(p, corev1.PodScheduled); c.Status == corev1.ConditionFalse {
		return fmt.Sprintf("pod %s cannot be scheduled: %s", p.Name, c.Message)
	}
	if p.Status.Phase != corev1.PodRunning {
		return fmt.Sprintf("pod %s is %s", p.Name, p.Status.Phase)
	}
	return ""
}

// agentOn returns the agent of a node.
func (c *cluster) agentOn(node string) (agent, error) {
	i := slices.IndexFunc(c.agents, func(a agent) bool { return a.node == node })
	if i < 0 {
		return agent{}, fmt.Errorf("node %s has no %s", node, c.program())
	}
	return c.agents[i], nil
}

// only returns a copy of c with the agents of the given nodes, or with all agents if nodes is empty.
func (c *cluster) only(nodes []string) (*cluster, error) {
	for _, n := range nodes {
		if _, err := c.agentOn(n); err != nil {
			return nil, err
		}
	}
	some := *c
	some.agents = slices.DeleteFunc(slices.Clone(c.agents), func(a agent) bool { return len(nodes) > 0 && !slices.Contains(nodes, a.node) })
	return &some, nil
}

// stream runs a picot command in an agent's pod until the command exits or ctx ends. If the command fails,
// its standard error becomes the returned error. Otherwise its standard error is copied to the writer
// "notes".
func (c *cluster) stream(ctx context.Context, a agent, out, notes io.Writer, args ...string) error {
	return c.streamWith(ctx, a, nil, out, notes, args...)
}

// streamWith is like stream, and gives the command a standard input unless "in" is nil.
func (c *cluster) streamWith(ctx context.Context, a agent, in io.Reader, out, notes io.Writer, args ...string) error {
	if a.problem != "" {
		return errors.New(a.problem)
	}
	url := c.core.PodExecURL(a.namespace, a.pod,
		&corev1.PodExecOptions{Container: c.program(), Command: append([]string{"/picot"}, args...), Stdin: in != nil, Stdout: true, Stderr: true})
	var forbidden atomic.Bool
	e, err := newExecutor(c.config, url, &forbidden)
	if err != nil {
		return err
	}
	var stderr bytes.Buffer
	// After a timeout client-go would log an error for each of its streams. The returned error says enough.
	if !klog.V(1).Enabled() {
		ctx = logr.NewContext(ctx, logr.Discard())
	}
	err = e.StreamWithContext(ctx, remotecommand.StreamOptions{Stdin: in, Stdout: out, Stderr: &stderr})
	if _, exited := errors.AsType[exec.CodeExitError](err); exited {
		if text := strings.TrimSpace(strings.TrimPrefix(stderr.String(), "picot: ")); text != "" {
			return errors.New(text)
		}
	}
	if err != nil && forbidden.Load() {
		return c.forAdministrators(err)
	}
	_, _ = stderr.WriteTo(notes)
	return err
}

// run runs a picot command in an agent's pod and returns its standard output.
func (c *cluster) run(ctx context.Context, a agent, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, c.timeout, noAnswer(c.timeout))
	defer cancel()
	var out bytes.Buffer
	err := c.stream(ctx, a, &out, io.Discard, args...)
	// The connection has the same deadline as ctx, and may report it a moment earlier.
	if deadline, _ := ctx.Deadline(); err != nil && !time.Now().Before(deadline) {
		<-ctx.Done()
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return out.Bytes(), err
}

// noAnswer returns the error for a node that stays silent.
func noAnswer(timeout time.Duration) error {
	return model.Fault{Cause: fmt.Sprintf("no answer within %v", timeout), Remedy: "check the node with kubectl picot status"}
}

// answer is the output or error of a command on one node.
type answer struct {
	agent
	out []byte
	err error
}

// decode returns the command's error, or else decodes its output as JSON into v.
func (a answer) decode(v any) error {
	if a.err != nil {
		return a.err
	}
	return json.Unmarshal(a.out, v)
}

// everywhere runs a picot command on all nodes and returns the answers, in the order of c.agents.
func (c *cluster) everywhere(ctx context.Context, args ...string) []answer {
	answers := make([]answer, len(c.agents))
	var g errgroup.Group
	g.SetLimit(maxParallel)
	for i, a := range c.agents {
		g.Go(func() error {
			out, err := c.run(ctx, a, args...)
			answers[i] = answer{a, out, err}
			return nil
		})
	}
	_ = g.Wait() // each answer holds its own error
	return answers
}

// statusOf asks the agent of a node for its status.
func (c *cluster) statusOf(ctx context.Context, node string) (status.Status, error) {
	return ask[status.Status](ctx, c, node, "show", "status", "-o", "json")
}

// ask runs a picot command on a node, and decodes the JSON that it prints.
func ask[T any](ctx context.Context, c *cluster, node string, args ...string) (v T, err error) {
	a := answer{}
	a.agent, err = c.agentOn(node)
	if err != nil {
		return v, err
	}
	a.out, a.err = c.run(ctx, a.agent, args...)
	err = a.decode(&v)
	return v, err
}
