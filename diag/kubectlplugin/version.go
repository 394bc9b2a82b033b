// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/model"
)

// versions is the output of "kubectl picot version": the versions of the plugin and of the agents.
type versions struct {
	Client cli.Version    `json:"client"`
	Agents []agentVersion `json:"agents,omitempty"`
}

type agentVersion struct {
	Node  string `json:"node"`
	Image string `json:"image"`
	Error string `json:"error,omitempty"`
	*cli.Version
}

func versionCommand(o *options) *cobra.Command {
	var output cli.Format
	var clientOnly bool
	cmd := &cobra.Command{
		Use: "version", Short: "Print the version of this program and of each node's agent", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if clientOnly {
				if err := cli.RefuseWith(cmd.Flags(), "--client", "agents", "node-timeout"); err != nil {
					return err
				}
			}
			v := versions{Client: cli.ReadVersion()}
			var c *cluster
			if !clientOnly {
				c, err = connect(cmd.Context(), o)
			}
			if c != nil {
				for _, a := range c.everywhere(cmd.Context(), "version", "-o", "json") {
					x := agentVersion{Node: a.node, Image: a.image}
					if failed := a.decode(&x.Version); failed != nil {
						x.Error = failed.Error()
						err = ErrReported
					}
					v.Agents = append(v.Agents, x)
				}
			}
			table := func(w io.Writer) error { return v.print(w, output) }
			if err := output.Print(cmd.OutOrStdout(), v, table); err != nil {
				return err
			}
			return err
		},
	}
	cli.AddOutputFlag(cmd.Flags(), &output, cli.Table, cli.Wide)
	cmd.Flags().BoolVar(&clientOnly, "client", false, "do not ask the cluster")
	return cmd
}

// print prints the table. An agent's commit, Go version and kernel need the format Wide.
func (v *versions) print(out io.Writer, format cli.Format) error {
	w := cli.NewTable(out)
	fmt.Fprintf(w, "kubectl picot %s\n", v.Client)
	if len(v.Agents) > 0 {
		fmt.Fprintln(w, "\nNODE\tIMAGE\tVERSION")
	}
	var problems string
	for _, a := range v.Agents {
		text := "unknown"
		switch {
		case a.Error != "" || a.Version == nil:
			problems += cli.FormatFault("error: ", model.Fault{Cause: a.Node + ": " + a.Error})
		case format == cli.Wide:
			text = a.String()
		default:
			text = a.Version.Version
		}
		cli.Rowf(w, "%s\t%s\t%s\n", a.Node, a.Image, text)
	}
	fmt.Fprint(w, problems)
	return w.Flush()
}
