// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/cni/request"
)

// attach creates the NetworkEndpoints for a pod's interfaces, whose devices the plugin has already created.
// Once all endpoints are ready, it returns the attachments with their addresses. If one endpoint fails,
// attach deletes all of them.
func (s *Server) attach(ctx context.Context, r *cniapi.Request) ([]cniapi.Attachment, error) {
	return (&podSetup{server: s, request: r}).run(ctx)
}

func (p *podSetup) run(ctx context.Context) ([]cniapi.Attachment, error) {
	s, r := p.server, p.request
	defer s.o.Records.Adding(r)()
	if err := s.checkRoom(r); err != nil {
		return nil, err
	}
	releaseSlot, err := s.acquireSlot(ctx)
	if err != nil {
		return nil, err
	}
	defer releaseSlot()
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()

	p.releaseSlot = releaseSlot
	if err := p.readPod(ctx); err != nil {
		return nil, err
	}
	for _, step := range []func(context.Context, *newInterface) error{
		p.createEndpoint,
		p.awaitEndpoint,
		p.complete,
	} {
		for i := range p.interfaces {
			if err := step(ctx, &p.interfaces[i]); err != nil {
				return nil, errors.Join(err, p.undo(ctx))
			}
		}
	}
	return r.Attachments, nil
}

// podSetup holds the state that the steps of attach share.
type podSetup struct {
	server      *Server
	request     *cniapi.Request
	usesDHCP    bool // the pod leases an IPv4 address once its port is open
	releaseSlot func()
	objects     *podObjects
	interfaces  []newInterface
}

// newInterface is one of the interfaces that a pod is getting.
type newInterface struct {
	attachment *cniapi.Attachment // in the request, which the steps complete
	asked      cniapi.Attachment  // as the plugin has sent it
	endpoint   *v1alpha1.NetworkEndpoint
	// unreserved is true if the addresses come from the agent's cache, so that another node may have taken one.
	unreserved bool
}

// readPod reads the pod, its namespace and its virtual machine. It refuses a pod that may no longer join one of its
// Networks, before a later step removes an older endpoint. It writes nothing.
func (p *podSetup) readPod(ctx context.Context) (err error) {
	s := p.server
	p.objects, err = s.objects(ctx, p.request, cniapi.PathAttach)
	if err != nil {
		return err
	}
	in := s.input(p.request, p.objects)
	for i, a := range p.request.Attachments {
		if err := in.CheckMember(a.Network); err != nil {
			return err
		}
		p.interfaces = append(p.interfaces, newInterface{attachment: &p.request.Attachments[i], asked: a})
	}
	return nil
}

// createEndpoint chooses the addresses of an interface, and writes its endpoint.
func (p *podSetup) createEndpoint(ctx context.Context, n *newInterface) (err error) {
	s, r := p.server, p.request
	a := n.attachment
	if a.Device != cniapi.DeviceName(r.ID, a.Interface) {
		if err := s.lockDevice(ctx, r, a.Device); err != nil {
			return err
		}
	}
	key := model.EndpointKey{Namespace: r.Pod.Namespace, Name: a.Endpoint}
	s.o.Records.Drop(func(x *records.Record) bool { return x.Key() == key })
	n.endpoint, err = s.createFromCache(ctx, r, a, p.objects)
	if n.endpoint != nil || err != nil {
		n.unreserved = !a.Assigned
		return err
	}
	n.endpoint, err = s.create(ctx, r, a, p.objects, p.releaseSlot)
	return err
}

// awaitEndpoint waits until the endpoint of an interface is ready. If another node has taken one of its unreserved
// addresses, it creates the endpoint again with reserved ones.
func (p *podSetup) awaitEndpoint(ctx context.Context, n *newInterface) (err error) {
	s, a := p.server, n.attachment
	a.Dormant, err = s.waitReady(ctx, p.objects.pod, n.endpoint, n.unreserved, p.releaseSlot)
	if !errors.Is(err, errAddressLost) {
		return err
	}
	*a = n.asked
	n.endpoint, err = s.create(ctx, p.request, a, p.objects, p.releaseSlot)
	if err != nil {
		return err
	}
	a.Dormant, err = s.waitReady(ctx, p.objects.pod, n.endpoint, false, p.releaseSlot)
	return err
}

// complete adds the Network's routes to the answer, and records the interface so that the agent keeps its endpoint.
func (p *podSetup) complete(_ context.Context, n *newInterface) error {
	s, a := p.server, n.attachment
	if a.Dormant {
		// An agent that has just started may not have checked its devices when it planned the pod.
		if err := s.input(p.request, p.objects).CheckMigrationTarget(a.Network); err != nil {
			return err
		}
	}
	network, _ := s.o.Source.Network(a.Network)
	if network.AnySubnet() {
		setAskedLengths(a.Addresses, n.asked.Addresses)
	}
	isGuest := a.Guest || p.objects.vm != nil
	spec, addresses := n.endpoint.Spec, a.Addresses
	if p.usesDHCP {
		// The lease is not known yet, but its address family is enough to choose the routes.
		addresses = []netip.Prefix{netip.PrefixFrom(netip.IPv4Unspecified(), 0)}
		spec.Addresses = specAddresses(addresses)
	}
	if request.HasUnknownHosts(&network) && !isGuest && len(addresses) == 0 {
		s.warnOfNoAddress(p.objects.pod, &network, a)
	}
	a.NetworkRoutes = request.NetworkRoutes(&network, &spec)
	a.GroupRoutes = groupRoutes(&network, addresses)
	x := s.o.Records.NewRecord(n.endpoint, a.Interface)
	x.PlainSLAAC = a.SLAAC && !isGuest
	x.Routes = &records.Routes{}
	if !isGuest && !p.usesDHCP {
		x.Routes = records.RoutesOf(a)
	}
	_, x.Static = p.objects.pod.Annotations[corev1.MirrorPodAnnotationKey]
	if vm := p.objects.vm; vm != nil {
		key := keyOf(n.endpoint)
		if stored, ok := s.o.Source.Endpoint(key); ok && !a.Guest {
			request.PrepareLauncher(a, &network, &stored.Endpoint, vm.Instance)
		}
		if a.Dormant {
			s.o.Reporter.WarnOfRelabel(p.request.Pod, p.objects.pod, key)
		}
	}
	s.o.Records.Add(x)
	return nil
}

// undo deletes the pod's endpoints, also if ctx has ended.
func (p *podSetup) undo(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	return p.server.detachUncached(ctx, p.request)
}

// attachDHCP is like attach, for the result of planDHCP. The plugin waits for the lease afterwards, so the pod
// then no longer counts towards maxConcurrentAdds.
func (s *Server) attachDHCP(ctx context.Context, r *cniapi.Request) ([]cniapi.Attachment, error) {
	return (&podSetup{server: s, request: r, usesDHCP: true}).run(ctx)
}

// warnOfMove tells the owner of a VM that its running guest needs a lease of another Network. The guest cannot
// notice that, and an idle one sends nothing that would cause a finding.
func (s *Server) warnOfMove(pod cniapi.Pod, vm *request.VM, a *cniapi.Attachment) {
	s.o.Reporter.WarnVM(pod, string(finding.LeaseOutdated), fmt.Sprintf(
		"interface %s moves to Network %s, where the guest's addresses do not work: after the migration, renew the DHCP lease in the guest, or %s",
		cmp.Or(vm.Instance.Interface(a.Interface).Name, a.Interface), a.Network, request.RestartVM))
}

// warnOfPodDHCP tells the owner of a VM that the plugin could not block KubeVirt's DHCP server.
func (s *Server) warnOfPodDHCP(ctx context.Context, r *cniapi.Request) error {
	const maxError = 200
	reason := string(finding.KubeVirtDHCPNotBlocked)
	message := fmt.Sprintf("the guest may get its lease in Network %s from KubeVirt's DHCP server, with the pod's name servers, "+
		"because node %s cannot block that server (%s): load the kernel module nf_tables on the node and %s, or use the binding managedTap",
		r.Network, s.o.Node, request.Cut(r.Error, maxError), request.RestartVM)
	s.o.Reporter.WarnVM(r.Pod, reason, message)
	pod, err := s.pod(ctx, r.Pod)
	if err != nil {
		return err
	}
	s.o.Events.Pod(pod, true, reason, message)
	return nil
}

// addFailed reports the error of a CNI ADD. It returns the advice that the plugin adds to that error, or "".
func (s *Server) addFailed(ctx context.Context, r *cniapi.Request) string {
	pod, _ := s.pod(ctx, r.Pod) // the kubelet repeats the ADD
	return s.o.Reporter.AddFailed(r, pod)
}
