// SPDX-License-Identifier: Apache-2.0

package kubelab

import (
	"fmt"
	"strings"

	"github.com/containernetworking/cni/libcni"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// Connected returns an error unless ADD has given the pod an endpoint, and each such endpoint is connected through a
// device of the node that is up. It does not look into the pod, so it also fits the pod of a guest.
func (r *Runtime) Connected(l *libcni.NetworkConfigList, s *Sandbox) error {
	_, err := r.connectedEndpoints(l, s)
	return err
}

// Configured is like [Runtime.Connected]. For each endpoint, the pod must also have an interface that is up, with the
// endpoint's MAC and addresses.
func (r *Runtime) Configured(l *libcni.NetworkConfigList, s *Sandbox) error {
	endpoints, err := r.connectedEndpoints(l, s)
	if err != nil {
		return err
	}
	links := s.IP(r.Cluster.T, "-brief link show up")
	for _, e := range endpoints {
		name := interfaceWith(links, string(e.Spec.MAC))
		if name == "" {
			return fmt.Errorf("pod %s has no interface with the MAC %s that is up:\n%s", s.PodName, e.Spec.MAC, links)
		}
		addresses := s.IP(r.Cluster.T, "-brief address show dev "+name)
		for _, address := range e.Spec.Addresses {
			if !strings.Contains(addresses, " "+string(address)+"/") {
				return fmt.Errorf("pod %s lacks the address %s: %s", s.PodName, address, addresses)
			}
		}
	}
	return nil
}

// interfaceWith returns the name of the interface with a MAC in the output of "ip -brief link", or "".
func interfaceWith(links, mac string) string {
	for line := range strings.Lines(links) {
		if strings.Contains(line, mac) {
			name, _, _ := strings.Cut(strings.Fields(line)[0], "@")
			return name
		}
	}
	return ""
}

func (r *Runtime) connectedEndpoints(l *libcni.NetworkConfigList, s *Sandbox) ([]v1alpha1.NetworkEndpoint, error) {
	ctx := testkit.Context(r.Cluster.T)
	selector := cniapi.Label + "=" + cniapi.ID(l.Name, s.Conf.ContainerID, s.Conf.IfName)
	list, err := r.Cluster.API.Endpoints("").List(ctx, metav1.ListOptions{LabelSelector: selector})
	if err != nil {
		return nil, err
	}
	if len(list.Items) == 0 {
		return nil, fmt.Errorf("pod %s has no NetworkEndpoint for %s", s.PodName, s.Conf.IfName)
	}
	for _, e := range list.Items {
		if !e.Status.Connected() {
			return nil, fmt.Errorf("NetworkEndpoint %s is not connected: %+v", e.Name, e.Status.Conditions)
		}
		link, err := r.Node.Run(ctx, "ip", "-oneline", "link", "show", "dev", e.Spec.Interface)
		if err != nil {
			return nil, err
		}
		// A veth names its peer after the @, and has the flag LOWER_UP only while that peer is up too.
		flag := ",UP"
		if strings.Contains(link, e.Spec.Interface+"@") {
			flag = ",UP,LOWER_UP"
		}
		if !strings.Contains(link, flag) {
			return nil, fmt.Errorf("the device of NetworkEndpoint %s is down: %s", e.Name, link)
		}
	}
	return list.Items, nil
}
