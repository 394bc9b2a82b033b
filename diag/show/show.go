// SPDX-License-Identifier: Apache-2.0

// Package show asks a running agent for its state over the control socket and prints the answer. It
// implements "picot show" and "picot top", and prints the report of "picot ipam check". The package keeps no
// state between calls.
package show

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/control/status"
)

// View is one subcommand of "picot show".
type View struct {
	Name, Short string
	Path        string // the URL path at which the agent's control socket serves this subcommand's data
	// Table writes the agent's answer as rows of tab-separated cells.
	Table func(w io.Writer, body []byte) error

	part         func(s *status.Status) any // selects the part of the agent's status to print as JSON or YAML; nil prints the whole status
	firstCounter string                     // the title of the table's first column of counters; empty if the table has no counters
}

// Options are the flags of "picot show".
type Options struct {
	RunDir  string        // the agent's --run-dir
	Output  string        // the output format: table, wide, json or yaml
	Network string        // the name of the only network whose rows are printed; empty prints all networks
	Sort    string        // the title of the column by which to sort the table; may be empty
	Watch   time.Duration // the interval at which the output is refreshed; 0 prints it only once
	// Check, if set, gets the agent's answer after it was printed, and Print returns its error. Watch ignores it.
	Check func(body []byte) error
}

func (o *Options) validate() error {
	switch {
	case !o.isTable() && (o.Network != "" || o.Sort != "" || o.Watch != 0):
		return errors.New("--network, --sort and --watch are for tables: leave them out, or --output")
	case o.Watch < 0:
		return fmt.Errorf("--watch %v: must be positive", o.Watch)
	}
	return nil
}

func (o *Options) isTable() bool { return o.Output == "table" || o.Output == "wide" }

// Print asks the agent for the data of this "picot show" subcommand, and writes it to out. If o.Watch is set,
// Print repeats this until ctx ends.
func (v *View) Print(ctx context.Context, out io.Writer, o Options) error {
	if err := cmp.Or(cli.CheckOutput(o.Output, "table", "wide", "json", "yaml"), o.validate()); err != nil {
		return err
	}
	if o.Watch > 0 {
		return o.watch(ctx, out, v, func(body []byte) error { return o.table(out, v, body) })
	}
	body, err := control.Get(ctx, o.RunDir, v.Path)
	if err == nil {
		err = v.write(out, o, body)
	}
	if err == nil && o.Check != nil {
		err = o.Check(body)
	}
	return err
}

func (v *View) write(out io.Writer, o Options, body []byte) error {
	switch {
	case o.isTable():
		return o.table(out, v, body)
	case v.part == nil:
		return cli.Write(out, o.Output, json.RawMessage(body))
	}
	var s status.Status
	if err := json.Unmarshal(body, &s); err != nil {
		return err
	}
	return cli.Write(out, o.Output, v.part(&s))
}
