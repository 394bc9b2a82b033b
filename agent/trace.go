// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"picot.dev/picot/agent/trace"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/netdev"
)

// handleTrace registers the handler for "picot trace". The handler gets the current tables, limits and port
// names from the event loop, and runs the trace in the request's goroutine.
func (a *Agent) handleTrace(mux *http.ServeMux) {
	mux.HandleFunc("GET /trace", func(w http.ResponseWriter, r *http.Request) {
		request, err := trace.ParseQuery(r.URL.Query())
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		var n trace.Node
		if !a.runForRequest(w, r, func() { n, err = a.traceInputs(), a.resolve(&request) }) {
			return
		}
		var result *trace.Result
		if err == nil {
			result, err = trace.Run(n, request)
		}
		switch {
		case errors.Is(err, trace.ErrRequest):
			http.Error(w, err.Error(), http.StatusBadRequest)
		case err != nil:
			http.Error(w, err.Error(), http.StatusInternalServerError)
		default:
			reply(w, http.StatusOK, result)
		}
	})
}

// traceInputs returns the node's state for a trace. Only the event loop may call it. The snapshot is
// immutable, so other goroutines may use the result.
func (a *Agent) traceInputs() trace.Node {
	n := trace.Node{Name: a.config.NodeName, Snapshot: a.node.Snapshot(), Limits: a.config.Limits, FixedSource: a.config.FixedSource}
	n.Overridden = map[model.Key]bool{}
	for k, b := range a.node.State().FDB {
		if b.Notice {
			n.Overridden[k] = true
		}
	}
	n.Via = a.node.State().Nodes[n.Name].Via
	n.Uplinks = a.node.UplinkNames()
	n.PathProblems = a.node.PathProblems()
	n.PathWarnings = a.node.PathWarnings()
	n.Pod = podAt
	if a.kube != nil && a.kube.pods != nil {
		n.MissingRoute = a.kube.pods.MissingRoute
	}
	if a.config.Transport == model.UDP {
		n.Uplinks = slices.Concat(n.Uplinks, []string{status.UDPUplink})
		n.UDPUplink = status.UDPUplink
	}
	n.IngressPolicies = map[string]bool{}
	for _, p := range a.node.State().Policies {
		n.IngressPoliciesAnywhere = n.IngressPoliciesAnywhere || (p.Ingress.Isolates && p.MayHoldElsewhere())
		for _, network := range p.Networks {
			n.IngressPolicies[network] = n.IngressPolicies[network] || p.Ingress.Isolates
		}
	}
	n.LastMinute, _ = a.node.LastMinute()
	for device, p := range a.node.Ports() {
		n.Ports = append(n.Ports, trace.Port{Device: device, Endpoint: p.Endpoint.String(), ID: p.ID, Error: p.Error})
	}
	return n
}

func podAt(device string) (trace.Pod, bool) {
	p, err := netdev.ReadPeer(device)
	return trace.Pod{Interface: p.Name, MAC: p.MAC.String(), Addresses: p.Addresses}, err == nil
}

// resolve replaces an endpoint name in r.Dst with the endpoint's lowest IP address. If r.Src is set, only
// addresses of the same IP version count. resolve searches the Neighbors, so it also finds endpoints on other
// nodes. Only the event loop may call it.
func (a *Agent) resolve(r *trace.Request) error {
	namespace, name, ok := strings.Cut(r.Dst, "/")
	if !ok {
		return nil
	}
	src, _ := netip.ParseAddr(r.Src)
	var first netip.Addr
	for k, n := range a.node.State().Neighbors {
		is := n.Endpoint.EndpointKey == model.EndpointKey{Namespace: namespace, Name: name} && !n.Derived
		familyFits := !src.IsValid() || src.Is4() == k.IP.Is4()
		if is && familyFits && (!first.IsValid() || k.IP.Addr().Less(first)) {
			first = k.IP.Addr()
		}
	}
	if !first.IsValid() {
		return fmt.Errorf("%w: --dst %s: no such endpoint has an address: check its name, or give the address", trace.ErrRequest, r.Dst)
	}
	r.Dst = first.String()
	return nil
}
