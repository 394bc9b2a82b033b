// SPDX-License-Identifier: Apache-2.0

package demo

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/labstore"
)

// LearningOptions configure [RunLearning].
type LearningOptions struct {
	Picot      string   // the program that runs the agents; see [lab.FindPicot]
	Kubeconfig string   // an administrator's file for a throw-away API server on this machine
	Manifests  []string // the files that give this server picot's CRDs and roles, unless it has them
	OnCheck    func(Check)
}

// RunLearning follows two hosts that no object names through a cluster with an API server. It removes the cluster, but
// leaves the objects in the server. Its results are like those of [Run].
func RunLearning(ctx context.Context, o LearningOptions) (r Result, err error) {
	if err := missingTools(); err != nil {
		return r, err
	}
	picot, err := lab.FindPicot(o.Picot)
	if err != nil {
		return r, err
	}
	config, err := client.Config(o.Kubeconfig)
	if err != nil {
		return r, err
	}
	api, err := client.New(config)
	if err != nil {
		return r, err
	}
	store := labstore.New(o.Kubeconfig, api)
	l, err := lab.New(ctx, lab.Options{Picot: picot, API: store})
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	if err := store.Install(ctx, o.Manifests); err != nil {
		return r, err
	}
	c := &learningCluster{
		lab: l, api: api,
		first:  host{"02:00:00:00:00:50", "10.0.0.50"},
		second: host{"02:00:00:00:00:60", "10.0.0.60"},
	}
	return runStory(ctx, []section{
		{"Two nodes share a real API server. The endpoints vm1 and vm2 name no MAC and no address.", []step{
			{"agents", c.start},
		}},
		{"An FDBEntry maps a MAC to its node and endpoint, like an entry in a switch's table.\n" +
			"A Neighbor maps an IP address to its MAC, like an entry in an ARP cache.", []step{
			{"unknown", c.unknown},
		}},
		{"picot learns a host from its traffic, and follows it.", []step{
			{"learned", c.learn},
			{"moved", c.move},
		}},
		{"A pod takes precedence over a learned host.", []step{
			{"claimed", c.claim},
		}},
		{fmt.Sprintf("A silent host is forgotten. The agents restart with --learn-expiry=%v; the default is 5m.", expiry), []step{
			{"another", c.learnAnother},
			{"expired", c.expire},
		}},
	}, o.OnCheck), nil
}

const (
	learningNetwork = "red"
	expiry          = 6 * time.Second
)

// learningCluster has a VM on each of its two nodes. A network namespace stands for the VM.
type learningCluster struct {
	lab           *lab.Lab
	api           *client.Client
	vm1, vm2      *lab.Pod
	server        *lab.Pod // an ordinary pod, which the hosts ping
	first, second host
}

// host is a MAC and an address that a guest sets by itself.
type host struct{ mac, ip string }

// enter gives a VM the host's MAC and address.
func (h host) enter(ctx context.Context, vm *lab.Pod) error {
	if _, err := vm.Run(ctx, "ip", "link", "set", lab.PodDevice, "address", h.mac); err != nil {
		return err
	}
	_, err := vm.Run(ctx, "ip", "address", "add", h.ip+"/24", "dev", lab.PodDevice)
	return err
}

// leave makes the host fall silent. The VM's link stays up, so the agent gets no event.
func (h host) leave(ctx context.Context, vm *lab.Pod) error {
	_, err := vm.Run(ctx, "ip", "address", "delete", h.ip+"/24", "dev", lab.PodDevice)
	return err
}

func (h host) fdbName() string { return model.FDBName(learningNetwork, [6]byte(mac(h.mac))) }

func (h host) neighborName() string {
	return model.NeighborName(learningNetwork, netip.MustParseAddr(h.ip))
}

// addPod adds a pod without IPv6, which therefore sends nothing by itself.
func (c *learningCluster) addPod(o lab.PodOptions) (*lab.Pod, error) {
	o.Network = learningNetwork
	p, err := c.lab.AddPod(o)
	if err != nil {
		return nil, err
	}
	return p, errors.Join(allowPing(p), p.Sysctl("net.ipv6.conf.all.disable_ipv6=1"))
}

func (c *learningCluster) build() error {
	if err := c.lab.AddNetwork(learningNetwork, 100, []string{"10.0.0.0/24"}, "portSecurity: None"); err != nil {
		return err
	}
	var vms []*lab.Pod
	for _, name := range []string{"vm1", "vm2"} {
		node, err := c.lab.AddNode(lab.NodeOptions{})
		if err != nil {
			return err
		}
		vm, err := c.addPod(lab.PodOptions{Name: name, Node: node})
		if err != nil {
			return err
		}
		vms = append(vms, vm)
	}
	c.vm1, c.vm2 = vms[0], vms[1]
	var err error
	c.server, err = c.addPod(lab.PodOptions{Name: "server", Node: c.vm2.Node, MAC: "02:00:00:00:00:10", Addresses: []string{"10.0.0.10"}})
	return err
}

func (c *learningCluster) start(ctx context.Context) (string, error) {
	if err := c.build(); err != nil {
		return "", err
	}
	for _, n := range c.lab.Nodes() {
		if err := n.Launch(ctx); err != nil {
			return "", err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err := errors.Join(c.vm1.Node.WaitReady(ctx, 1), c.vm2.Node.WaitReady(ctx, 2))
	return "both are ready: node1 has vm1, and node2 has vm2 and a server", err
}

func (c *learningCluster) unknown(ctx context.Context) (string, error) {
	objects, err := c.waitObjects(ctx, c.first, notFound)
	return "no object names the host " + c.first.ip + objects, err
}

func (c *learningCluster) learn(ctx context.Context) (string, error) {
	objects, err := c.appear(ctx, c.first, c.vm1)
	return "the host starts in vm1, and the server answers its ping" + objects, err
}

func (c *learningCluster) move(ctx context.Context) (string, error) {
	if err := c.first.leave(ctx, c.vm1); err != nil {
		return "", err
	}
	objects, err := c.appear(ctx, c.first, c.vm2)
	return "the host moves to vm2 on the other node, and the answers follow it" + objects, err
}

// claim starts a pod with the MAC and the address that the host in vm2 still uses.
func (c *learningCluster) claim(ctx context.Context) (string, error) {
	web, err := c.addPod(lab.PodOptions{Name: "web", Node: c.vm1.Node, MAC: c.first.mac, Addresses: []string{c.first.ip}})
	if err != nil {
		return "", err
	}
	objects, err := c.waitObjects(ctx, c.first, boundTo(web, v1alpha1.SourceStatic))
	if err != nil {
		return "", err
	}
	return "the pod web starts with the host's MAC and address, and gets the answers" + objects, waitReply(ctx, web, c.server)
}

// learnAnother shortens the agents' timers only now. Otherwise an expiry could have passed for a move or a claim.
func (c *learningCluster) learnAnother(ctx context.Context) (string, error) {
	for _, n := range c.lab.Nodes() {
		n.AddArgs("--learn-expiry="+expiry.String(), "--learn-probe=1500ms", "--learn-refresh=1s",
			"--learn-report=400ms", "--learn-short=100ms", "--learn-backoff=500ms", "--learn-skew=500ms")
		if err := n.TakeOver(ctx); err != nil {
			return "", err
		}
	}
	objects, err := c.appear(ctx, c.second, c.vm1)
	return "a second host starts in vm1, and the server answers its ping" + objects, err
}

func (c *learningCluster) expire(ctx context.Context) (string, error) {
	if err := c.second.leave(ctx, c.vm1); err != nil {
		return "", err
	}
	began := time.Now()
	objects, err := c.waitObjects(ctx, c.second, notFound)
	return fmt.Sprintf("the host stops answering, and its objects are gone after %.0f s", time.Since(began).Seconds()) + objects, err
}

// appear starts a host in a VM, and waits until picot forwards to it there. It returns the host's objects.
func (c *learningCluster) appear(ctx context.Context, h host, vm *lab.Pod) (string, error) {
	if err := h.enter(ctx, vm); err != nil {
		return "", err
	}
	if err := waitReply(ctx, vm, c.server); err != nil {
		return "", err
	}
	return c.waitObjects(ctx, h, boundTo(vm, v1alpha1.SourceLearned))
}

// waitObjects waits until a host's FDBEntry and Neighbor have the wanted description. It returns them as two further
// lines of a check's detail.
func (c *learningCluster) waitObjects(ctx context.Context, h host, want string) (lines string, err error) {
	err = eventually(ctx, func() error {
		entry := c.describeFDBEntry(ctx, h)
		neighbor := c.describeNeighbor(ctx, h)
		lines = fmt.Sprintf("\nFDBEntry %s: %s\nNeighbor %s: %s", h.fdbName(), entry, h.neighborName(), neighbor)
		if entry != want || neighbor != want {
			return fmt.Errorf("want %q, but the API server has:%s", want, lines)
		}
		return nil
	})
	return lines, err
}

func (c *learningCluster) describeFDBEntry(ctx context.Context, h host) string {
	o, err := c.api.FDBEntries().Get(ctx, h.fdbName(), metav1.GetOptions{})
	if err != nil || o.Status == nil || o.Status.Endpoint == nil {
		return describeUnbound(err)
	}
	return describe(o.Spec.Source, o.Status.ManagingNode, o.Status.Endpoint.Name)
}

func (c *learningCluster) describeNeighbor(ctx context.Context, h host) string {
	o, err := c.api.Neighbors().Get(ctx, h.neighborName(), metav1.GetOptions{})
	if err != nil || o.Status == nil || o.Status.Endpoint == nil {
		return describeUnbound(err)
	}
	return describe(o.Spec.Source, o.Status.ManagingNode, o.Status.Endpoint.Name)
}

const notFound = "not found"

// describeUnbound describes an object that could not be read or, if err is nil, that names no endpoint.
func describeUnbound(err error) string {
	switch {
	case apierrors.IsNotFound(err):
		return notFound
	case err != nil:
		return err.Error()
	}
	return "no endpoint"
}

func describe(source v1alpha1.BindingSource, node, endpoint string) string {
	return fmt.Sprintf("source=%s node=%s endpoint=%s", source, node, endpoint)
}

// boundTo returns the description of an object that leads to a pod.
func boundTo(p *lab.Pod, source v1alpha1.BindingSource) string {
	return describe(source, p.Node.Name, p.Name)
}
