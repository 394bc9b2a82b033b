// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/agent/trace"
	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
)

// This file follows a packet through the pods that run picot router. Each router answers for itself, because only its
// kernel knows its interfaces and routes. At any other next hop the trace ends.

// arrival is the delivery of a packet to an endpoint.
type arrival struct {
	at  *v1alpha1.NetworkEndpoint
	out *trace.Out
}

// crossing is one direction of a flow, across any number of networks.
type crossing struct {
	results []trace.Result
	isReply bool // whether the packet is traced with --reply
	// These two are set for the reply to a traced packet: that packet's sender, and its masqueraded arrivals.
	origin       *v1alpha1.NetworkEndpoint
	translations []arrival

	arrivals    []arrival   // the endpoints that have got the packet, in order
	masqueraded []arrival   // the arrivals at routers that have changed its source
	unread      error       // the reason why the last endpoint is not in arrivals
	beyond      model.Fault // set if the packet is not addressed to the pod at which the trace ends
}

func (x *crossing) last() *trace.Result { return &x.results[len(x.results)-1] }

// endsOnLAN reports whether a packet leaves by an external port.
func endsOnLAN(r *trace.Result) bool {
	if r.Verdict != "local" {
		return false
	}
	namespace, name, _ := strings.Cut(r.Out.Endpoint, "/")
	return model.EndpointKey{Namespace: namespace, Name: name}.IsExternal()
}

// cross extends the trace for as long as a router passes the packet on. It returns an error if a node fails to trace it.
func (c *cluster) cross(ctx context.Context, x *crossing) error {
	for x.last().Verdict == "local" && !endsOnLAN(x.last()) {
		namespace, name, _ := strings.Cut(x.last().Out.Endpoint, "/")
		e, err := c.api.Endpoints(namespace).Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			x.unread = err
			return nil
		}
		if i := slices.IndexFunc(x.arrivals, func(a arrival) bool { return a.at.UID == e.UID }); i >= 0 {
			x.last().AddFault(loopOf(x.arrivals[i:]))
			return nil
		}
		here := arrival{e, x.last().Out}
		x.arrivals = append(x.arrivals, here)
		more, err := c.passOn(ctx, x, here)
		x.results = append(x.results, more...)
		if err != nil || len(more) == 0 {
			return err
		}
	}
	return nil
}

func loopOf(routers []arrival) finding.Detail {
	var names []string
	for _, a := range routers {
		names = append(names, ownerOf(a.at))
	}
	return finding.Detail{
		Cause:  fmt.Sprintf("a routing loop leads from %s back to the first", strings.Join(names, " through ")),
		Remedy: "correct spec.routes of these Networks, and recreate the routers' pods",
	}
}

// passOn returns the traces of a packet in the network into which its receiver sends it. It returns none if the trace
// ends at the receiver.
func (c *cluster) passOn(ctx context.Context, x *crossing, here arrival) ([]trace.Result, error) {
	r, isUnicast := here.out.Request()
	if !isUnicast || (x.origin != nil && holderOf(x.origin) == holderOf(here.at)) {
		return nil, nil
	}
	if hasAddress(here.at, r.Dst) {
		// The router that has masqueraded a packet restores the destination of its reply.
		if i := slices.IndexFunc(x.translations, func(a arrival) bool { return holderOf(a.at) == holderOf(here.at) }); i >= 0 {
			inside := x.translations[i]
			x.translations = x.translations[:i]
			return c.followReply(ctx, inside)
		}
		return nil, nil
	}
	step, next, err := c.askRouter(ctx, here)
	switch {
	case err != nil:
		x.beyond = cli.AsFault(err).In("the trace cannot follow it through that pod")
		return nil, nil
	case step == nil && isLinkLocal(r.Dst):
		return nil, nil // the next hop of such an address serves it, as a metadata service does
	case step == nil:
		x.beyond = model.Fault{
			Cause:  fmt.Sprintf("picot does not know %s as an address of the receiver, and cannot see whether it forwards the packet", r.Dst),
			Remedy: "if it does not arrive, check forwarding, routes and firewall in the receiver",
		}
		return nil, nil
	}
	x.last().Router = step
	switch {
	case step.Verdict == status.RouterDrops:
		x.last().AddFault(finding.Detail{Cause: fmt.Sprintf("router %s drops %s: %s", step.Pod, x.subject(), step.Cause), Remedy: step.Remedy})
		return nil, nil
	case step.Verdict == status.RouterReceives:
		return nil, nil
	case step.Verdict == status.RouterMasquerades && x.origin != nil && hasAddress(x.origin, r.Dst):
		x.last().AddFault(finding.Detail{
			Cause:  fmt.Sprintf("the reply leads to router %s, which masquerades its network and has not seen the request", step.Pod),
			Remedy: fmt.Sprintf("add a route to %s to Network %s", r.Dst, here.at.Spec.Network),
		})
		return nil, nil
	case next == nil:
		x.beyond = model.Fault{
			Cause:  fmt.Sprintf("the router sends it by %s, which is not in a picot network", step.Out),
			Remedy: "if it does not arrive, check the NetworkPolicies of the router's pod, and the path from there",
		}
		return nil, nil
	case step.Verdict == status.RouterMasquerades:
		x.masqueraded = append(x.masqueraded, here)
	}
	to := r.Dst
	r.Dst = ""
	r.Src = step.Source
	r.Reply = x.isReply
	r.DstMAC, err = c.resolveNextHop(ctx, next, step.NextHop)
	if err != nil {
		return nil, err
	}
	return c.follow(ctx, *next, to, flagsOf(&r)...)
}

func (x *crossing) subject() string {
	if x.origin != nil {
		return "the reply"
	}
	return "it"
}

// followReply traces the reply to a packet in the network of its arrival. It returns nothing for a packet to a group.
func (c *cluster) followReply(ctx context.Context, a arrival) ([]trace.Result, error) {
	sender, args := a.out.ReplyArguments()
	if sender == "" {
		return nil, nil
	}
	return c.follow(ctx, *a.at, sender, args...)
}

// hasAddress reports whether a packet to an address ends at an endpoint. That includes all IPv6 link-local
// addresses, which no router forwards. Linux does forward to those of IPv4, such as that of NodeLocal DNSCache.
func hasAddress(e *v1alpha1.NetworkEndpoint, address string) bool {
	want, _ := netip.ParseAddr(address)
	own := slices.Concat(e.Spec.Addresses, e.Spec.VirtualAddresses, e.Status.LearnedAddresses)
	return (want.Is6() && isLinkLocal(address)) || slices.ContainsFunc(own, func(text v1alpha1.IPAddress) bool {
		a, _ := netip.ParseAddr(string(text))
		return a == want
	})
}

func isLinkLocal(address string) bool {
	a, _ := netip.ParseAddr(address)
	return a.IsLinkLocalUnicast()
}

// askRouter asks the receiver of a packet how it would handle it. step is nil unless the receiver runs picot router.
// next is the endpoint by which the packet leaves, or nil.
func (c *cluster) askRouter(ctx context.Context, a arrival) (step *status.RouterStep, next *v1alpha1.NetworkEndpoint, _ error) {
	name := podOf(a.at)
	// Any tenant can start a program with these arguments, but only an administrator can let it forward.
	if name == "" || !a.out.MayForward {
		return nil, nil, nil
	}
	pod, err := c.core.Pods(a.at.Namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return nil, nil, err
	}
	i := slices.IndexFunc(pod.Spec.Containers, func(c corev1.Container) bool { return wellknown.RunsRouter(c.Command, c.Args) })
	if i < 0 {
		return nil, nil, nil
	}
	inRouter := *c
	inRouter.container = pod.Spec.Containers[i].Name
	var reply answer
	reply.out, reply.err = inRouter.run(ctx, agent{namespace: pod.Namespace, pod: pod.Name}, "router", "--trace", a.out.Frame.Hex)
	step = new(status.RouterStep)
	if err := reply.decode(step); err != nil {
		return nil, nil, model.Fault{
			Cause:  "ask picot router: " + cli.AsFault(err).Cause,
			Remedy: "the router must run with the same image as the agents, and accept kubectl exec",
		}
	}
	step.Pod = pod.Namespace + "/" + pod.Name
	if step.Out == "" {
		return step, nil, nil
	}
	list, err := c.api.Endpoints(pod.Namespace).List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=" + a.at.Spec.NodeName})
	if err != nil {
		return nil, nil, fmt.Errorf("list NetworkEndpoints: %w", err)
	}
	for _, e := range list.Items {
		if podOf(&e) == name && strings.EqualFold(string(e.Spec.MAC), step.OutMAC) {
			return step, &e, nil
		}
	}
	return step, nil, nil
}

// resolveNextHop returns the MAC with which picot would answer a router's ARP or ND request for its next hop. It returns
// "" if there is no next hop, or if another host would have to answer.
func (c *cluster) resolveNextHop(ctx context.Context, from *v1alpha1.NetworkEndpoint, nextHop string) (string, error) {
	if nextHop == "" {
		return "", nil
	}
	flag := "--arp-for"
	if strings.Contains(nextHop, ":") {
		flag = "--nd-for"
	}
	r, err := c.traceOn(ctx, from.Spec.NodeName, "--in", from.Namespace+"/"+from.Name, flag, nextHop)
	if err != nil || r.Verdict != "answered" || r.Out == nil {
		return "", err
	}
	return r.Out.AnsweredMAC(), nil
}

// routerLine describes a router's step for the path of a trace.
func routerLine(s *status.RouterStep) string {
	line := fmt.Sprintf("router %s: %s", s.Pod, s.Verdict)
	if s.Verdict == status.RouterMasquerades {
		line += " as " + s.Source
	}
	if s.Out != "" {
		line += fmt.Sprintf(", from %s to %s", s.In, s.Out)
	}
	return line
}
