// SPDX-License-Identifier: Apache-2.0

package capture

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"picot.dev/picot/fastpath/flowlog"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/filter"
)

// ErrRequest is wrapped by the errors for invalid requests.
var ErrRequest = errors.New("nothing to capture")

// Request selects the frames to capture. A filter that has its zero value matches all frames.
type Request struct {
	// ID names the capture, so that a later request can stop it.
	ID string
	// Port limits the capture to one port. It is a device name, or an endpoint as namespace/name.
	Port     string
	Network  string
	Filter   filter.Set
	Snaplen  int    // maximum number of bytes to keep of each frame; 0 means all
	Count    uint64 // stop the capture after this many frames
	Duration time.Duration
}

// Query encodes the request as a URL query for the control socket. ParseQuery decodes it.
func (r Request) Query() url.Values {
	q := r.Filter.Query()
	for key, value := range map[string]string{"id": r.ID, "port": r.Port, "network": r.Network} {
		if value != "" {
			q.Set(key, value)
		}
	}
	if r.Snaplen != 0 {
		q.Set("snaplen", strconv.Itoa(r.Snaplen))
	}
	if r.Count != 0 {
		q.Set("count", strconv.FormatUint(r.Count, 10))
	}
	if r.Duration != 0 {
		q.Set("duration", r.Duration.String())
	}
	return q
}

// parameters lists the parameter names that the URL query of a capture request may contain.
var parameters = append([]string{"id", "port", "network", "snaplen", "count", "duration"}, filter.Keys()...)

// checkQuery rejects unknown, repeated and empty parameters, which would silently capture other frames than
// intended.
func checkQuery(q url.Values) error {
	for name, values := range q {
		switch {
		case !slices.Contains(parameters, name):
			return fmt.Errorf("%w: unknown parameter %q: choose one of %s", ErrRequest, name, strings.Join(parameters, ", "))
		case name != "reason" && name != "verdict" && len(values) != 1:
			return fmt.Errorf("%w: parameter %q is given %d times: give it once", ErrRequest, name, len(values))
		case slices.Contains(values, ""):
			return fmt.Errorf("%w: --%s is given, but empty: give a value, or leave it out", ErrRequest, name)
		}
	}
	return nil
}

// ParseQuery decodes a request and validates it with Check.
func ParseQuery(q url.Values) (Request, error) {
	if err := checkQuery(q); err != nil {
		return Request{}, err
	}
	set, err := filter.Parse(q)
	if err != nil {
		return Request{}, fmt.Errorf("%w: %w", ErrRequest, err)
	}
	r := Request{ID: q.Get("id"), Port: q.Get("port"), Network: q.Get("network"), Filter: set}
	for key, parse := range map[string]func(string) error{
		"snaplen": func(s string) (err error) {
			r.Snaplen, err = strconv.Atoi(s)
			return err
		},
		"count": func(s string) (err error) {
			r.Count, err = strconv.ParseUint(s, 10, 64)
			return err
		},
		"duration": func(s string) (err error) {
			r.Duration, err = time.ParseDuration(s)
			return err
		},
	} {
		if s := q.Get(key); s != "" {
			if perr := parse(s); perr != nil {
				err = errors.Join(err, fmt.Errorf("%w: --%s: invalid value %q", ErrRequest, key, s))
			}
		}
	}
	if r.Snaplen == 0 {
		r.Snaplen = ledger.MaxSnaplen
	}
	return r, errors.Join(err, r.Check())
}

// Check validates the request, as far as that is possible without the agent's ports and networks.
func (r Request) Check() error {
	if err := cmp.Or(r.Filter.Normalize(), flowlog.CheckReasons(&r.Filter)); err != nil {
		return fmt.Errorf("%w: %w", ErrRequest, err)
	}
	if r.Snaplen < 0 || r.Snaplen > ledger.MaxSnaplen {
		return fmt.Errorf("%w: --snaplen %d: give 1 to %d bytes", ErrRequest, r.Snaplen, ledger.MaxSnaplen)
	}
	if r.Duration < 0 {
		return fmt.Errorf("%w: --duration %v: give a time, such as 10s", ErrRequest, r.Duration)
	}
	return nil
}

// Options converts a valid request to the data path's options. The caller must set Device and Network.
func (r Request) Options() ledger.CaptureOptions {
	return ledger.CaptureOptions{Snaplen: r.Snaplen, Filter: r.Filter}
}

// Reasons are the names of all drop reasons.
func Reasons() []string {
	var names []string
	for _, d := range walk.Reasons() {
		names = append(names, d.String())
	}
	return names
}
