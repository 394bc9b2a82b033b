// SPDX-License-Identifier: Apache-2.0

// Package kubectlplugin implements the commands of "kubectl picot", which inspect picot on a whole cluster. "status"
// only reads objects. The other commands run picot in the agents' pods through the API server's exec
// subresource, so they need no additional port. If a node does not answer, the commands report that node and
// still show the others.
//
// "status" avoids exec because pods/exec is root on every node, and a port on the nodes would need logins and
// certificates. Each agent renews a Lease anyway, so it writes a summary of its status into that Lease. It does so as
// soon as it has finished starting. Without --wait, the command reads the Leases once.
package kubectlplugin

import (
	"errors"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/client-go/tools/clientcmd"

	"picot.dev/picot/internal/cli"
)

// ErrReported tells main to exit with status 1 without a message, because the output already lists the
// problems.
var ErrReported = errors.New("the output names the problems")

// Command returns the root command of kubectl picot.
func Command() *cobra.Command {
	var o options
	c := &cobra.Command{
		Use:           "kubectl-picot",
		Annotations:   map[string]string{cobra.CommandDisplayNameAnnotation: "kubectl picot"},
		Short:         "Show picot on all nodes of a cluster",
		Long:          "Show picot on all nodes of a cluster. The commands are for cluster administrators.\nTenants find the problems of their pods and VMs with kubectl get events.",
		SilenceUsage:  true,
		SilenceErrors: true,
		Version:       cli.ReadVersion().String(),
	}
	c.SetVersionTemplate("kubectl picot {{.Version}}\n")
	f := c.PersistentFlags()
	o.addKubectlFlags(f)
	f.StringVar(&o.system, "agents", "", "`namespace` of picot's agents (default: the one in the ClusterRoleBinding picot-agent)")
	f.DurationVar(&o.timeout, "node-timeout", nodeTimeout, "how long to wait for the answer of a node")
	c.AddCommand(statusCommand(&o), pageCommand(&o), traceCommand(&o), observeCommand(&o), pcapCommand(&o), sysdumpCommand(&o), connectivityCommand(&o), versionCommand(&o))
	c.AddCommand(showCommand(&o), doctorCommand(&o))
	cli.Suggest(c)
	cli.CheckFlags(c)
	cli.EscapeOutput(c)
	refuseUnused(c)
	c.CompletionOptions.SetDefaultShellCompDirective(cobra.ShellCompDirectiveNoFileComp)
	o.completeFlags(c)
	return c
}

// refuseUnused makes the subcommands of root refuse picot's own shared flags that they do not use.
func refuseUnused(root *cobra.Command) {
	for _, cmd := range root.Commands() {
		switch cmd.Name() {
		case "status":
			cli.Refuse(cmd, "status asks only the API server: use --request-timeout or --wait", "node-timeout")
		case "pcap":
			cli.Refuse(cmd, "a capture waits for frames without a limit: use --duration", "node-timeout")
		}
	}
}

// options holds the flags that all subcommands share.
type options struct {
	kubeconfig, system string
	overrides          clientcmd.ConfigOverrides // kubectl's standard flags, such as --context and --namespace
	timeout            time.Duration
}
