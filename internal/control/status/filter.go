// SPDX-License-Identifier: Apache-2.0

package status

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"picot.dev/picot/internal/filter"
	"picot.dev/picot/internal/model"
)

// Filter selects flows. A flow must match all fields that are set.
type Filter struct {
	// Namespace, Pod and Labels must match the same end. Pod is the start of the name of a pod, a VM or a
	// NetworkEndpoint, or the whole name if Exact is set.
	Namespace, Pod string
	Exact          bool
	// Labels holds label selectors, one of which must match.
	Labels []string
	// MatchLabels is the compiled form of Labels, and Matches needs it. The agent sets it, because picot-probe
	// imports this package and must not link Kubernetes' parser.
	MatchLabels func(model.Profile) bool
	Network     string
	// Shared holds the filters that captures have too. Without verdicts or reasons it leaves out Consumed, because every
	// idle host sends such frames.
	Shared  filter.Set
	headers filter.Headers // the compiled form of Shared, which ParseFilter sets
	// Since leaves out the recent drops whose latest frame is older.
	Since time.Duration
	// Last, unless it is 0, limits the recent drops to this number of the newest.
	Last int
	// Follow also asks for the flows after the recent drops.
	Follow bool
}

var objectName = regexp.MustCompile(`^[a-z0-9]([-.a-z0-9]{0,251}[a-z0-9])?$`)

// Check returns an error that names the flag of the first invalid field.
func (f *Filter) Check() error {
	for _, x := range [][2]string{{"namespace", f.Namespace}, {"pod", f.Pod}, {"network", f.Network}} {
		if x[1] != "" && !objectName.MatchString(strings.TrimRight(x[1], "-.")) {
			return fmt.Errorf("--%s: invalid name %q: use only lower-case letters, digits, hyphens and dots", x[0], x[1])
		}
	}
	if err := f.Shared.Normalize(); err != nil {
		return err
	}
	for _, v := range f.Shared.Verdicts {
		if !f.Follow && v != Dropped {
			return fmt.Errorf("--verdict %s: the agents remember only drops: add --follow to see other frames", v)
		}
	}
	if f.Since < 0 {
		return fmt.Errorf("--since %v: must be positive", f.Since)
	}
	if f.Last < 0 {
		return fmt.Errorf("--last %d: must be positive", f.Last)
	}
	return nil
}

// Newest returns the last n flows of a list that is sorted by time, or all if n is 0.
func Newest[F any](flows []F, n int) []F {
	if n == 0 || n > len(flows) {
		return flows
	}
	return flows[len(flows)-n:]
}

// Wants reports whether the filter allows a verdict.
func (f *Filter) Wants(verdict string) bool {
	if verdict == Consumed && len(f.Shared.Verdicts) == 0 && len(f.Shared.Reasons) == 0 {
		return false
	}
	return f.Shared.WantsVerdict(verdict)
}

// Matches reports whether a flow matches a filter from ParseFilter.
func (f *Filter) Matches(x *Flow) bool {
	if !f.Wants(x.Verdict) || !f.Shared.WantsReason(x.Reason) {
		return false
	}
	if x.HasUnknownSenders() {
		return true // some of its frames may have matched
	}
	if f.Network != "" && f.Network != x.Network {
		return false
	}
	if !f.headers.MatchesFlow(filter.Protocol(x.Protocol), x.From.addresses(), x.To.addresses()) {
		return false
	}
	return f.matchesEnd(&x.From) || f.matchesEnd(&x.To)
}

func (f *Filter) matchesEnd(e *End) bool {
	if f.Namespace != "" && f.Namespace != e.Namespace {
		return false
	}
	if len(f.Labels) > 0 && !f.MatchLabels(e.Profile) {
		return false
	}
	return f.MatchesName(e.Pod, e.VM, e.Endpoint)
}

// MatchesName reports whether the field Pod selects one of a workload's names.
func (f *Filter) MatchesName(names ...string) bool {
	if f.Exact {
		return slices.Contains(names, f.Pod)
	}
	return slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, f.Pod) })
}

// Query encodes the filter for the control socket. Its keys are also the flags of "picot observe".
func (f *Filter) Query() url.Values {
	q := f.Shared.Query()
	q["label"] = f.Labels
	for key, value := range map[string]string{"namespace": f.Namespace, "pod": f.Pod, "network": f.Network} {
		if value != "" {
			q.Set(key, value)
		}
	}
	if f.Since != 0 {
		q.Set("since", f.Since.String())
	}
	if f.Last != 0 {
		q.Set("last", strconv.Itoa(f.Last))
	}
	if f.Exact {
		q.Set("exact", "true")
	}
	if f.Follow {
		q.Set("follow", "true")
	}
	return q
}

// ParseFilter decodes and checks the result of [Filter.Query].
func ParseFilter(q url.Values) (f Filter, err error) {
	f = Filter{
		Namespace: q.Get("namespace"), Pod: q.Get("pod"), Exact: q.Get("exact") == "true", Labels: q["label"],
		Network: q.Get("network"), Follow: q.Get("follow") == "true",
	}
	f.Shared, err = filter.Parse(q)
	if err != nil {
		return f, err
	}
	f.headers, err = f.Shared.Headers()
	if err != nil {
		return f, err
	}
	if q.Has("last") {
		f.Last, err = strconv.Atoi(q.Get("last"))
		if err != nil {
			return f, fmt.Errorf("--last: %w", err)
		}
	}
	if q.Has("since") {
		f.Since, err = time.ParseDuration(q.Get("since"))
		if err != nil {
			return f, fmt.Errorf("--since: %w", err)
		}
	}
	return f, f.Check()
}
