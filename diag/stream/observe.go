// SPDX-License-Identifier: Apache-2.0

package stream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"

	"picot.dev/picot/diag/observe"
	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/filter"
)

// Observe prints the agent's recent drops, and then its new flows until ctx ends, if o.Follow is set. If
// heartbeats is true, it also prints the agent's empty lines.
func Observe(ctx context.Context, out io.Writer, runDir string, o *observe.Options, heartbeats bool) error {
	work, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	res, err := control.Stream(work, runDir, "/flows?"+o.Query().Encode())
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if key := ignoredFilter(&o.Shared, res.Header); key != "" {
		return fmt.Errorf("--%s: the agent at %s does not support this filter: upgrade the agent, or leave the filter out", key, control.Socket(runDir))
	}
	if f, ok := cli.Unescaped(out).(*os.File); ok {
		go cancelOnHangUp(work, f.Fd(), cancel)
	}
	lines := &observe.Lines{Handle: func(f *status.Flow) (err error) {
		if f != nil {
			err = o.Print(out, f)
		} else if heartbeats {
			_, err = fmt.Fprintln(out)
		}
		return err
	}}
	// A write to a full pipe can block for ever, so do not wait for it when the work is cancelled.
	copied := make(chan error, 1)
	go func() {
		_, err := io.Copy(lines, res.Body)
		copied <- err
	}()
	select {
	case err = <-copied:
	case <-work.Done():
	}
	switch {
	case work.Err() != nil:
		return nil // the user or the reader of the output has seen enough
	case errors.Is(err, io.ErrUnexpectedEOF), err == nil && o.Follow:
		return fmt.Errorf("agent at %s has stopped, or this output was read too slowly", control.Socket(runDir))
	}
	return err
}

// ignoredFilter returns the key of a filter that the agent does not apply according to its response, or "".
func ignoredFilter(asked *filter.Set, response http.Header) string {
	applied, _ := url.ParseQuery(response.Get(status.AppliedFilter))
	for _, key := range filter.Keys() {
		if asked.Query().Has(key) && !applied.Has(key) {
			return key
		}
	}
	return ""
}
