// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"
)

const (
	// controllerReplicas is the number of nodes that run the controller, as in its Deployment.
	controllerReplicas = 2
	// ControllerMetrics is the address, in its node's namespace, at which a replica serves its metrics.
	ControllerMetrics = "127.0.0.1:9417"
)

// ControllerProgram returns the path of picot-controller, which a lab expects next to the program picot.
func ControllerProgram(picot string) string {
	return filepath.Join(filepath.Dir(picot), "picot-controller")
}

// prepareController sets n.Controller. The replica reaches the API server in the same way as the node's agent,
// but with a token of the controller's service account.
func (n *Node) prepareController() error {
	l := n.lab
	runDir := filepath.Join(l.dir, "controller-"+n.Name)
	kubeconfig := runDir + ".kubeconfig"
	if err := l.api.WriteControllerKubeconfig(l.life, kubeconfig, cmp.Or(n.options.Kubeconfig, l.api.Kubeconfig())); err != nil {
		return err
	}
	args := []string{"--node-name", n.Name, "--kubeconfig", kubeconfig, "--run-dir", runDir, "--metrics-addr", ControllerMetrics}
	n.Controller = NewAgent(AgentOptions{
		Name: "controller on " + n.Name, Picot: ControllerProgram(l.picot), Namespace: n.namespace, Args: append(args, sharedArgs(n.Args())...),
		RunDir: runDir, LogFile: runDir + ".log", Detach: true,
	})
	return nil
}

// sharedArgs returns the agent's arguments that the controller of a real cluster reads from the same settings.
func sharedArgs(agent []string) (args []string) {
	for i, arg := range agent {
		flag, _, hasValue := strings.Cut(arg, "=")
		if !slices.Contains([]string{"--locator-pool", "--lease-stale", "--lease-forget", "--election-lease", "--log-level"}, flag) {
			continue
		}
		args = append(args, arg)
		if !hasValue && i+1 < len(agent) {
			args = append(args, agent[i+1])
		}
	}
	return args
}

// Launch is like [Agent.Launch]. In a lab with an API server, the first two nodes that start also start a replica
// of the controller. They do that once, so a replica that the caller has stopped stays stopped.
func (n *Node) Launch(ctx context.Context) error {
	if n.Controller != nil && n.Controller.spawned == 0 && n.lab.replicas.Add(1) <= controllerReplicas {
		if err := n.Controller.Launch(ctx); err != nil {
			return err
		}
	}
	return n.Agent.Launch(ctx)
}

// Start is like [Agent.Start], and starts the controller as [Node.Launch] does.
func (n *Node) Start(ctx context.Context) error {
	if err := n.Launch(ctx); err != nil {
		return err
	}
	return n.waitAnswer(ctx)
}

// Controllers returns the nodes on which a replica of the controller is running.
func (l *Lab) Controllers() []*Node {
	return slices.DeleteFunc(slices.Clone(l.nodes), func(n *Node) bool { return n.Controller == nil || !n.Controller.Running() })
}
